// Package gateway is a replica's public port: gRPC, JSON over HTTP/1.1, health checks
// and reflection on one listener, and webhooks, the POSTs to reply URLs.
//
// A service (api.go) or a session stream (stream.go) validates a
// request and encodes its group once; Backend.Submit passes it to the core. Outcomes
// return through DeliverBlock to session streams, DeliverReply to callers that wait for
// f+1 equal outcomes (collector.go), and PostReply to reply URLs. For a client with one
// connection, this replica collects vouchers (subscriptions.go, quorumread.go) or gives them
// (vouch.go).
//
// Every call passes the same guards, by gRPC and by JSON: caller.go says who makes it, calls.go
// whether it may begin, and only then is its request read (load.go) and unpacked (unpack.go).
// revoke.go ends the streams of keys that lose their rights.
//
// No client can block the replica or make it use unbounded memory. Each limit is documented where
// it is declared, and docs/security.md lists them all. Strangers have small limits of their own, so
// they take nothing from known clients, and each known client has an account (account.go), so it
// cannot take everything from the others.
package gateway
