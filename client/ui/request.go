package ui

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/pbft-go/pbft/client/internal/health"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// requestDiagram draws how batch n was ordered. own is this program's request in that batch, or nil if it has none.
func requestDiagram(s *snapshot, n uint64, reports map[int]report, own *ownRequest) (*diagram, error) {
	k := newSketch(s)
	for _, l := range k.Lanes {
		if r, ok := reports[l.ID]; ok && len(r.trace.GetBatch().GetEvents()) > 0 {
			k.addTrack(l.ID, r, r.trace.GetBatch().GetEvents())
		}
	}
	var digests quorum.Tally[uint64]
	var sizes quorum.Tally[uint32]
	var primaries quorum.Tally[int]
	for i := range k.tracks {
		if e, ok := k.first(i, is(kindCommitted)); ok {
			digests.Add(i, e.value)
		}
		sizes.Add(i, reports[i].trace.GetBatch().GetRequests())
		view := reports[i].trace.GetBatch().GetView()
		if e, ok := k.first(i, func(e event) bool { return e.kind == kindPrePrepare && e.view == view }); ok && e.sent {
			primaries.Add(i, i)
		} else if ok {
			primaries.Add(i, e.peer)
		}
	}
	digest, ok := digests.Agreed(k.voters)
	if !ok {
		return nil, failure{
			status: http.StatusNotFound,
			text: fmt.Sprintf("Too few replicas have a trace of batch %d. "+
				"A replica traces only its last few hundred batches, skips most of them while it orders more than "+
				"1,000 a second, and forgets them when it restarts.", n),
		}
	}
	b := batchSketch{sketch: k, n: n, own: own}
	b.requests, _ = sizes.Agreed(k.voters)
	b.primary, b.proposed = primaries.Agreed(k.voters)
	b.addClient()
	b.drawArrows()
	if version, _ := s.Reached((*health.Claim).GetRulesVersion); version >= rules.EarlyCommitSince {
		b.findEarly(digest)
	}
	outvoted := b.explainOutvoted()
	b.explain()
	b.Summary += outvoted
	if others := digests.Heard() &^ digests.Saying(digest); others != 0 {
		k.notef("%s %s to have committed a different batch under this number than %s did.",
			subject(others), pick(others.Len(), "claims", "claim"), quorum.Names(digests.Saying(digest)))
	}
	if silent := k.silent(); silent != 0 {
		k.notef("%s reported nothing about this batch. The protocol does not wait for more than %d replicas.",
			subject(silent), k.voters.Quorum())
	}
	for i := range k.voters.All() {
		if _, done := k.first(i, is(kindExecuted)); !done && s.Claim(i) != nil {
			k.Partial = true
		}
	}
	return k.finish(), nil
}

// A batchSketch is the sketch of one batch.
type batchSketch struct {
	*sketch
	n        uint64
	requests uint32
	own      *ownRequest
	outvoted quorum.Set // outvoted holds the replicas that sent this program a wrong result.
	early    quorum.Set // early holds the voters that committed on the prepares alone.
	primary  int
	proposed bool // proposed is set if f+1 voters name the same replica as the source of a pre-prepare.
}

// addClient adds the client's lane, and reduces the batch's requests to the one that the diagram follows.
func (b *batchSketch) addClient() {
	b.Lanes = slices.Insert(b.Lanes, 0, lane{ID: clientLane})
	followed, _ := b.first(b.primary, is(kindRequest))
	if b.own != nil {
		followed.value = b.own.number
	}
	for _, t := range b.tracks {
		t.events = slices.DeleteFunc(t.events, func(e event) bool {
			return e.kind == kindRequest && e.value != followed.value
		})
		// A replica replies as soon as it has executed the batch.
		i := slices.IndexFunc(t.events, is(kindExecuted))
		if i >= 0 && b.requests > 0 {
			t.events = append(t.events, event{kind: kindReply, at: t.events[i].at, sent: true, peer: clientLane})
		}
	}
	if b.own != nil {
		b.tracks[clientLane] = &track{clock: new(clock), events: b.own.events}
		b.setRole(clientLane, "this client")
	}
}

