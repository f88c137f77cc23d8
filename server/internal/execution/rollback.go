package execution

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine"
)

// LastRollback returns what the state remembers of the recoveries that may have lost answered writes.
func (e *Engine) LastRollback() rules.Rollback { return rules.ReadRollback(e.store) }

// RollBack records that the batches after the last one may have been lost, voids the open proposals, and bars some
// clients' keys. timeUS is the time in the recovery's plan. It must be called after RecordSeal or RecordRestore.
func (e *Engine) RollBack(timeUS int64, barred ...request.Key) {
	record := e.LastRollback().Then(timeUS, e.lastN)
	record.Write(e.store)
	e.auditRollback(record)

	// A proposal that is open here may have been withdrawn or rejected in a lost batch.
	reg := e.clients.Register()
	for _, p := range reg.Proposals {
		if p.State == request.ProposalOpen {
			p.State = request.ProposalVoid
			reg.Changed = true
		}
	}

	e.bar(barred)

	// No batch is running, so there is no call to EndBatch that would store these changes.
	e.clients.Flush(e.lastN + 1)
}

// auditRollback adds the time and the floor to the act of the recovery, if the cluster keeps a trail.
func (e *Engine) auditRollback(record rules.Rollback) {
	count, dated := e.pair(trailKey)
	for serial := count; serial > dated; serial-- {
		act := e.storedAct(serial)
		if act.Kind != request.ActSeal && act.Kind != request.ActRestore {
			continue
		}

		act.Changes = append(act.Changes,
			request.Difference{Name: "rollback", After: time.UnixMicro(record.TimeUS).UTC().Format(time.RFC3339Nano)},
			request.Difference{Name: "floor", After: strconv.FormatInt(record.Floor(), 10)})
		e.store.ForceMark(actKey(serial), act.Append(nil))
		return
	}
}

// bar revokes the names that have these keys. It also bars the keys that no name has, because a sealed cluster keeps
// its id, so that a faulty replica could replay a lost grant without the revocation that followed it.
func (e *Engine) bar(keys []request.Key) {
	for _, key := range keys {
		e.clients.Bar(key)
	}

	acts, _ := e.pair(trailKey)
	limit := e.grantableIDs(&request.Grant{})
	for _, g := range e.Grants() {
		if g.Rights == 0 || !slices.Contains(keys, g.Key) {
			continue
		}

		// As after a self-revocation, the name keeps its manager, who can give it a new key.
		before := e.standingOf(g.Name)
		manager := e.clients.Register().Managers[g.Name]
		_, _ = e.changeGrant(request.Grant{Name: g.Name}, manager, e.lastN+1, limit, &Output{}) // The name has rights.

		if acts > 0 {
			e.appendAct(&request.Act{
				Kind: request.ActRevoke, Client: g.Name, Reason: "barred in a rollback",
				Changes: before.compare(e.standingOf(g.Name)),
			})
		}
	}
}

// EditEntries lets a rollback change the application's entries, regardless of max_state_bytes and of any quota. The
// application is not told, so the engine may execute only null batches afterwards. dateUS is the state's date.
func (e *Engine) EditEntries(edit func(st statemachine.State, dateUS int64)) {
	defer e.store.SetLimit(e.store.Limit())
	e.store.SetLimit(math.MaxInt)
	merkle.SetRationing(e.store, false)
	edit(e.store, e.dateUS(e.lastTimeUS))
}

// Entries returns the application's entries. They are valid until the engine is next used.
func (e *Engine) Entries() statemachine.View { return e.store }

// HasSpaces reports whether the state has spaces, even if no batch has been executed since it was loaded.
func (e *Engine) HasSpaces() bool { return len(e.storedSpaces()) > 0 }

// Floor returns the floor that the last rollback has set, for statemachine.FloorOf.
func (s *appState) Floor() int64 { return rules.ReadRollback(s.Store).Floor() }
