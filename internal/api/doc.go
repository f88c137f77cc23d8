// Package api is what callers see of a replica and of a proxy alike: gRPC and JSON over HTTP/1.1 with their routes,
// errors and limits, health checks, reflection, the streams of feeds, and webhooks, which are POSTs to the reply URLs
// that requests name. It knows nothing of consensus. A [Server] leaves it to its owner's handlers to have a [Write]
// executed, and asks its [Backend] for everything else.
//
// Every call passes the same guards, whether it uses gRPC or JSON. The server first identifies the caller, then decides
// whether the call may begin, and only then reads and decompresses the request.
//
// No caller can make the server use unbounded memory. Each limit is documented where it is declared, and
// docs/internals/flow-control.md#ports-and-queues explains them. A stranger is a caller of a replica that has no key,
// or whose key has no rights. Strangers have small limits of their own, so they take nothing from known clients. Each
// known client has an account, so that it cannot starve the others.
//
// The name of a file begins with its subject:
//
//	server.go, server_*.go   starting and stopping, health checks and metrics
//	callers.go               who may call, and when
//	grpc.go, http*.go        admitting and decoding a call; JSON routes and allowed hosts
//	describe.go              reflection and OpenAPI
//	write.go, write_*.go     checking a write, and wording its outcome
//	read*.go, query.go       reads, entries, proofs and look-ups
//	stream_*.go              feeds, mirrors and the history of an entry
//	webhook.go               replies to URLs
//	wait.go                  how long a call waits
//	limit_*.go               limits on memory and file descriptors
//	errors.go                the errors of both protocols
//
// The limits on gRPC's own buffers are enforced by package grpclimit.
package api
