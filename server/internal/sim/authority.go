package sim

import (
	"math"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/auth"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// When clients have keys, an authority grants and revokes their rights. It submits one operation at a time,
// and keeps sending it to every replica until it is executed. It starts with a grant for every client. It
// then revokes and restores rights while requests are in flight, and changes the configuration, until the
// faults end.

type authority struct {
	w       *world
	queue   [][]byte // queue holds the operations that are still to be executed.
	number  uint64   // number is the request number of the first operation in the queue.
	changes int      // changes is the number of configuration changes queued so far.
	removed bool     // removed means that the removal of a replica has been queued.
	revoked bool     // revoked means that the revocation of the puppet's rights has been queued.
	board   *board   // board is nil if a single administrator acts alone.
}

func (a *authority) start() {
	w := a.w
	if w.plan.hasBoard() {
		a.board = newBoard(w)
	}
	for _, c := range w.clients {
		if !c.plan.sharesName {
			a.grant(w.grantTo(c.name))
		}
	}
	a.grant(w.grantTo(puppet))
	a.sendNext()
}

func (a *authority) grant(all ...request.Grant) {
	for i := range all {
		a.queue = append(a.queue, all[i].AppendOp(nil))
	}
}

// grantTo returns a grant that lets the named client submit requests.
func (w *world) grantTo(name string) request.Grant {
	return request.Grant{Name: name, Key: w.keys.public(name), Rights: request.RightSubmit, IDs: w.idsOf(name)}
}

// finished reports whether the first operation in the queue has been carried out or refused.
func (a *authority) finished() bool {
	if a.board != nil {
		return a.board.finished()
	}
	return a.w.check.history.answers[requestKey{client: request.AdminClient, number: a.number}] != nil
}

func (a *authority) sendNext() {
	w := a.w
	for len(a.queue) > 0 && a.finished() {
		a.queue = a.queue[1:]
		a.number++
	}
	if len(a.queue) == 0 && w.now < w.plan.End/2 && w.rnd.IntN(4) == 0 {
		name := request.NameOf(w.clients[w.rnd.IntN(len(w.clients))].name)
		a.grant(request.Grant{Name: name}, w.grantTo(name))
		w.cover.add("rights revoked and granted again")
	}
	if len(a.queue) == 0 && w.now >= w.plan.End/2 && !a.revoked {
		a.revoked = true
		a.grant(request.Grant{Name: puppet}) // These rights are never restored, so the pending requests have no owner.
	}
	if len(a.queue) == 0 && a.changes < w.plan.Members.Changes && w.now < w.plan.End {
		if c := a.nextChange(); c != nil {
			a.changes++
			a.queue = append(a.queue, c.AppendOp(nil))
		}
	}
	if a.board != nil {
		a.consultBoard()
		return
	}
	w.after(w.plan.Retry, a.sendNext)
	if len(a.queue) == 0 {
		return
	}
	op := a.queue[0]
	w.check.history.issued[requestKey{
		client: request.AdminClient,
		number: a.number,
	}] = issuedRequest{op: string(op), session: 1}
	v := w.keys.signGroup(&request.Group{Client: request.AdminClient, Session: 1, Requests: []request.Request{
		{Number: a.number, Kind: request.KindConfig, Op: op, ClientTime: request.NoClientTime},
	}})
	for _, h := range w.hosts {
		w.net.transmit(len(w.hosts), h.id, func() { h.submit(v, consensus.Source{Retry: true}) })
	}
}

// consultBoard passes the first queued operation to the board. A board needs two rounds for each operation,
// so the next call is scheduled after half the usual time.
func (a *authority) consultBoard() {
	w := a.w
	w.after(w.plan.Retry/2, a.sendNext)
	if len(a.queue) > 0 {
		a.board.pursue(a.queue[0])
	}
	if w.now < w.plan.End && a.board.rnd.IntN(2) == 0 {
		a.board.misbehave(a.rogueChange)
	}
}

// loadRights loads the rights of all clients from the engine's state.
func (h *host) loadRights() {
	if h.w.plan.Limits.Signed {
		h.auth.SetAdministration(h.engine.Administration())
		h.auth.Replace(h.engine.LastExecuted(), h.engine.Grants(), h.engine.IDs())
	}
}

// newAuth returns an Auth in which nobody has any rights yet, or nil if clients have no keys.
func (w *world) newAuth() *auth.Auth {
	if !w.plan.Limits.Signed {
		return nil
	}
	return auth.New(clusterID, nil, execution.AdminIDs) // loadRights adds the administrators.
}

// admitRelay returns the relay to pass to the core, or nil if, as far as this replica knows, the client may
// not submit.
func (h *host) admitRelay(m *message.Relay) *message.Relay {
	own := *m // Copy m, because the other receivers share it.
	if _, ok := m.Group.Rejoin(); ok {
		own.Known = math.MaxUint64
		return &own
	}
	known, err := h.auth.Admits(&m.Group)
	if err != nil {
		h.w.cover.add("relays of clients without the right")
		return nil
	}
	own.Known = known
	return &own
}

// rights models which clients may submit requests, and who the administrators are.
type rights struct {
	signed bool
	board  bool
	admins []request.Key
	grants map[string]request.Grant
	ids    map[string]map[string]bool // ids holds the client ids that each name has used.
	approvals

	retired map[string]bool // retired holds the client ids that have been given back.
}

func newRights(w *world) rights {
	admins, _ := w.admins()
	return rights{
		signed: w.plan.Limits.Signed, board: w.plan.hasBoard(), admins: admins, grants: map[string]request.Grant{},
		ids:       map[string]map[string]bool{},
		retired:   map[string]bool{},
		approvals: approvals{proposals: map[request.ProposalID]*modelProposal{}},
	}
}

// allows reports whether a group's signer may submit requests for the client that the group names.
func (r *rights) allows(g *request.GroupView) bool {
	if !r.signed {
		return true
	}
	key := [32]byte(g.Signature[:32])
	if id := string(g.Client); request.NameOf(id) == request.AdminClient {
		return slices.Contains(r.admins, key) && (id == request.AdminClient || id == request.AdminID(key))
	}
	x := r.grants[string(request.NameOf(g.Client))]
	return x.Rights != 0 && x.Key == key && (r.retired[string(g.Client)] || r.takeID(string(g.Client)))
}

// apply executes an administrator's request, and fills in its outcome as far as the model knows it.
func (r *rights) apply(req adminRequest, o *outcome) {
	op, _ := request.ParseConfigOp(req.op) // The batch is valid.
	switch {
	case r.board: // checkApprovals takes over.
		o.free = true
		r.requests = append(r.requests, req)
	case op.Change != nil:
		o.free = true
	case op.Grant.Rights == 0 && r.grants[op.Grant.Name].Rights == 0: // There is nothing to revoke.
		o.free = true
	case op.Grant.Rights == 0:
		r.grants[op.Grant.Name] = op.Grant
		o.value = []byte("revoked")
	default:
		r.grants[op.Grant.Name] = op.Grant
		o.value = []byte("granted")
	}
}
