// Package gateway provides a replica's public port. It owns the listener, TLS and the session streams, knows the
// callers by their keys, and implements the services. Package api holds what a proxy has too: the routes, JSON, errors,
// limits on memory, feeds and webhooks. [Server] describes the goroutines, locks and invariants, and [Backend] is what
// it needs from the replica.
//
// A service method or a session stream validates a request and encodes its group once, and Backend.Submit passes the
// group to the core. Outcomes come back through DeliverBlock for session streams, through DeliverReply for callers that
// wait for f+1 matching outcomes, and through PostReply for reply URLs.
//
// No client can block the replica or make it use unbounded memory. Each limit is documented where it is declared, and
// docs/internals/flow-control.md#ports-and-queues explains them. A stranger is a caller that has no key, or whose key
// has no rights.
//
// The name of a file begins with its subject:
//
//	server.go, server_*.go     starting and stopping, setting up package api, TLS and metrics
//	backend.go, backend_*.go   what the gateway needs from its replica
//	api.go, api_*.go           the methods of the services
//	order.go, order_*.go       numbering and ordering a single request, deciding its outcome, and posting its reply
//	stream.go, stream_*.go     session streams, their sessions and their queues of replies
//	vouch.go, vouch_*.go       vouchers for clients with one connection, and signatures for answers
//	access_*.go                identifying callers, and checking their rights
//	limit_*.go                 limits on handshakes and rates
//	errors.go                  the core's refusals, as callers see them
package gateway
