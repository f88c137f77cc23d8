package execution

import (
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// No organisation needs a vote for its own clients, so each gets an equal share of the client table. One further share,
// the common one, holds all other names. Whoever is above a share keeps its names, but cannot add to them.

// commonShare stands in for the organisation that pays for a name if none does.
const commonShare = ""

// releasedKey is the key of the system entry which records that the revoked names have given up their unused ids.
var releasedKey = []byte("G")

// releaseUnusedIDs runs at the start of each batch. Once, it treats the names that were revoked under earlier rules
// like those that are revoked now.
func (e *Engine) releaseUnusedIDs(n uint64, out *Output) {
	if !e.cfg.Limits.Signed || e.cfg.RulesVersion < rules.OwnClientsSince {
		return
	}
	if _, done := e.store.Mark(releasedKey); !done {
		e.store.ForceMark(releasedKey, []byte{1})
		out.Grants = append(out.Grants, e.clients.ReleaseUnusedIDs(n)...)
	}
}

// chargeOf returns the share that a name counts towards, and with how many client ids.
func (e *Engine) chargeOf(name string) (payer string, ids int) {
	ids = e.clients.ReservedFor(name)
	record := e.recordOf(name)
	if !record.own {
		return commonShare, ids
	}

	grant := e.clients.GrantOf(name)
	return e.keeperOf(name), ids + record.spentIDs + deskIDs(&grant)
}

// deskIDs returns the number of client ids under the name "admin" that a grant reserves for its key.
func deskIDs(g *request.Grant) int {
	if g.Rights&request.RightAdmin == 0 {
		return 0
	}
	return rules.HolderIDs
}

// idsLeftBehind returns the number of client ids under the name "admin" that a help desk's key leaves in the table if
// next replaces its grant. They stay for ever, so an organisation could fill the table by rekeying its desk.
func (e *Engine) idsLeftBehind(old, next *request.Grant) int {
	if deskIDs(next) > 0 && next.Key == old.Key {
		return 0
	}
	return min(deskIDs(old), e.clients.AdminIDsOf(old.Key))
}

// usedShares returns the number of client ids in each share. Counting them visits every name, so it happens at most
// once in a batch, and changeGrant then keeps the numbers current.
func (e *Engine) usedShares() map[string]int {
	if e.run.shares == nil {
		e.run.shares = map[string]int{}
		for _, g := range e.Grants() {
			payer, ids := e.chargeOf(g.Name)
			e.run.shares[payer] += ids
		}
	}
	return e.run.shares
}

// checkShare refuses a grant that would take the share of payer beyond its limit.
func (e *Engine) checkShare(g *request.Grant, payer string) error {
	organisations := e.keyHost.Organisations()
	if organisations == 0 || g.Rights == 0 || (payer == commonShare && e.cfg.RulesVersion < rules.OwnClientsSince) {
		return nil
	}

	more := max(int(g.IDs), e.clients.IDsOf(g.Name)) - e.clients.ReservedFor(g.Name)
	if e.clients.GrantOf(g.Name).IDs == 0 && e.clients.IDsOf(g.Name) >= int(g.IDs) {
		more++ // The name has ids from before clients had keys, and may need an entry of its own too.
	}
	if payer != commonShare {
		old := e.clients.GrantOf(g.Name)
		more += deskIDs(g) - deskIDs(&old) + e.idsLeftBehind(&old, g)
	}
	if more <= 0 {
		return nil
	}

	share := rules.ShareOfIDs(min(e.cfg.MaxClients, e.latestParams().MaxClients), organisations)
	switch left := max(share-e.usedShares()[payer], 0); {
	case more <= left:
		return nil
	case payer == commonShare:
		return rules.CommonShareUsed.Err(g.IDs, g.Name, share, left)
	default:
		return rules.OwnShareUsed.Err(g.IDs, g.Name, payer, share, left)
	}
}
