// The harness is a module of its own, so that the modules that run etcd can use it without inheriting the
// dependencies of the other tools.
module github.com/pbft-go/pbft/tools/internal/cluster

go 1.26.0

require (
	go.yaml.in/yaml/v3 v3.0.5
	golang.org/x/sys v0.50.0
)
