// Package transport connects a replica to its peers.
//
// Of each pair of replicas, the one with the larger index dials the other and opens two streams on one connection.
// Connect carries votes and other small messages. Bulk carries bodies, state and large proposals, so that they do not
// delay votes. Together the two streams form a link, which belongs to one epoch. The first frame in each direction of
// each stream is a Hello, which must be valid before anything else is read.
//
// Each stream has a bounded outbox and a sender, which encodes the queued messages as frames of
// proto/pbft/v1/peer.proto. Each stream also has a reader, which decodes frames, checks every field and every
// signature, including nested ones, and passes the messages to the [Handler]. Invalid messages are dropped and counted
// by peer and reason. A peer that sends many of them is disconnected and banned for a period that doubles each time.
//
// This package does not retransmit. The protocol's Status messages make up for anything that is lost to a broken
// connection, a full outbox or simulated loss.
//
// The files are organised as follows:
//   - transport.go, peer.go, link.go: the main types.
//   - dial.go, accept.go, hello.go: establishing a link.
//   - release.go, mismatch.go, sealed.go: refusing a peer for its release, its configuration or its seal.
//   - forgotten.go: replacing a connection that a firewall has forgotten.
//   - secure.go, conns.go: TLS, and the limits on connections to the peer port.
//   - epoch.go, proofs.go, departed.go: changes of epoch, and the exchange of their proofs.
//   - route.go, outbox.go, written.go, socket*.go: the choice of stream, and the send queues.
//   - encode.go, decode.go, messages.go, state.go, size.go, abridge.go: the wire format and its size limits.
//   - verified.go, reason.go, limiter.go: the signature cache, the reasons for refusals, and log rate limits.
package transport
