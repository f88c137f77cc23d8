package replies

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A Read counts the answers to a read that is not ordered (extensions.md section 10).
//
// Each replica first answers from its current state. If writes make those answers differ, the caller pins the read to
// the batch that [Read.Floor] returns, and asks again. quorum.Read has the arithmetic of those batches.
type Read struct {
	Epoch uint64 // Epoch is the epoch of the voters that are asked.

	// NeedsBatch is set if the caller has to know which batch the result reflects. If Given is set too, any batch from At
	// on will do, however old it is.
	NeedsBatch, Given bool
	At                uint64

	answered quorum.Set           // answered holds the replicas that have given a first answer of any kind.
	withheld quorum.Set           // withheld holds those that sent only a digest, although asked for more.
	first    count[crypto.Digest] // first holds the first answers that have a result.
	pinned   []count[crypto.Digest]
	batches  quorum.Read[crypto.Digest]
	counted  int // counted is how many of the first answers have been added to batches.
}

// An Answer is a replica's first answer to a read.
type Answer struct {
	Vote   ReadVote // Vote is zero if the replica has no result.
	Epoch  uint64
	InFull bool // InFull is set if the replica was asked for the result itself.
	HasN   bool // HasN is set if the replica has said that its result reflects batch N.
	N      uint64
}

// A Result is the confirmed result of a read. N is the batch that it reflects, if the Read needs that.
type Result struct {
	N     uint64
	Value []byte
}

// Add counts a replica's first answer, and returns the result if it is confirmed now. It ignores any further ones.
func (r *Read) Add(voters quorum.Voters, from Sender, a Answer) (_ Result, confirmed bool) {
	if r.answered.Has(from.Replica) {
		return Result{}, false
	}
	r.answered = r.answered.With(from.Replica)

	// Quorums of different epochs need not overlap, so an answer from another epoch counts as a refusal.
	if a.Vote.IsZero() || a.Epoch != r.Epoch {
		return Result{}, false
	}

	defer r.first.trim(from.Replica)
	equal := r.first.add(from, a.Vote)
	if a.InFull && !a.Vote.full {
		r.withheld = r.withheld.With(from.Replica)
	}
	ballot := r.first.of(from.Replica)
	ballot.hasN = a.HasN
	ballot.n = a.N

	// Unlike a write, a read needs a quorum. Only that is sure to include a correct replica that has seen any given
	// earlier write.
	if value, ok := r.valueOf(a.Vote.key); ok && voters.Decide(equal) && !r.NeedsBatch {
		return Result{Value: value}, true
	}
	if !voters.Decide(r.answered) {
		return Result{}, false
	}
	return r.byBatch(voters)
}

// perBatch returns the answers by batch. Most reads end with a quorum of equal answers, and never need that.
func (r *Read) perBatch() *quorum.Read[crypto.Digest] {
	for ; r.counted < len(r.first.ballots); r.counted++ {
		if b := &r.first.ballots[r.counted]; b.hasN {
			r.batches.AddCurrent(b.Replica, b.n, b.key)
		}
	}
	return &r.batches
}

// AddPinned counts a replica's answer as of batch n, and returns the result if it is confirmed now. The caller must
// pass only one answer for each query that it has sent. Unlike Add, it need not check the answer's epoch, because
// the answer plays no part in choosing the batch.
func (r *Read) AddPinned(voters quorum.Voters, from Sender, n uint64, v ReadVote) (_ Result, confirmed bool) {
	if v.IsZero() {
		return Result{}, false
	}
	r.batches.AddPast(from.Replica, n, v.key)

	// A replica may be asked about several batches, so each query has a count of its own, which only holds the value.
	if v.full {
		r.pinned = append(r.pinned, count[crypto.Digest]{})
		query := &r.pinned[len(r.pinned)-1]
		query.add(from, v)
		defer query.trim(from.Replica)
	}
	return r.byBatch(voters)
}

func (r *Read) byBatch(voters quorum.Voters) (_ Result, confirmed bool) {
	n, digest, agreed := r.agreedBatch(voters)
	if !agreed {
		return Result{}, false
	}

	value, ok := r.valueOf(digest)
	return Result{N: n, Value: value}, ok
}

// agreedBatch returns a digest that f+1 voters have given as of the same batch, if that batch is recent enough.
func (r *Read) agreedBatch(voters quorum.Voters) (n uint64, digest crypto.Digest, ok bool) {
	if r.Given {
		return r.perBatch().From(voters, r.At)
	}
	return r.perBatch().Latest(voters)
}

func (r *Read) valueOf(digest crypto.Digest) (value []byte, ok bool) {
	value, ok = r.first.valueOf(digest)
	for i := 0; !ok && i < len(r.pinned); i++ {
		value, ok = r.pinned[i].valueOf(digest)
	}
	return value, ok
}

// Clear forgets all answers. It keeps the question, and some memory for the next read.
func (r *Read) Clear() {
	r.first.clear()
	for i := range r.pinned {
		r.pinned[i].clear()
	}

	r.pinned = nil
	r.answered = 0
	r.withheld = 0
	r.batches = quorum.Read[crypto.Digest]{}
	r.counted = 0
}

// The remaining methods tell the caller whom to ask next. No result depends on them.

// Answered returns the replicas that have given a first answer, with or without a result.
func (r *Read) Answered() quorum.Set { return r.answered }

// WithBatch returns the replicas whose first answers have said which batch they reflect.
func (r *Read) WithBatch() quorum.Set { return r.perBatch().Heard() }

// AnsweredAt returns the replicas that have given a result as of batch n.
func (r *Read) AnsweredAt(n uint64) quorum.Set { return r.perBatch().Answered(n) }

// Floor returns the batch to which the read should be pinned, or false until a quorum has named its batches.
func (r *Read) Floor(voters quorum.Voters) (uint64, bool) { return r.perBatch().Batch(voters) }

// Agreed returns a batch as of which the result's digest is confirmed.
func (r *Read) Agreed(voters quorum.Voters) (n uint64, ok bool) {
	n, _, ok = r.agreedBatch(voters)
	return n, ok
}

// Leading returns the largest set of replicas whose first answers are equal, and whether their result has arrived.
func (r *Read) Leading() (most quorum.Set, hasValue bool) {
	for i := 0; i < len(r.first.ballots)-most.Len(); i++ {
		digest := r.first.ballots[i].key
		if equal := r.first.saying(digest); equal.Len() > most.Len() {
			most = equal
			_, hasValue = r.valueOf(digest)
		}
	}
	return most, hasValue
}

// Outvoted returns the replicas whose result as of some batch differs from the one that f+1 voters have given.
func (r *Read) Outvoted(voters quorum.Voters) quorum.Set {
	if most, _ := r.Leading(); most == r.answered && r.counted == 0 && !r.Given {
		return 0 // All answers are equal.
	}
	return r.perBatch().Outvoted(voters)
}

// Useless returns the replicas whose first answers did not help: they withheld the result, or a quorum of the others
// agreed without them.
func (r *Read) Useless(voters quorum.Voters) quorum.Set {
	if most, _ := r.Leading(); voters.Decide(most) {
		return r.withheld | (r.answered &^ most)
	}
	return r.withheld
}
