// Package gateway is an implementation detail that provides a replica's public port. It serves gRPC, JSON over
// HTTP/1.1, health checks and reflection on one listener, and it sends webhooks, which are POSTs to the reply URLs that
// requests name. [Server] describes the goroutines, locks and invariants, and [Backend] is what it needs from the
// replica.
//
// A service method or a session stream validates a request and encodes its group once, and Backend.Submit passes the
// group to the core. Outcomes come back through DeliverBlock for session streams, through DeliverReply for callers that
// wait for f+1 matching outcomes, and through PostReply for reply URLs.
//
// Every call passes the same guards, whether it uses gRPC or JSON. The gateway first identifies the caller, then
// decides whether the call may begin, and only then reads and decompresses the request.
//
// No client can block the replica or make it use unbounded memory. Each limit is documented where it is declared, and
// docs/internals/limits.md explains them. A stranger is a caller that has no key, or whose key has no rights.
// Strangers have small limits of their own, so they take nothing from known clients. Each known client has an account,
// so that it cannot starve the others.
//
// The name of a file begins with its subject:
//
//	server.go, server_*.go     starting and stopping, TLS, health checks and metrics
//	backend.go, backend_*.go   what the gateway needs from its replica
//	role.go, role_*.go         what the gateways of a replica and of a proxy do differently
//	api.go, api_*.go           the methods of the services
//	order.go, order_*.go       numbering and ordering a single request, and deciding its outcome
//	stream.go, stream_*.go     session streams, their sessions and their queues of replies
//	vouch.go, vouch_*.go       vouchers for clients with one connection, and signatures for answers
//	http.go, http_*.go         JSON routes, allowed hosts and webhooks
//	access_*.go                identifying callers, and checking their rights
//	limit_*.go                 limits on memory, rates and file descriptors
//	errors.go                  the errors of all protocols
//
// The limits on gRPC's own buffers are enforced by package grpclimit.
package gateway
