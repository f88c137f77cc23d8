package sim

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/replies"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
)

// Answer is what a replica sends to a client. It is one of the following:
//   - a block with all the client's outcomes in batch N
//   - a single outcome, with N zero, sent on the client's stream or posted to its URL
//   - a refusal of some requests
type Answer struct {
	Client  string
	Session uint64
	View    uint64
	N       uint64
	Digest  crypto.Digest // Digest is set only for a block.
	Results []request.Result
	Posted  bool
	Refused consensus.Reason
	Numbers []uint64 // Numbers lists the refused requests.
	Agreed  bool     // Agreed means that the sender collected this outcome from f+1 replicas.
}

// sendAnswer sends an answer to its client.
func (h *host) sendAnswer(a *Answer) {
	c := h.w.clientByName[a.Client]
	if c == nil || h.failpoint() {
		return
	}
	if h.liar == nil {
		h.transmitAnswer(c, a)
		return
	}
	for _, a := range h.liar.answer(a) {
		h.transmitAnswer(c, a)
	}
}

func (h *host) transmitAnswer(c *client, a *Answer) {
	h.w.net.transmit(h.id, c.node, func() { c.receive(h.id, a) })
}

// submit handles a group that a client sends to the replica's public port.
func (h *host) submit(g request.GroupView, src consensus.Source) {
	if h.down {
		return
	}
	if _, err := h.w.verifier.group(g.Raw); err != nil {
		h.w.cover.add("forged groups from clients")
		return
	}
	var err error
	if src.Known, err = h.auth.Admits(&g); err != nil {
		h.w.cover.add("requests of clients without the right")
		h.refuse(&g, consensus.NotReady)
		return
	}
	h.trace("<- client %s: #%d and %d more, %+v", g.Client, g.FirstNumber(), g.Count-1, src)
	h.enqueue(driver.Item{
		From:  driver.FromClient,
		Input: consensus.Input{Kind: consensus.InRequest, Group: g, Source: src},
		Decided: func(why consensus.Reason) {
			if why != consensus.OK {
				h.refuse(&g, why)
			}
		},
	})
}

func (h *host) refuse(g *request.GroupView, why consensus.Reason) {
	h.w.cover.add("refused: " + why.String())
	a := &Answer{Client: string(g.Client), Session: g.Session, View: h.core.View(), Refused: why}
	for _, r := range groupOf(g).Requests {
		a.Numbers = append(a.Numbers, r.Number)
	}
	h.sendAnswer(a)
}

// caller is a client whose call waits at this replica for f+1 equal outcomes.
type caller struct {
	client          string
	session, number uint64
	replies         replies.Request
	ledger          replies.Ledger
	delay           int64
}

// call handles a request that a client sends to this replica only. The replica collects f+1 equal replies for
// the caller, unless the replies are posted to the client's URL.
func (h *host) call(g request.GroupView, posted bool) {
	if h.down {
		return
	}

	client := string(g.Client)
	number := g.FirstNumber()
	if !posted && h.caller(client, g.Session, number) == nil {
		c := &caller{client: client, session: g.Session, number: number, delay: h.w.plan.Retry}
		h.callers = append(h.callers, c)
		h.later(c.delay, func() { h.retryCall(c, g) })
	}

	h.submit(g, consensus.Source{Alone: true, JSON: true})
}

// caller returns the caller that waits for a request, or nil.
func (h *host) caller(client string, session, number uint64) *caller {
	for _, c := range h.callers {
		if c.client == client && c.session == session && c.number == number {
			return c
		}
	}
	return nil
}

func (h *host) removeCaller(c *caller) {
	h.callers = slices.DeleteFunc(h.callers, func(o *caller) bool { return o == c })
}

// retryCall asks all replicas for the outcome that a caller waits for.
func (h *host) retryCall(c *caller, g request.GroupView) {
	if !slices.Contains(h.callers, c) {
		return
	}
	if c.delay > 16*h.w.plan.Retry {
		h.removeCaller(c)
		return // The call has timed out.
	}
	if h.pauses == 0 {
		h.submit(g, consensus.Source{Alone: true, Retry: true})
		h.Send(consensus.Everyone, &message.FetchReply{Client: c.client, Session: c.session, Number: c.number})
		h.enqueueQuery(h.id, 0, func() { h.exec.Reply(h.id, c.client, c.session, c.number) })
	}
	c.delay *= 2
	h.later(c.delay, func() { h.retryCall(c, g) })
}

// deliverReply counts a replica's reply towards the caller that is waiting for it at this replica. This replica's
// own reply also goes to the client's stream.
func (h *host) deliverReply(from int, m *message.Reply) {
	h.detector.Reply(from, h.core.Epoch(), m)
	a := &Answer{Client: m.Client, Session: m.Session, View: m.View, Results: []request.Result{m.Result}}
	if from == h.id {
		h.sendAnswer(a)
	}
	c := h.caller(m.Client, m.Session, m.Result.Number)
	if c == nil || m.Result.Status == request.StatusNotExecuted {
		return // The request may still be in flight.
	}

	vote := replies.OfResult(clusterID, m.Session, &m.Result)
	if won, confirmed := c.replies.Add(h.w.plan.everybody(), h.w.sender(from, &c.ledger), vote); confirmed {
		h.removeCaller(c)
		agreed := *a
		agreed.Results = []request.Result{won.Result}
		agreed.Agreed = true
		h.sendAnswer(&agreed)
	}
}
