package replies

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Recent is the number of unconfirmed blocks that a session keeps for each replica. If a replica is further ahead of
// the others than that, its oldest vote is forgotten, and has to be requested again. A session also remembers this many
// accepted blocks, in order to judge late votes.
const Recent = 32

// Blocks counts the votes for one session's blocks. A block holds the session's results from one batch.
type Blocks struct {
	open      []openBlock         // open holds the batches that are not accepted yet, in the order of their first votes.
	accepted  []acceptedBlock     // accepted holds batch n at index n%Recent. It is nil until one is accepted.
	forgotten quorum.Tally[int64] // forgotten holds when each replica last had to give up a vote for lack of room.
}

type openBlock struct {
	n     uint64
	votes count[crypto.Digest]

	starved  bool       // starved is set if the digest is confirmed, but nobody has sent the results.
	since    int64      // since is when that began.
	agreeing quorum.Set // agreeing holds the replicas that had confirmed the digest by then.
}

type acceptedBlock struct {
	n      uint64
	digest crypto.Digest
	number uint64 // number is that of the block's first request.
	at     int64
	heard  quorum.Set // heard holds the replicas whose votes have been judged.
}

// A BlockVerdict is what one vote has brought about.
type BlockVerdict struct {
	Results   List       // Results is nil unless the vote has confirmed its block.
	Agreeing  quorum.Set // Agreeing holds the replicas that have confirmed Results.
	Contested bool       // Contested is set if the vote contradicts another one for a block that was still open.
	Starved   bool       // Starved is set if the vote has confirmed the digest, but nobody has sent the results.
	Lies      []Lie
}

// A Lie is a vote that contradicts an accepted block.
type Lie struct {
	Replica int
	Number  uint64 // Number is that of the first request in the accepted block.
	Since   int64  // Since is when the vote arrived or the block was accepted, whichever was earlier.
}

// Add counts a vote for the block of batch n. The block is accepted, once, when f+1 voters have sent the same digest
// and any replica has sent the results.
func (b *Blocks) Add(voters quorum.Voters, from Sender, n uint64, v BlockVote) (verdict BlockVerdict) {
	if n == 0 || v.IsZero() {
		return verdict
	}
	if done := b.acceptedAt(n); done != nil {
		verdict.Lies = done.judge(nil, from, v.key)
		return verdict
	}

	block := b.openFor(from, n)
	equal := block.votes.add(from, v)
	verdict.Contested = equal != block.votes.heard()
	results, hasResults := block.votes.valueOf(v.key)

	confirmed := voters.Vouch(equal)
	if confirmed && hasResults {
		var first request.Result
		List(results).Next(&first)
		done := acceptedBlock{n: n, digest: v.key, number: first.Number, at: from.At}

		verdict.Results = results
		verdict.Agreeing = equal
		verdict.Lies = b.accept(block, done)
		return verdict
	}

	if confirmed && !block.starved {
		block.starved = true
		block.since = from.At
		block.agreeing = equal
		verdict.Starved = true
	}
	block.votes.trim(from.Replica)
	return verdict
}

func (b *Blocks) acceptedAt(n uint64) *acceptedBlock {
	if b.accepted == nil || b.accepted[n%Recent].n != n {
		return nil
	}
	return &b.accepted[n%Recent]
}

func (b *Blocks) openAt(n uint64) *openBlock {
	if i := slices.IndexFunc(b.open, func(block openBlock) bool { return block.n == n }); i >= 0 {
		return &b.open[i]
	}
	return nil
}

// openFor returns the open block of batch n, and makes room for the sender's vote. A replica can displace only its own
// votes.
func (b *Blocks) openFor(from Sender, n uint64) *openBlock {
	others := 0
	for i := len(b.open) - 1; i >= 0; i-- {
		if block := &b.open[i]; block.n != n && block.votes.of(from.Replica) != nil {
			if others++; others == Recent {
				block.votes.drop(from.Replica)
				b.forgotten.Add(from.Replica, from.At)
			}
		}
	}
	b.sweep()

	if block := b.openAt(n); block != nil {
		return block
	}
	b.open = append(b.open, openBlock{n: n})
	return &b.open[len(b.open)-1]
}

// accept closes a block, and returns the votes that contradict it.
func (b *Blocks) accept(block *openBlock, done acceptedBlock) (lies []Lie) {
	for _, vote := range block.votes.ballots {
		lies = done.judge(lies, vote.Sender, vote.key)
	}
	block.votes.clear()
	b.sweep()

	if b.accepted == nil {
		b.accepted = make([]acceptedBlock, Recent)
	}
	b.accepted[done.n%Recent] = done
	return lies
}

// judge appends a replica's first vote to lies if it is false.
func (a *acceptedBlock) judge(lies []Lie, from Sender, digest crypto.Digest) []Lie {
	if digest != a.digest && !a.heard.Has(from.Replica) {
		lies = append(lies, Lie{Replica: from.Replica, Number: a.number, Since: min(from.At, a.at)})
	}
	a.heard = a.heard.With(from.Replica)
	return lies
}

// sweep removes the open blocks that have no votes left.
func (b *Blocks) sweep() {
	b.open = slices.DeleteFunc(b.open, func(block openBlock) bool { return len(block.votes.ballots) == 0 })
}

// DropIf forgets the unconfirmed votes whose senders satisfy a condition.
func (b *Blocks) DropIf(holds func(Sender) bool) {
	for i := range b.open {
		b.open[i].votes.dropIf(holds)
	}
	b.sweep()
}

// Heard returns the replicas that have voted on batch n, if it is among the recently accepted ones.
func (b *Blocks) Heard(n uint64) quorum.Set {
	if done := b.acceptedAt(n); done != nil {
		return done.heard
	}
	return 0
}

// HasOpen reports whether any block has votes, and is not accepted yet.
func (b *Blocks) HasOpen() bool { return len(b.open) > 0 }

// HasVoted reports whether a replica has voted on batch n, if that is open or among the recently accepted ones.
func (b *Blocks) HasVoted(replica int, n uint64) bool {
	if block := b.openAt(n); block != nil {
		return block.votes.of(replica) != nil
	}
	return b.Heard(n).Has(replica)
}

// Unconfirmed reports whether a replica may have sent a block since the given time that has not been accepted.
func (b *Blocks) Unconfirmed(replica int, since int64) bool {
	if at, ok := b.forgotten.Of(replica); ok && at >= since {
		return true
	}

	return slices.ContainsFunc(b.open, func(block openBlock) bool {
		vote := block.votes.of(replica)
		return vote != nil && vote.At >= since
	})
}

// Starved reports whether any block has had a confirmed digest, but no results, since before the given time.
func (b *Blocks) Starved(before int64) bool {
	return slices.ContainsFunc(b.open, func(block openBlock) bool { return block.starved && block.since < before })
}

// Agreeing returns the replicas that have confirmed the digest of block n, if its results are still missing.
func (b *Blocks) Agreeing(n uint64) quorum.Set {
	if block := b.openAt(n); block != nil {
		return block.agreeing
	}
	return 0
}

// ResetStarved notes that the missing results have been requested from somebody else.
func (b *Blocks) ResetStarved() {
	for i := range b.open {
		b.open[i].starved = false
	}
}
