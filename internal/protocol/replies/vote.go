// Package replies decides when a client may believe what the replicas have told it. Up to f of them may lie, so the
// rules are these:
//
//   - A block, which holds one session's results from one batch, needs the same digest from f+1 voters (blocks.go).
//   - The outcome of one request needs f+1 voters too, but "not executed" and a refusal need a quorum (request.go).
//   - A read needs equal answers from a quorum. If writes make them differ, the read is pinned to the earliest batch
//     that a quorum's answers do not exceed, and needs f+1 voters as of one batch from there on (read.go).
//
// A pinned read is fresh because every quorum includes a correct replica that knows of any given write that was
// answered before the read began, and that replica answers only once it has executed the write. Quorums of different
// epochs need not overlap, so a replica's first answer must come from the epoch of the voters. Its answer as of a given
// batch needs no such check, because a change of members leaves the state as of an executed batch as it was.
//
// Two types make those rules hard to break. A Vote is either a digest, or a value that this package has copied and
// hashed itself, so a value cannot travel under another's digest. A count holds one vote for each replica, and is the
// only holder of unconfirmed values, which it charges to their senders (count.go).
//
// The rules are safe only if the caller does the following:
//
//   - It authenticates each sender, and matches each reply to its question. A digest may also arrive as a voucher,
//     which is a MAC that another replica has passed on. It counts as a vote of its issuer once it has been checked.
//   - It passes in voters that a quorum has recently confirmed, because any number of former members may lie.
//   - It drops a replica's votes when that replica's key changes. Votes are stored by index, so those of the retired
//     key would count as its successor's.
//   - It begins a read afresh when it learns of a new epoch, which has other quorums, and may follow a seal that uses
//     the numbers of batches again.
//
// The package uses no clocks, locks, goroutines or I/O, so the Go client and the simulator run the same code. Its types
// are not safe for concurrent use, and their zero values are empty.
package replies

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A Vote is what one replica says on one question. Votes agree if their keys are equal, and a key always includes the
// digest of the value. The zero Vote says nothing, and is never counted.
//
// A vote shares no memory with the message that brought it. A liar could otherwise pad that message, and have one byte
// keep megabytes alive, even after the result had proved true and was in the caller's hands.
type Vote[K comparable] struct {
	key   K
	full  bool // full is set if the vote includes the value.
	value []byte
}

// These are the kinds of votes.
type (
	// A BlockVote is for the results of one session in one batch.
	BlockVote = Vote[crypto.Digest]
	// A ReadVote is for the result of a read.
	ReadVote = Vote[crypto.Digest]
	// A ResultVote is for the outcome of one request.
	ResultVote = Vote[outcome]
	// A RefusalVote is for the reason why a request or a query is refused.
	RefusalVote = Vote[reason]
)

// IsZero reports whether the vote says nothing.
func (v Vote[K]) IsZero() bool { return v.key == *new(K) }

// OfBlock returns the vote for a block. The digest that the replica claims counts only if there are no results. The
// value is the canonical list of the results, so it holds exactly what the digest covers.
func OfBlock(cluster crypto.ClusterID, session uint64, claimed crypto.Digest, results []request.Result) BlockVote {
	if len(results) == 0 {
		return OfBlockDigest(claimed)
	}

	const header = 30 // That is what precedes a value in the list. Tombstones are longer, but rare.
	size := 0
	for i := range results {
		size += header + len(results[i].Value)
	}

	list := slices.Grow([]byte(nil), size)
	for i := range results {
		list = request.AppendResult(list, session, &results[i])
	}
	return BlockVote{key: request.BlockDigest(cluster, list), full: true, value: list}
}

// A List is the canonical list of a block's results.
type List []byte

// Next decodes the first result into r, and returns the rest of the list. The value is a part of the list. OfBlock has
// encoded it with request.AppendResult, so it needs no checks.
func (l List) Next(r *request.Result) List {
	*r = request.Result{}
	r.N = binary.BigEndian.Uint64(l)
	r.Number = binary.BigEndian.Uint64(l[16:])
	r.Status = request.Status(l[24])
	r.Tombstone = l[25] != 0
	l = l[26:]

	if r.Tombstone {
		r.Digest = crypto.Digest(l)
		r.Size = binary.BigEndian.Uint64(l[32:])
		return l[40:]
	}

	end := 4 + int(binary.BigEndian.Uint32(l))
	r.Value = l[4:end:end]
	return l[end:]
}

// OfBlockDigest returns the vote of a replica that has sent, or vouched for, only the digest of a block.
func OfBlockDigest(d crypto.Digest) BlockVote { return BlockVote{key: d} }

// OfRead returns the vote for an answer to a read. The result counts only if the replica claims no digest.
func OfRead(cluster crypto.ClusterID, claimed crypto.Digest, result []byte) ReadVote {
	if !claimed.IsZero() {
		return ReadVote{key: claimed}
	}

	value := bytes.Clone(result)
	return ReadVote{key: cluster.ValueDigest(value), full: true, value: value}
}

// An outcome is everything about a request on which the replicas must agree.
type outcome struct {
	request.Outcome
	session, number uint64
}

// OfResult returns the vote for the outcome of a request under a session. A tombstone is a vote without the value, so a
// replica that has dropped the value agrees with one that still has it.
func OfResult(cluster crypto.ClusterID, session uint64, r *request.Result) ResultVote {
	key := outcome{Outcome: request.OutcomeOf(cluster, r), session: session, number: r.Number}
	if r.Tombstone {
		return ResultVote{key: key}
	}
	return ResultVote{key: key, full: true, value: bytes.Clone(r.Value)}
}

// A reason is the code of a refusal, and the digest of its text.
type reason struct {
	code int32
	text crypto.Digest
}

// MaxReason is the length to which the text of a refusal is truncated, in bytes.
const MaxReason = 2048

// OfRefusal returns the vote for a final refusal.
func OfRefusal(cluster crypto.ClusterID, code int32, text string) RefusalVote {
	kept := append([]byte(nil), text[:min(len(text), MaxReason)]...)
	key := reason{code: code, text: cluster.ValueDigest(kept)}
	return RefusalVote{key: key, full: true, value: kept}
}
