package execution

import (
	"bytes"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/protocol/tenancy"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file gives the organisations their own spaces, and lets all spaces follow a change of the organisations.

// FirstSpaces returns the spaces that the next batch will create before its first request, because it is the cluster's
// first. Only that batch finds an empty audit trail.
func (e *Engine) FirstSpaces() statemachine.Spaces {
	if acts, _ := e.pair(trailKey); acts > 0 {
		return nil
	}
	return tenancy.First(e.latestSettings())
}

// nextSpaces returns the spaces that the next request will find.
func (e *Engine) nextSpaces() statemachine.Spaces {
	if list := e.spaces(); len(list) > 0 {
		return list
	}
	return e.FirstSpaces()
}

// foundSpaces creates the spaces with which a cluster begins. It runs when the audit trail begins, which a seal or a
// restore brings forward if the cluster has not had its first batch.
func (e *Engine) foundSpaces(settings []byte) {
	for _, a := range e.adoptSpaces(tenancy.First(settings), request.Act{}) {
		e.appendAct(&a)
	}
}

func (e *Engine) grantedEndings() tenancy.Granted {
	granted := tenancy.Granted{}
	for _, g := range e.Grants() {
		granted.Add(g.Name, e.OrganisationOf(g.Name))
	}
	return granted
}

// checkWriterEndings refuses an ending that belongs to no organisation, because anybody might come to have it.
func (e *Engine) checkWriterEndings(s statemachine.Space) error {
	if len(s.Endings) == 0 {
		return nil
	}

	granted := e.grantedEndings()
	present := e.owners()
	for _, ending := range s.Endings {
		if granted.Owner(ending, present) == "" {
			return rules.NoSuchEnding.Err(ending)
		}
	}
	return nil
}

// checkNewcomers refuses settings that add an organisation whose space cannot be created.
func (e *Engine) checkNewcomers(settings []byte) error {
	// The granted endings decide only who writes, and not which spaces there are.
	_, err := tenancy.NewChange(e.lastNamed(e.latestSettings()), settings, nil).Apply(e.nextSpaces())
	return err
}

// settleSpaces completes the change that act records. before holds the previous settings.
func (e *Engine) settleSpaces(before []byte, act request.Act) {
	for _, a := range e.followWithSpaces(before, e.latestSettings(), act) {
		e.recordAct(a)
	}
}

// recoverSpaces is like settleSpaces, for a seal or a restore.
func (e *Engine) recoverSpaces(before, after []byte) {
	for _, a := range e.followWithSpaces(before, after, request.Act{}) {
		e.appendAct(&a)
	}

	// No batch is running, so there is no call to EndBatch that would store the proposals that have become void.
	if e.clients.Register().Changed {
		e.clients.Flush(e.lastN + 1)
	}
}

// followWithSpaces lets the spaces follow a change of the settings, and returns a copy of act for each one that it
// changes. It must run before the clients follow their organisations.
func (e *Engine) followWithSpaces(before, after []byte, act request.Act) []request.Act {
	// A change that is ordered under earlier rules has to keep their result, even if it raises them.
	if min(e.cfg.RulesVersion, rules.VersionsOf(after).Rules) < rules.OwnSpacesSince {
		return nil
	}

	change := tenancy.NewChange(e.lastNamed(before), after, e.grantedEndings())
	old := e.storedSpaces()
	list, _ := change.Apply(old) // checkNewcomers has passed, unless this is a recovery, which must go on.

	// A proposal must neither undo this, nor let in the next holder of a name.
	r := e.clients.Register()
	for _, p := range r.Proposals {
		if p.State != request.ProposalOpen || p.Decoded.Space == nil {
			continue
		}

		proposed := tenancy.SpaceOf(p.Decoded.Space, rules.OwnSpacesSince)
		namesChange := !bytes.Equal(tenancy.Encode(change.Follow(proposed)), tenancy.Encode(proposed))
		if namesChange || differs(old, list, proposed.Prefix) {
			p.State = request.ProposalVoid
			r.Changed = true
		}
	}
	return e.adoptSpaces(list, act)
}

// differs reports whether list has a space with the given prefix that is not the same in old.
func differs(old, list statemachine.Spaces, prefix string) bool {
	i, existed := tenancy.Search(old, prefix)
	k, exists := tenancy.Search(list, prefix)
	return exists && (!existed || !bytes.Equal(tenancy.Encode(old[i]), tenancy.Encode(list[k])))
}

// adoptSpaces sets those of the spaces that are new or have changed, and returns a copy of act for each of them.
func (e *Engine) adoptSpaces(list statemachine.Spaces, act request.Act) (acts []request.Act) {
	old := e.storedSpaces()
	for _, s := range list {
		if differs(old, list, s.Prefix) {
			act.Kind = request.ActSpace
			act.Changes = compareSpace(old, tenancy.OpOf(s))
			acts = append(acts, act)
		}
	}

	if len(acts) > 0 {
		e.storeSpaces(list, 0)
	}
	return acts
}
