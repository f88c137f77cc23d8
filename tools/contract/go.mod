// The contract test needs both the main module and the tools' harness, so it is a module of its own.
module github.com/pbft-go/pbft/tools/contract

go 1.26.0

require (
	github.com/pbft-go/pbft v0.0.0
	github.com/pbft-go/pbft/tools/internal/cluster v0.0.0
	go.etcd.io/etcd/api/v3 v3.7.4
	google.golang.org/genproto/googleapis/rpc v0.0.0-20261019180522-ce908d29299b
	google.golang.org/grpc v1.85.0
)

require (
	filippo.io/edwards25519 v1.2.0 // indirect
	github.com/golang/protobuf v1.5.4 // indirect
	github.com/grpc-ecosystem/grpc-gateway/v2 v2.33.0 // indirect
	github.com/hdevalence/ed25519consensus v0.2.0 // indirect
	go.starlark.net v0.0.0-20260908191801-89a6a09411d5 // indirect
	go.yaml.in/yaml/v3 v3.0.5 // indirect
	golang.org/x/crypto v0.58.0 // indirect
	golang.org/x/net v0.62.0 // indirect
	golang.org/x/sys v0.50.0 // indirect
	golang.org/x/text v0.43.0 // indirect
	golang.org/x/time v0.16.0 // indirect
	google.golang.org/genproto/googleapis/api v0.0.0-20261026165753-2ffab32bce7e // indirect
	google.golang.org/protobuf v1.36.12 // indirect
	gopkg.in/yaml.v3 v3.0.1 // indirect
)

replace github.com/pbft-go/pbft/tools/internal/cluster => ../internal/cluster

replace github.com/pbft-go/pbft => ../..
