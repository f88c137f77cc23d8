package replies

import (
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A Request counts the individual replies about one request: its outcomes, and the final refusals.
type Request struct {
	outcomes count[outcome]
	refusals count[reason]

	unexecuted quorum.Set // unexecuted holds the replicas that have answered NOT_EXECUTED to a retry.
	proving    quorum.Set // proving holds the refusing replicas that would have reported an execution.

	repeatAt int64      // repeatAt is when RefusalGrace ends, or 0 if no quorum has refused yet.
	repeated quorum.Set // repeated holds the replicas that have refused since then.
}

// An Outcome is a confirmed outcome of a request.
type Outcome struct {
	Result   request.Result // Result is a tombstone only if f+1 voters have sent one, and nobody has sent the value.
	Agreeing quorum.Set     // Agreeing holds the replicas that have confirmed it.
	Outvoted quorum.Set     // Outvoted holds those that have reported another result for the same batch.
}

// Add counts a replica's outcome, and returns it if it is confirmed now.
func (r *Request) Add(voters quorum.Voters, from Sender, v ResultVote) (_ Outcome, confirmed bool) {
	defer r.outcomes.trim(from.Replica)
	key := v.key
	equal := r.outcomes.add(from, v)

	// A value that was dropped here is not gone. Without this, a liar's tombstone could deprive the caller of it.
	value, hasValue := r.outcomes.valueOf(key)
	if !hasValue {
		equal &^= r.outcomes.where(func(b *ballot[outcome]) bool { return b.trimmed })
	}

	// One correct replica is enough to show that something has happened. It takes a quorum to show that nothing has,
	// because a correct replica may be behind.
	if !voters.Vouch(equal) || (key.Status == request.StatusNotExecuted && !voters.Decide(equal)) {
		return Outcome{}, false
	}

	result := request.Result{N: key.N, Number: key.number, Status: key.Status, Value: value}
	if !hasValue {
		result.Tombstone = true
		result.Digest = key.Digest
		result.Size = key.Size
	}

	// The other statuses depend on a replica's progress, so correct replicas can disagree about them.
	outvoted := r.outcomes.where(func(b *ballot[outcome]) bool {
		return b.key != key && b.key.N == key.N && b.key.Status == request.StatusOK && key.Status == request.StatusOK
	})
	return Outcome{Result: result, Agreeing: equal, Outvoted: outvoted}, true
}

// A refusal promises that a request was not executed. f+1 refusals do not prove that, because the one correct replica
// among them may not have executed the client's grant yet, so it takes a quorum. A key can also lose its rights after
// its request was executed. A refusal therefore counts as proof only if the replica would have reported the execution
// before refusing.

// RefusalGrace is how long a quorum must keep refusing a request before it ends, in nanoseconds, unless the refusals
// are conclusive on their own.
const RefusalGrace = 2_000_000_000

// Refuse records a replica's final refusal.
func (r *Request) Refuse(from Sender, v RefusalVote) {
	r.refusals.add(from, v)
	r.refusals.trim(from.Replica)
	if r.repeatAt != 0 && from.At >= r.repeatAt {
		r.repeated = r.repeated.With(from.Replica)
	}
}

// NoteUnexecuted records that a replica has answered a retry with NOT_EXECUTED. That is no outcome, since the request
// may yet be executed, but it shows that no earlier reply of that replica was lost.
func (r *Request) NoteUnexecuted(replica int) { r.unexecuted = r.unexecuted.With(replica) }

// Prove lets a replica's refusal count as proof, unless the replica may have reported an execution: individually, in a
// block that has not been accepted, or on a stream that has failed. blocks are those of the request's session, begun is
// when the request began, and reopened is when the replica's current stream replaced an earlier one.
func (r *Request) Prove(replica int, blocks *Blocks, begun, reopened int64) {
	mayBeLost := reopened > begun && !r.unexecuted.Has(replica)
	mayHaveReported := mayBeLost || r.outcomes.of(replica) != nil || blocks.Unconfirmed(replica, begun)
	if r.refusals.of(replica) != nil && !mayHaveReported {
		r.proving = r.proving.With(replica)
	}
}

// Refusers returns the replicas that have refused.
func (r *Request) Refusers() quorum.Set { return r.refusals.heard() }

// Refused reports whether a quorum has refused, which is enough to end a query.
func (r *Request) Refused(voters quorum.Voters) bool { return voters.Decide(r.Refusers()) }

// NeverExecuted reports whether the refusals prove that the request was not executed.
func (r *Request) NeverExecuted(voters quorum.Voters) bool { return voters.Decide(r.proving) }

// Hopeless reports whether the refusals are reason to end the request, with or without proof. A working replica that
// has not refused may be ahead of the others, and have accepted the request. It may also be faulty and stay silent, so
// it is waited for only until a quorum refuses again after the grace period.
func (r *Request) Hopeless(voters quorum.Voters, working quorum.Set, now int64) bool {
	if !r.Refused(voters) {
		return false
	}
	if r.repeatAt == 0 {
		r.repeatAt = now + RefusalGrace
	}

	conclusive := working&^r.Refusers() == 0 && r.NeverExecuted(voters)
	return conclusive || voters.Decide(r.repeated)
}

// Reason returns the code that f+1 voters give for their refusals, or 0, and a text as quorum.Explain words it.
func (r *Request) Reason(voters quorum.Voters) (code int32, text string) {
	var codes quorum.Tally[int32]
	var texts quorum.Tally[string]
	for _, b := range r.refusals.ballots {
		said, kept := r.refusals.valueOf(b.key)
		if !kept {
			said = []byte("the client had no room to keep the reason")
		}
		codes.Add(b.Replica, b.key.code)
		texts.Add(b.Replica, string(said))
	}

	code, _ = codes.Agreed(voters)
	return code, quorum.Explain(&texts, voters)
}

// Drop forgets what a replica has said.
func (r *Request) Drop(replica int) {
	r.outcomes.drop(replica)
	r.refusals.drop(replica)
	for _, s := range []*quorum.Set{&r.unexecuted, &r.proving, &r.repeated} {
		*s = s.Without(replica)
	}
}

// Clear forgets everything.
func (r *Request) Clear() {
	r.outcomes.clear()
	r.refusals.clear()
	*r = Request{}
}
