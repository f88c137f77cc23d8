package sim

import (
	"bytes"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/consensus"
)

// tally holds each replica's latest reply about one request or block.
type tally []reply

type reply struct {
	from    int
	outcome request.Outcome // outcome has only its Digest set in a reply about a block.
	results []request.Result
}

// add records r, replacing any earlier reply from the same replica. It returns the updated tally and all
// replies with the same outcome, including r.
func (t tally) add(r reply) (_ tally, equal []reply) {
	t = append(slices.DeleteFunc(t, func(o reply) bool { return o.from == r.from }), r)
	for _, o := range t {
		if o.outcome == r.outcome {
			equal = append(equal, o)
		}
	}
	return t, equal
}

// addResult records a replica's reply about one request. It returns the updated tally, the number of replicas
// that sent the same outcome, and the result. The result is a tombstone only if none of them sent the value.
func (t tally) addResult(from int, r request.Result) (_ tally, senders int, result *request.Result) {
	t, equal := t.add(reply{from: from, outcome: request.OutcomeOf(clusterID, &r), results: []request.Result{r}})
	complete := slices.IndexFunc(equal, func(o reply) bool { return !o.results[0].Tombstone })
	return t, len(equal), &equal[max(complete, 0)].results[0]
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
	var equal []reply
	c.blocks[a.N], equal = c.blocks[a.N].add(reply{
		from:    from,
		outcome: request.Outcome{Digest: a.Digest},
		results: a.Results,
	})
	complete := slices.IndexFunc(equal, func(r reply) bool { return blockDigest(a.Session, r.results) == a.Digest })
	if len(equal) <= c.w.plan.maxF() || complete < 0 {
		return
	}
	for i := range equal[complete].results {
		c.accept(&equal[complete].results[i], a.Session, len(equal), -1)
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
	var senders int
	var result *request.Result
	r.replies, senders, result = r.replies.addResult(from, a.Results[0])
	if senders > c.w.plan.maxF() {
		c.accept(result, a.Session, senders, -1)
	}
}

// accept completes a request. senders and gateway say where the outcome came from; see checker.answered.
func (c *client) accept(res *request.Result, session uint64, senders, gateway int) {
	r := c.find(res.Number)
	if r == nil || session != r.group.Session {
		return
	}
	c.outstanding = slices.DeleteFunc(c.outstanding, func(o *operation) bool { return o == r })
	c.answered++
	c.w.strain.noteAnswer(c, r)
	if !res.Tombstone && len(res.Value) < 64 && !bytes.Contains(res.Value, []byte(" ")) {
		c.lastValue = string(res.Value)
	}
	c.w.check.answered(c, r, res, senders, gateway)
}
