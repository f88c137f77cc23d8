// This package is a module of its own, so that the modules that run etcd can use it without inheriting the
// dependencies of the other tools.
module github.com/pbft-go/pbft/tools/internal/process

go 1.26.0
