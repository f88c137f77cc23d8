package sim

import (
	"bytes"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/replies"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// The simulator's clients decide with package replies, as the Go client does. They do not follow the members, so they
// count every replica that the run may have, and allow for the most liars that any of its epochs tolerates.
func (p *Plan) everybody() quorum.Voters { return quorum.Everybody(p.slots()) }

// sender identifies a replica as the source of a vote that has just arrived.
func (w *world) sender(replica int, l *replies.Ledger) replies.Sender {
	return replies.Sender{Replica: replica, At: w.now * 1000, Ledger: l}
}

// receive handles an answer from a replica.
func (c *client) receive(from int, a *Answer) {
	c.updateView(from, a.View)
	switch {
	case a.Refused != consensus.OK:
		c.refused(a)
	case a.Agreed:
		if c.plan.Mode == ModeUnary {
			c.accept(&a.Results[0], a.Session, 0, from)
		}
	case a.N > 0:
		c.onBlock(from, a)
	case a.Posted == (c.plan.Mode == ModePosted) && c.plan.Mode != ModeUnary:
		c.onSingle(from, a)
	}
}

// updateView moves to the highest view that f+1 replicas claim.
func (c *client) updateView(from int, view uint64) {
	c.views[from] = max(c.views[from], view)
	sorted := slices.Sorted(slices.Values(c.views))
	c.view = max(c.view, sorted[len(sorted)-1-c.w.plan.maxF()])
}

// refused schedules another attempt for refused requests.
func (c *client) refused(a *Answer) {
	for _, x := range a.Numbers {
		if r := c.find(x); r != nil && r.resendAt == 0 && c.plan.Mode == ModeStream {
			r.resendAt = c.w.now + c.w.plan.Retry/8<<min(r.refusals, 3)
			if a.Refused == consensus.Overloaded {
				r.refusals++
			}
		}
	}
}

// onBlock accepts a block once f+1 replicas have sent its digest, and one of them has sent matching results.
func (c *client) onBlock(from int, a *Answer) {
	if (c.plan.Mode != ModeStream && c.plan.Mode != ModeFlood) || a.Session != c.session {
		return
	}

	vote := replies.OfBlock(clusterID, a.Session, a.Digest, a.Results)
	verdict := c.blocks.Add(c.w.plan.everybody(), c.w.sender(from, &c.ledger), a.N, vote)
	for list := verdict.Results; len(list) > 0; {
		var result request.Result
		list = list.Next(&result)
		c.accept(&result, a.Session, verdict.Agreeing.Len(), -1)
	}
}

// blockDigest returns the digest of a block with these results.
func blockDigest(session uint64, results []request.Result) crypto.Digest {
	var h request.BlockHasher
	h.Reset(clusterID)
	for i := range results {
		h.Add(session, &results[i])
	}
	return h.Sum()
}

// onSingle accepts the outcome of one request once f+1 replicas have sent it.
func (c *client) onSingle(from int, a *Answer) {
	r := c.find(a.Results[0].Number)
	if r == nil || a.Session != r.group.Session || a.Results[0].Status == request.StatusNotExecuted {
		return
	}

	vote := replies.OfResult(clusterID, a.Session, &a.Results[0])
	if won, confirmed := r.replies.Add(c.w.plan.everybody(), c.w.sender(from, &c.ledger), vote); confirmed {
		c.accept(&won.Result, a.Session, won.Agreeing.Len(), -1)
	}
}

// accept completes a request. senders and gateway say where the outcome came from; see checker.answered.
func (c *client) accept(res *request.Result, session uint64, senders, gateway int) {
	r := c.find(res.Number)
	if r == nil || session != r.group.Session {
		return
	}
	c.outstanding = slices.DeleteFunc(c.outstanding, func(o *operation) bool { return o == r })
	r.replies.Clear()
	c.answered++
	c.w.strain.noteAnswer(c, r)
	if !res.Tombstone && len(res.Value) < 64 && !bytes.Contains(res.Value, []byte(" ")) {
		c.lastValue = string(res.Value)
	}
	c.w.check.answered(c, r, res, senders, gateway)
}
