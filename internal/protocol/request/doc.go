// Package request defines what clients submit and what they get back: groups of requests, blocks of results, and
// administrative operations. Clients and replicas hash and sign these values in the canonical encoding of package
// crypto (docs/internals/encoding.md).
//
// # Files
//
//	group.go      requests, and the groups in which they are submitted
//	signature.go  signing and verifying groups
//	result.go     results, and the digests of reply blocks
//	receipt.go    signed statements that a request was executed
//	grant.go      rights, and the operations that grant and revoke them
//	change.go     changes to the members and settings
//	proposal.go   proposals, and votes on them
//	admin.go      the client ids of administrators
//	rejoin.go     a replica's request to vote again
//	retire.go     a client's request to retire one of its ids
package request
