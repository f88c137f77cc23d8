package sim

import (
	"math"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/auth"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
)

// The authority grants and revokes the rights of clients, where clients have keys. It orders
// one change after the other, and sends each to every replica until it is executed: first a
// grant for every client, then revocations and new grants while requests are in flight, until
// the faults end.

type authority struct {
	w       *world
	queue   [][]byte // operations
	number  uint64   // of the first one in the queue
	changes int      // of the configuration that were ordered
	removed bool     // a replica was removed
	revoked bool     // the puppet's rights are revoked, or will be
}

func (a *authority) start() {
	w := a.w
	for _, c := range w.clients {
		a.grant(w.grantTo(c.name))
	}
	a.grant(w.grantTo(puppet))
	a.sendNext()
}

func (a *authority) grant(all ...request.Grant) {
	for i := range all {
		a.queue = append(a.queue, all[i].AppendOp(nil))
	}
}

// grantTo returns the grant that clients need here.
func (w *world) grantTo(name string) request.Grant {
	return request.Grant{Name: name, Key: w.keys.public(name), Rights: request.RightSubmit, IDs: 1}
}

func (a *authority) sendNext() {
	w, hist := a.w, &a.w.check.history
	for len(a.queue) > 0 && hist.answers[requestKey{request.AdminClient, a.number}] != nil {
		a.queue = a.queue[1:]
		a.number++
	}
	if len(a.queue) == 0 && w.now < w.plan.End/2 && w.rnd.IntN(4) == 0 {
		name := w.clients[w.rnd.IntN(len(w.clients))].name
		a.grant(request.Grant{Name: name}, w.grantTo(name))
		w.cover.add("rights revoked and granted again")
	}
	if len(a.queue) == 0 && w.now >= w.plan.End/2 && !a.revoked {
		a.revoked = true
		a.grant(request.Grant{Name: puppet}) // for good, so that its waiting requests belong to nobody
	}
	if len(a.queue) == 0 && a.changes < w.plan.Members.Changes && w.now < w.plan.End {
		if c := a.nextChange(); c != nil {
			a.changes++
			a.queue = append(a.queue, c.AppendOp(nil))
		}
	}
	w.after(w.plan.Retry, a.sendNext)
	if len(a.queue) == 0 {
		return
	}
	op := a.queue[0]
	w.check.history.issued[requestKey{request.AdminClient, a.number}] = issuedRequest{string(op), 1}
	v := w.keys.signGroup(&request.Group{Client: request.AdminClient, Session: 1, Requests: []request.Request{
		{Number: a.number, Kind: request.KindConfig, Op: op, ClientTime: request.NoClientTime},
	}})
	for _, h := range w.hosts {
		w.net.transmit(len(w.hosts), h.id, func() { h.submit(v, consensus.Source{Retry: true}) })
	}
}

// loadRights takes the rights of all clients from the engine's state.
func (h *host) loadRights() {
	if h.w.plan.Limits.Signed {
		h.auth.SetAdministration(h.engine.Administration())
		h.auth.Replace(h.engine.LastExecuted(), h.engine.Grants(), h.engine.IDs())
	}
}

// newAuth returns rights that only the authority has, or nil if clients have no keys.
func (w *world) newAuth() *auth.Auth {
	if !w.plan.Limits.Signed {
		return nil
	}
	admin := w.keys.public(request.AdminClient)
	return auth.New(clusterID, []crypto.PublicKey{admin[:]}, execution.AdminIDs)
}

// admitRelay returns the relay that the core gets, or nil if the client lacks the right, as
// far as this replica knows.
func (h *host) admitRelay(m *message.Relay) *message.Relay {
	own := *m // the other receivers share m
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

// rights is the model of who may do what.
type rights struct {
	signed bool
	admin  [32]byte
	grants map[string]request.Grant
}

// allows reports whether a group's signer may order for the client that the group names.
func (r *rights) allows(g *request.GroupView) bool {
	if !r.signed {
		return true
	}
	key := [32]byte(g.Signature[:32])
	if string(g.Client) == request.AdminClient {
		return key == r.admin
	}
	x := r.grants[string(g.Client)]
	return x.Rights != 0 && x.Key == key
}

// apply executes a request of the authority.
func (r *rights) apply(op []byte) (value string) {
	g, err := request.ParseGrant(op)
	if err != nil {
		return err.Error()
	}
	r.grants[g.Name] = g
	if g.Rights == 0 {
		return "revoked"
	}
	return "granted"
}