// explain adds the marks, the phases and the summary.
func (b *batchSketch) explain() {
	b.Batch = b.n
	b.Title = fmt.Sprintf("Batch %d", b.n)

	b.drawMarks(kindPrepared, "prepared", func(event) string { return "is prepared" })
	b.drawMarks(kindCommitted, "committed", func(event) string { return "has committed the batch" })
	b.drawMarks(kindExecuted, "executed", func(event) string { return "has executed the batch" })

	start := b.explainProposal()
	early := b.voters.Vouch(b.early)
	if early {
		b.explainEarlyCommit(start)
	} else {
		b.explainVotes(start)
	}
	b.explainReplies()

	b.Summary = fmt.Sprintf("This batch holds %s.", count(b.requests, "request", "requests"))
	if b.own != nil {
		b.Summary = fmt.Sprintf("The request “%s” was ordered in this batch.", b.own.op)
	}
	took := span(b.Phases[len(b.Phases)-1].End - b.Phases[0].Start)
	if early {
		b.Summary += " It committed early, and took " + took + " without waiting for the commit phase."
		b.explainLateCommits()
	} else {
		b.Summary += " The steps below took " + took + " in all."
	}
	b.markEarly()
}

// explainVotes adds the two rounds of votes of classic PBFT.
func (b *batchSketch) explainVotes(start int64) {
	quorum := b.voters.Quorum()
	all := b.voters.Len()
	if at, ok := b.byQuorum(is(kindPrepared)); ok {
		b.addPhase("prepare", "Prepare", min(start, at), at,
			"Each replica records the batch and tells all the others that it accepts it. With %d of %d matching prepares, "+
				"a replica is prepared: no other batch can get this number in this view, even if the primary lies.", quorum, all)
	}
	if at, ok := b.byWeakQuorum(is(kindCommitted)); ok { // The client need not wait for more.
		b.addPhase("commit", "Commit", min(start, at), at,
			"Once a replica is prepared, it tells all the others. With %d of %d commits, the batch is committed: "+
				"enough replicas know its number that every future primary must keep it.", quorum, all)
	}
}

// explainProposal adds the phases up to the pre-prepare, and returns the time at which the voting began.
func (b *batchSketch) explainProposal() int64 {
	accepted, ok := b.byQuorum(is(kindPrePrepare))
	if !ok || !b.proposed {
		b.notef("The replicas report no pre-prepare. A new view can carry a batch over from an earlier one without it.")
		if at, ok := b.byWeakQuorum(is(kindPrepare)); ok {
			return at
		}
		return maxTime
	}
	b.setRole(b.primary, "primary")
	proposal, ok := b.first(b.primary, is(kindPrePrepare))
	if !ok || proposal.at > accepted {
		proposal.at, _ = b.byWeakQuorum(is(kindPrePrepare))
	}
	sent, ok := b.first(clientLane, is(kindRequest))
	if ok { // No primary can have proposed the request before this program sent it.
		proposal.at = max(proposal.at, sent.at)
	} else {
		sent, ok = b.first(b.primary, is(kindRequest))
	}
	if ok {
		text := "The client sends its request to the primary, replica %d, which puts the waiting requests into a batch."
		if b.own != nil && slices.ContainsFunc(b.own.events, func(e event) bool { return e.sent && e.peer != b.primary }) {
			text = "The client cannot count on the primary that it knows, so it sends its request to the other replicas, " +
				"too. The current primary, replica %d, puts the waiting requests into a batch."
		}
		b.addPhase("request", "Request", min(sent.at, proposal.at), proposal.at, text, b.primary)
	}
	b.addPhase("pre-prepare", "Pre-prepare", proposal.at, accepted,
		"The primary gives the batch the number %d and sends it to the others. This is only a proposal: "+
			"a faulty primary could send each of them something different.", b.n)
	return accepted
}

func (b *batchSketch) explainReplies() {
	end, ok := b.byWeakQuorum(is(kindExecuted))
	if !ok {
		return
	}
	if b.requests == 0 {
		b.addPhase("reply", "Execute", end, end, "The batch is empty, so executing it leads to no reply.")
		return
	}
	needed := b.voters.WeakQuorum()
	if b.own == nil {
		b.notef("This request came from another client, which alone knows when it was sent and when the replies arrived.")
	}
	replied, ok := b.voters.Earliest(func(i int) (uint64, bool) {
		e, ok := b.first(clientLane, func(e event) bool { return e.kind == kindReply && e.peer == i })
		return uint64(e.at), ok && !b.outvoted.Has(i)
	})
	if ok {
		end = int64(replied)
	}
	b.addPhase("reply", "Reply", end, end,
		"Each replica executes the batch and replies. The client believes the result once it has %s, "+
			"because at least one of those comes from a correct replica.", count(needed, "reply", "matching replies"))
}
