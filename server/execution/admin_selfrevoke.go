package execution

import (
	"slices"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/rules"
)

// A key may revoke its own name without anybody's approval. The request's client id gets no entry in the client table,
// so that it needs no quota. A mark keeps the request from being replayed if the key is ever granted again.

// revokesItself reports whether g is a revocation of the signer's own name, and the rules allow that.
func (e *Engine) revokesItself(g *request.Grant, signer publicKey) bool {
	owner := e.clients.grants.owners[signer]
	return e.cfg.RulesVersion >= rules.RightsSince && g.Rights == 0 && owner != nil && owner.name == g.Name &&
		!slices.Contains(e.latestParams().Admins, signer)
}

// takeSelfRevocation reports whether a group is a new self-revocation, and if so closes its number and all lower ones.
func (e *Engine) takeSelfRevocation(g *request.GroupView) bool {
	name, number, ok := g.SelfRevocation()
	if !ok || !e.revokesItself(&request.Grant{Name: name}, publicKey(g.Signer())) {
		return false
	}
	mark := append([]byte{'v'}, g.Signer()...)
	if next, _ := e.pair(mark); number < next {
		return false
	}
	e.setPair(mark, number+1, 0)
	return true
}

// clientOf is like openClient, but returns a temporary entry for a self-revocation.
func (e *Engine) clientOf(g *request.GroupView, known *client, n uint64) *client {
	if _, _, ok := g.SelfRevocation(); ok && e.cfg.RulesVersion >= rules.RightsSince {
		return newClient(string(g.Client), uint64(e.cfg.ClientWindow))
	}
	return e.openClient(g.Client, known, n)
}

// revokeOwnName executes a self-revocation. The name keeps its manager, who can then give it a new key. Open
// proposals to grant the key become void, because their authors did not know that it was stolen.
func (e *Engine) revokeOwnName(g request.Grant, signer publicKey, n uint64, out *Output) (string, error) {
	a, before := actBy(request.ActRevoke, signer), e.standingOf(g.Name)
	result, err := e.clients.changeGrant(g, e.clients.grants.register.managers[g.Name], n, e.grantableIDs(&g), out)
	if err == nil {
		a.Client, a.Changes = g.Name, before.compare(e.standingOf(g.Name))
		e.recordAct(a)
		r := &e.clients.grants.register
		for _, p := range r.proposals {
			if p.State == request.ProposalOpen && p.op.Grant.Key == signer {
				p.State, r.changed = request.ProposalVoid, true
			}
		}
	}
	return result, err
}
