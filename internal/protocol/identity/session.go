// Package identity holds the rules by which clients and replicas tell a retry from another request.
//
// A request is identified by its client id, its number and its session. A number that is chosen automatically comes
// with a random session, so two calls are two requests even if they pick the same number for the same operation. A
// caller that chooses its own numbers needs no session, and its requests are recognised by their operations.
//
// The session that a caller supplies is the named session. The replicas store the signed session, which is derived
// from the named one and the operation, except on a stream, where the two are equal, and in a call of
// SubmitGroup, where it depends only on the named one. See docs/signing.md.
//
// This package is an implementation detail, not a supported API.
package identity

import (
	"math"
	"math/rand/v2"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// NewSession returns a random named session. It has 32 bits, because a signed session has room for no more.
func NewSession() uint64 { return 1 + rand.Uint64N(math.MaxUint32) }

// Short returns the low 53 bits of a session, which is as many as JavaScript's numbers hold. Responses show a signed
// session in this form, and callers may name it so.
func Short(session uint64) uint64 { return session & request.MaxNumber }

// Signed returns the session under which a single request is ordered. Half of it depends on the operation, so that a
// caller who reuses a number by mistake is refused. named is 0 if the caller has named no session.
func Signed(cluster crypto.ClusterID, named uint64, op []byte) uint64 {
	ofOp := request.SessionOfData(cluster, op)

	// The caller has named no session, or repeats the one from an earlier response.
	if named == 0 || named == ofOp || named == Short(ofOp) {
		return ofOp
	}
	return upperHalf(named) | (ofOp & math.MaxUint32)
}

// upperHalf returns the half of a signed session that depends only on the named one.
func upperHalf(named uint64) uint64 { return (named ^ (named << 32)) &^ math.MaxUint32 }

// Belongs reports whether a signed session stems from the named one, whatever the operation. 0 names every session.
func Belongs(signed, named uint64) bool {
	return named == 0 || signed == named || Short(signed) == named || signed&^math.MaxUint32 == upperHalf(named)
}

// A Match says whether the request that has used a number is the one that a caller is sending.
type Match int

// These are the results of [Compare].
const (
	Other    Match = iota // Other means that it is another request.
	Same                  // Same means that the caller is retrying it.
	SameIfOp              // SameIfOp means that the caller is retrying it if the operations are equal.
)

// Compare compares the signed session of an executed request with a caller's named session and operation. A restored
// cluster has a new id, which changes all signed sessions, so former lists the ids of its predecessors.
func Compare(cluster crypto.ClusterID, former []crypto.ClusterID, executed, named uint64, op []byte) Match {
	signedIn := func(id crypto.ClusterID) bool { return executed == Signed(id, named, op) }

	switch {
	case signedIn(cluster), slices.ContainsFunc(former, signedIn):
		return Same
	case named == 0, named == Short(Signed(cluster, 0, op)): // The latter is how a response shows the former.
		return SameIfOp
	case named == executed, named == Short(executed): // The session of a stream says nothing about the operation.
		return SameIfOp
	case executed == upperHalf(named): // Nor does that of a group, whose requests are retried alone.
		return SameIfOp
	default:
		return Other
	}
}
