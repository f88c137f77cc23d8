package quorum

// A Read counts the answers to a linearizable read while writes continue (extensions.md section 10).
//
// Each replica first answers from its current state, and says which batch that state reflects. It waits until it has
// executed its read floor, the batch that its answer must include. If the answers differ, the caller asks the replicas
// about the batch that [Read.Batch] returns. All first answers must come from the epoch whose voters are passed in. The
// zero value has no answers. A Read is not safe for concurrent use.
type Read[S comparable] struct {
	first   Tally[uint64] // first holds the batch of each replica's first answer.
	answers []pastAnswer[S]
}

// A pastAnswer is a result as of a batch, with the replicas that have given it.
type pastAnswer[S comparable] struct {
	n      uint64
	result S
	from   Set
}

// AddCurrent records that a replica's current state reflects batch n and gives this result.
func (r *Read[S]) AddCurrent(replica int, n uint64, result S) {
	r.first.Add(replica, n)
	r.AddPast(replica, n, result)
}

// AddPast records a replica's result as of batch n. The caller must limit how often it is called for each replica.
func (r *Read[S]) AddPast(replica int, n uint64, result S) {
	for i := range r.answers {
		if a := &r.answers[i]; a.n == n && a.result == result {
			a.from = a.from.With(replica)
			return
		}
	}
	r.answers = append(r.answers, pastAnswer[S]{n: n, result: result, from: SetOf(replica)})
}

// Batch returns the earliest batch that is known to include every request that was answered before the read began, or
// false until a quorum has answered. A faulty replica can inflate the result, but only until the correct replicas have
// answered. If the result then falls, the caller must ask the replicas about the new batch.
func (r *Read[S]) Batch(v Voters) (uint64, bool) { return v.Covering(r.first.Of) }

// Latest returns a result that f+1 voters have given as of the same batch, at or after the one that Batch returns. One
// of those voters is correct, so that batch is committed, and later reads will reflect it too.
func (r *Read[S]) Latest(v Voters) (n uint64, result S, ok bool) {
	if floor, known := r.Batch(v); known {
		return r.From(v, floor)
	}
	return 0, result, false
}

// From returns a result that f+1 voters have given as of the same batch, at or after floor.
func (r *Read[S]) From(v Voters, floor uint64) (n uint64, result S, ok bool) {
	for _, a := range r.answers {
		if a.n >= floor && v.Vouch(a.from) {
			return a.n, a.result, true
		}
	}
	return 0, result, false
}

// Outvoted returns the replicas whose result as of some batch differs from the one that f+1 voters have given.
func (r *Read[S]) Outvoted(v Voters) (s Set) {
	for _, a := range r.answers {
		if v.Vouch(a.from) {
			s |= r.Answered(a.n) &^ a.from
		}
	}
	return s
}

// Heard returns the replicas that have answered from their current state.
func (r *Read[S]) Heard() Set { return r.first.Heard() }

// Answered returns the replicas that have given a result as of batch n.
func (r *Read[S]) Answered(n uint64) (s Set) {
	for _, a := range r.answers {
		if a.n == n {
			s |= a.from
		}
	}
	return s
}
