// Package pbft is the overview of a Byzantine-fault-tolerant replication service, and contains no code. A cluster of
// 3f+1 replicas stays correct while any f of them crash or lie. The commands [github.com/pbft-go/pbft/cmd/pbftd] and
// [github.com/pbft-go/pbft/cmd/pbft] run and use one, as README.md shows.
//
// # Call a cluster
//
//   - [github.com/pbft-go/pbft/client/pbftclient] writes exactly once, reads and keeps mirrors, without trusting any
//     single replica. Start here.
//   - [github.com/pbft-go/pbft/client/pbftkv] adds the operations of the built-in key-value store.
//   - [github.com/pbft-go/pbft/config] reads pbft.yaml, which tells a client the replicas' addresses and keys.
//   - [github.com/pbft-go/pbft/gen/pbft/v1] has the generated gRPC stubs, for callers of a proxy.
//   - [github.com/pbft-go/pbft/client/pbftbackup] takes and verifies backups.
//   - [github.com/pbft-go/pbft/crypto] has the ids, digests and keys that the other packages mention.
//
// # Replicate your own application
//
//   - [github.com/pbft-go/pbft/server/statemachine] defines what an application implements.
//     [github.com/pbft-go/pbft/server/statemachine/kv] and [github.com/pbft-go/pbft/server/statemachine/log] are
//     built in.
//   - [github.com/pbft-go/pbft/server/pbftd] builds a complete server around an application.
//   - [github.com/pbft-go/pbft/server/replica/replicatest] tests an application.
//     [github.com/pbft-go/pbft/server/execution] has the state for its unit tests.
//   - [github.com/pbft-go/pbft/server/replica] runs a replica inside a program of your own.
//
// # Everything else
//
// Any other package can be imported only because the commands need it, and may change in any release. To learn the
// protocol from the code, begin with [github.com/pbft-go/pbft/server/internal/consensus].
package pbft
