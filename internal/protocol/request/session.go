package request

import (
	"math"
	"math/rand/v2"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// This file, with number.go and automatic.go, holds the rules by which clients and replicas tell a retry from another
// request.
//
// A request is identified by its client id, its number and its session. A number that is chosen automatically comes
// with a random session, so two calls are two requests even if they pick the same number for the same operation. A
// caller that chooses its own numbers needs no session, and its requests are recognised by their operations.
//
// The session that a caller supplies is the named session. The replicas store the signed session, which is derived
// from the named one and the operation, except on a stream, where the two are equal, and in a call of
// SubmitGroup, where it depends only on the named one. See docs/reference/signing.md.

// NewSession returns a random named session. It has 32 bits, because a signed session has room for no more.
func NewSession() uint64 { return 1 + rand.Uint64N(math.MaxUint32) }

// ShortSession returns the low 53 bits of a session, which is as many as JavaScript's numbers hold. Responses show a
// signed session in this form, and callers may name it so.
func ShortSession(session uint64) uint64 { return session & MaxNumber }

// SignedSession returns the session under which a single request is ordered. Half of it depends on the operation, so
// that a caller who reuses a number by mistake is refused. named is 0 if the caller has named no session.
func SignedSession(cluster crypto.ClusterID, named uint64, op []byte) uint64 {
	ofOp := SessionOfData(cluster, op)

	// The caller has named no session, or repeats the one from an earlier response.
	if named == 0 || named == ofOp || named == ShortSession(ofOp) {
		return ofOp
	}
	return upperHalf(named) | (ofOp & math.MaxUint32)
}

// upperHalf returns the half of a signed session that depends only on the named one.
func upperHalf(named uint64) uint64 { return (named ^ (named << 32)) &^ math.MaxUint32 }

// SessionBelongs reports whether a signed session stems from the named one, whatever the operation. 0 names every
// session.
func SessionBelongs(signed, named uint64) bool {
	return named == 0 || signed == named || ShortSession(signed) == named || signed&^math.MaxUint32 == upperHalf(named)
}

// A SessionMatch says whether the request that has used a number is the one that a caller is sending.
type SessionMatch int

// These are the results of [CompareSessions].
const (
	OtherRequest    SessionMatch = iota // It is another request.
	SameRequest                         // The caller is retrying it.
	SameRequestIfOp                     // The caller is retrying it if the operations are equal.
)

// CompareSessions compares the signed session of an executed request with a caller's named session and operation. A
// restored cluster has a new id, which changes all signed sessions, so former lists the ids of its predecessors.
func CompareSessions(
	cluster crypto.ClusterID, former []crypto.ClusterID, executed, named uint64, op []byte,
) SessionMatch {
	signedIn := func(id crypto.ClusterID) bool { return executed == SignedSession(id, named, op) }

	switch {
	case signedIn(cluster), slices.ContainsFunc(former, signedIn):
		return SameRequest
	case named == 0, named == ShortSession(SignedSession(cluster, 0, op)): // The latter is its form in a response.
		return SameRequestIfOp
	case named == executed, named == ShortSession(executed): // The session of a stream says nothing about the operation.
		return SameRequestIfOp
	case executed == upperHalf(named): // Nor does that of a group, whose requests are retried alone.
		return SameRequestIfOp
	default:
		return OtherRequest
	}
}
