// Package wire contains what the two ends of a connection have in common: message encodings and gRPC settings. It
// neither signs nor verifies anything; package crypto defines the bytes that are signed.
//
// The files are:
//   - session.go declares the messages of a session stream as plain structs.
//   - request.go, response.go and read.go are hand-written codecs for those messages, compatible with proto/.
//   - fields.go names their field numbers, and lists.go counts, limits and allocates their lists.
//   - codec.go is the gRPC codec that lets such messages bypass protobuf's reflection.
//   - options.go and gzip.go hold the gRPC options of all clients and servers.
//   - json.go and json_*.go implement the strict JSON of the public port.
//   - dump.go formats the entries of a dump.
//   - follow.go encodes and formats the pages of a feed.
package wire
