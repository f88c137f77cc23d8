// Package gateway implements a replica's public port. It serves gRPC, JSON over HTTP/1.1, health checks and reflection
// on one listener, and it sends webhooks, which are POSTs to the reply URLs that requests name. [Server] describes the
// goroutines, locks and invariants, and [Backend] is what it needs from the replica.
//
// A service method or a session stream validates a request and encodes its group once, and Backend.Submit passes the
// group to the core. Outcomes come back through DeliverBlock for session streams, through DeliverReply for callers that
// wait for f+1 matching outcomes, and through PostReply for reply URLs.
//
// Every call passes the same guards, whether it uses gRPC or JSON. The gateway first identifies the caller, then
// decides whether the call may begin, and only then reads and decompresses the request.
//
// No client can block the replica or make it use unbounded memory. Each limit is documented where it is declared, and
// docs/security.md lists them all. A stranger is a caller that has no key, or whose key has no rights. Strangers have
// small limits of their own, so they take nothing from known clients. Each known client has an account, so that it
// cannot starve the others.
//
// The files, by subject:
//   - Set-up: server.go, backend.go, secure.go (TLS), health.go and metrics.go.
//   - Service methods: api.go, backup.go, follow.go, handover.go, proposals.go, read.go and receipt.go.
//   - Single requests: order.go submits them, collector.go counts the replies, and numbers.go handles request numbers
//     and session ids.
//   - Session streams: stream.go reads them, handles.go and sessions.go track their sessions, and outbox.go queues
//     their replies.
//   - Clients with one connection: subscriptions.go and quorumread.go collect vouchers, and vouch.go issues them.
//   - HTTP: http.go, body.go, followlines.go, hosts.go (allowed hosts) and webhook.go. errors.go builds the errors of
//     all protocols.
//   - Access: caller.go and token.go identify callers, calls.go admits calls, rights.go checks signed groups,
//     current.go catches up before refusing, and revoke.go ends the streams of keys that lose their rights.
//   - Limits: account.go, load.go (requests in memory), unpack.go (gzip), recvlimit.go, recvconn.go,
//     recvstream.go and frames.go (gRPC's buffers), turns.go (shared rates) and files_*.go (file descriptors).
//
// This package is an implementation detail, not a supported API.
package gateway
