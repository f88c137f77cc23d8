// Package quorum decides when enough replicas have said the same thing for it to be believed.
//
// Up to f voters of an epoch may lie, and so may every replica without a vote. So if f+1 voters make the same
// statement, at least one of them is correct. That is enough for facts that never change, such as the result of a
// request. A correct replica may lag, however, so a statement about the current state, such as "this request has not
// been executed", needs a quorum.
//
// The Go client, package membership and the commands count replicas through this package only. The caller is
// responsible for authenticating each replica, by a pinned key or a signature.
package quorum

import (
	"iter"
	"math/bits"
	"slices"
	"strconv"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol"
)

// A Set is a set of replicas, by index. The zero value is empty.
type Set uint64

// SetOf returns the set of the given replicas.
func SetOf(replicas ...int) (s Set) {
	for _, i := range replicas {
		s = s.With(i)
	}
	return s
}

// With returns the set with a replica added. It ignores an index that no replica can have.
func (s Set) With(replica int) Set {
	if replica < 0 || replica >= protocol.MaxReplicas {
		return s
	}
	return s | 1<<replica
}

// Without returns the set with a replica removed.
func (s Set) Without(replica int) Set { return s &^ Set(0).With(replica) }

// Has reports whether a replica is in the set.
func (s Set) Has(replica int) bool { return s&Set(0).With(replica) != 0 }

// Len returns the number of replicas in the set.
func (s Set) Len() int { return bits.OnesCount64(uint64(s)) }

// All returns the replicas in ascending order.
func (s Set) All() iter.Seq[int] {
	return func(yield func(int) bool) {
		for rest := uint64(s); rest != 0; rest &= rest - 1 {
			if !yield(bits.TrailingZeros64(rest)) {
				return
			}
		}
	}
}

// Names returns a phrase such as "replica 1" or "replicas 0, 2 and 3".
func Names(s Set) string {
	var words []string
	for i := range s.All() {
		words = append(words, strconv.Itoa(i))
	}

	switch len(words) {
	case 0:
		return "no replica"
	case 1:
		return "replica " + words[0]
	default:
		return "replicas " + escape.Enumerate(words)
	}
}

// Voters are the replicas that vote in one epoch. The zero value has no voters, so no set satisfies it.
type Voters struct{ set Set }

// NewVoters returns the voters with the given indexes.
func NewVoters(replicas ...int) Voters { return Voters{SetOf(replicas...)} }

// Everybody returns the voters of a cluster in which all n replicas vote.
func Everybody(n int) (v Voters) {
	for i := range n {
		v.set = v.set.With(i)
	}
	return v
}

// Has reports whether a replica votes.
func (v Voters) Has(replica int) bool { return v.set.Has(replica) }

// Len returns the number of voters.
func (v Voters) Len() int { return v.set.Len() }

// All returns the voters in ascending order.
func (v Voters) All() iter.Seq[int] { return v.set.All() }

// Where returns the voters that satisfy a condition.
func (v Voters) Where(holds func(replica int) bool) (s Set) {
	for i := range v.All() {
		if holds(i) {
			s = s.With(i)
		}
	}
	return s
}

// Count returns the number of voters in a set.
func (v Voters) Count(s Set) int { return (s & v.set).Len() }

// WeakQuorum returns f+1, the number of voters that Vouch requires.
func (v Voters) WeakQuorum() int { return protocol.WeakQuorum(v.Len()) }

// Quorum returns the number of voters that Decide requires.
func (v Voters) Quorum() int { return protocol.Quorum(v.Len()) }

// Vouch reports whether a set includes at least f+1 voters, so that at least one of them is correct.
func (v Voters) Vouch(s Set) bool { return v.Count(s) >= v.WeakQuorum() }

// Decide reports whether a set includes a quorum of the voters. Such a set shares a correct replica with every
// other quorum, such as the one that committed a request.
func (v Voters) Decide(s Set) bool { return v.Count(s) >= v.Quorum() }

// Reached returns the highest number that f+1 voters have reached, which faulty replicas cannot raise. The function of
// returns a voter's number, or false if that voter has not reported one. Reached returns false if fewer than f+1 voters
// have reported a number.
func (v Voters) Reached(of func(replica int) (uint64, bool)) (uint64, bool) {
	numbers := v.appendSorted(make([]uint64, 0, protocol.MaxReplicas), of)
	if len(numbers) < v.WeakQuorum() {
		return 0, false
	}
	return numbers[len(numbers)-v.WeakQuorum()], true
}

// Covering returns the lowest number that a quorum of the voters does not exceed. If a quorum has ever reached
// some number, the result is at least that number, so faulty replicas cannot lower it. They can raise it, but
// only until the other voters have answered. Covering returns false if fewer than a quorum have reported a
// number.
func (v Voters) Covering(of func(replica int) (uint64, bool)) (uint64, bool) {
	numbers := v.appendSorted(nil, of)
	if len(numbers) < v.Quorum() {
		return 0, false
	}
	return numbers[v.Quorum()-1], true
}

// Earliest returns the lowest number that f+1 voters do not exceed, or false if fewer have reported a number. If a
// quorum has reported, the result lies between the numbers of two correct voters.
func (v Voters) Earliest(of func(replica int) (uint64, bool)) (uint64, bool) {
	numbers := v.appendSorted(nil, of)
	if len(numbers) < v.WeakQuorum() {
		return 0, false
	}
	return numbers[v.WeakQuorum()-1], true
}

func (v Voters) appendSorted(numbers []uint64, of func(replica int) (uint64, bool)) []uint64 {
	for i := range v.All() {
		if n, ok := of(i); ok {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// WeakQuorumWithNewcomer is like WeakQuorum, for a party whose configuration file may not say which replicas vote. One
// of the listed replicas may have just been added and have no vote yet. That replica may be faulty in addition to the
// f faulty voters.
func (v Voters) WeakQuorumWithNewcomer() int {
	const fewestVoters = 4
	if v.Len() <= fewestVoters {
		return v.WeakQuorum()
	}
	return protocol.WeakQuorum(v.Len()-1) + 1
}
