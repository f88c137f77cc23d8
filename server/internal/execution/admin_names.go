package execution

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A nameRecord holds what version 10 of the rules remembers about a client's name, besides its grant.
type nameRecord struct {
	revision uint64 // the number of grants and revocations
	own      bool   // whether the name's organisation manages it without votes, which its first grant decides
	barred   bool   // whether a vote has revoked such a name, and none has granted it since
	spentIDs int    // the client ids that its former keys have used as help desks
}

func recordKey(name string) []byte { return append([]byte("Gn"), name...) }

func (e *Engine) recordOf(name string) nameRecord {
	stored, ok := e.store.Mark(recordKey(name))
	if !ok {
		return nameRecord{}
	}

	r := crypto.NewReader(stored)
	return nameRecord{revision: r.U64(), own: r.U8() == 1, barred: r.U8() == 1, spentIDs: int(r.U64())}
}

func (e *Engine) setRecord(name string, r nameRecord) {
	flag := map[bool]byte{true: 1}
	b := append(crypto.AppendU64(nil, r.revision), flag[r.own], flag[r.barred])
	e.store.ForceMark(recordKey(name), crypto.AppendU64(b, uint64(r.spentIDs)))
}

// isOwnName reports whether a name is one that an organisation manages itself, or would become one. A name from before
// the raise is not, whatever its ending: it belongs to whoever happened to propose it, and may serve everybody.
func (e *Engine) isOwnName(name string) bool {
	if e.clients.GrantOf(name).IDs > 0 {
		return e.recordOf(name).own
	}
	return e.hasReservedEnding(name)
}

// keeperOf returns the present organisation that manages an own name, or that may create it, or "" if there is none.
func (e *Engine) keeperOf(name string) string {
	owner := rules.EndingOf(name)
	if e.clients.GrantOf(name).IDs > 0 {
		owner = e.OrganisationOf(name)
	}
	if !e.isOrganisation(owner) {
		return ""
	}
	return owner
}

// checkRevision refuses a grant that was drafted before the name's latest change, unless it would change nothing.
func (e *Engine) checkRevision(op *request.ConfigOp) error {
	name := op.Grant.Name
	switch {
	case op.Revision == nil:
		return nil
	case e.cfg.RulesVersion < rules.OwnClientsSince:
		return rules.ErrNoRevisions
	case *op.Revision == e.recordOf(name).revision:
		return nil
	case op.Grant == e.clients.GrantOf(name) && (op.Organisation == "" || op.Organisation == e.OrganisationOf(name)):
		return nil
	}
	return rules.GrantChanged.Err(name)
}

// watchName returns a function that brings a name's record and the shares up to date once its grant has changed.
func (e *Engine) watchName(name string) (changed func()) {
	if !e.guardsEndings() {
		return func() {}
	}

	old := e.clients.GrantOf(name)
	owner := e.OrganisationOf(name)
	payer, charged := e.chargeOf(name)
	record := e.recordOf(name)
	record.own = e.isOwnName(name)
	if record.own && old.IDs == 0 {
		owner = e.keeperOf(name)
	}

	return func() {
		// A name that loses its manager must not fall back to an organisation that the manager once had.
		e.setOwner(name, owner)

		if record.own {
			record.spentIDs += e.idsLeftBehind(&old, new(e.clients.GrantOf(name)))
		}
		record.revision++
		if record.own || e.cfg.RulesVersion >= rules.OwnClientsSince {
			e.setRecord(name, record)
		}

		if shares := e.run.shares; shares != nil {
			shares[payer] -= charged
			payer, charged = e.chargeOf(name)
			shares[payer] += charged
		}
	}
}

// A NameInfo describes a client's name at one moment.
type NameInfo struct {
	request.Grant
	Manager, Organisation string
	Own, Barred           bool
	Revision              uint64
}

// DescribeName returns what the state holds about a client's name.
func (e *Engine) DescribeName(name string) NameInfo {
	record := e.recordOf(name)
	return NameInfo{
		Grant: e.clients.GrantOf(name), Manager: e.Manager(name), Organisation: e.OrganisationOf(name),
		Own: record.own, Barred: record.barred, Revision: record.revision,
	}
}
