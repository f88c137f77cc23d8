// Package pbftv1 contains the protobuf messages and gRPC stubs that are generated from proto/pbft/v1.
//
// An application needs few of them. [ClientServiceClient] writes: give each [SubmitRequest] an idempotency key, and
// repeat the call until it is answered. [ReadServiceClient] reads, [FollowServiceClient] streams the log and the
// events, and [ClusterServiceClient] mirrors the data. The program in examples/stubs/go is a complete caller.
//
// The stubs neither sign requests nor compare the replicas' answers. In a cluster with keys, connect them to a proxy
// that you run yourself with "pbft serve", or use [github.com/pbft-go/pbft/client/pbftclient] instead.
package pbftv1
