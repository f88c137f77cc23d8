package execution

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/protocol/tenancy"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/internal/kvstate"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Each space is a system entry that holds the operation which set it, so the spaces go wherever the state goes. The
// system entries are forced, because a client that has filled a bucket must not be able to keep the administrators from
// confining it.

// spacesKey is the key of the system entry that holds the number of changes to the spaces, and the number of spaces.
var spacesKey = []byte("S")

func spaceKey(i int) []byte { return []byte{'S', byte(i)} }

// spaces returns the spaces for the next batch, and brings the store's copy of them up to date.
func (e *Engine) spaces() statemachine.Spaces {
	supported := e.cfg.RulesVersion >= rules.SpacesSince
	merkle.SetRationing(e.store, supported)
	if !supported {
		return nil
	}

	// The generation is one more than the number of changes, because 0 tells the application that the rules are too old
	// for spaces.
	changes, _ := e.pair(spacesKey)
	if list, generation := e.store.Spaces(); generation == changes+1 {
		return list
	}

	list := e.storedSpaces()
	e.store.SetSpaces(list, changes+1)
	return list
}

// storedSpaces reads the spaces from their system entries.
func (e *Engine) storedSpaces() statemachine.Spaces {
	_, count := e.pair(spacesKey)
	list := make(statemachine.Spaces, count)
	for i := range list {
		entry, _ := e.store.Mark(spaceKey(i))
		s, err := tenancy.Decode(entry)
		if err != nil { // It was validated with its batch, or certified as part of a state.
			panic(fmt.Sprintf("execution: space %d: %v (a bug: please report it)", i, err))
		}
		list[i] = s
	}
	return list
}

// storeSpaces replaces the spaces with a list that differs from them only from the given position on.
func (e *Engine) storeSpaces(list statemachine.Spaces, from int) {
	changes, count := e.pair(spacesKey)
	for i := from; i < len(list); i++ {
		e.store.ForceMark(spaceKey(i), tenancy.Encode(list[i]))
	}
	e.setPair(spacesKey, changes+1, uint64(len(list)))
	for i := len(list); i < int(count); i++ {
		e.store.ForceMark(spaceKey(i), nil)
	}

	e.unchanged = quietRange{} // The result of a read may depend on the spaces.
}

// planSpace returns the spaces as they would be after setting or removing one, or the reason for refusing that.
func (e *Engine) planSpace(op *request.Space) (statemachine.Spaces, error) {
	old := e.nextSpaces()
	list := slices.Clone(old)
	space := tenancy.SpaceOf(op, e.cfg.RulesVersion)

	i, exists := tenancy.Search(list, space.Prefix)
	other, overlaps := tenancy.Overlap(list, space.Prefix)
	switch removes := len(op.Writers) == 0; {
	case e.cfg.RulesVersion < rules.SpacesSince:
		return nil, rules.NoSpacesYet.Err(e.cfg.RulesVersion)
	case removes && !exists:
		return nil, rules.NoSuchSpace.Err(space.Prefix)
	case removes:
		return slices.Delete(list, i, i+1), nil
	case exists:
		list[i] = space
	case overlaps:
		return nil, rules.SpacesOverlap.Err(space.Prefix, other)
	case len(list) == rules.MaxSpaces:
		return nil, rules.TooManySpaces.Err(rules.MaxSpaces)
	default:
		list = slices.Insert(list, i, space)
	}

	if err := cmp.Or(e.checkEnforcement(), e.checkWriterEndings(space)); err != nil {
		return nil, err
	}

	// A seal or a restore may have lowered the limit below the quotas. A change that does not make that worse is
	// allowed, so that the quotas can be reduced one at a time.
	if exists && space.Quota <= old[i].Quota {
		return list, nil
	}

	// The quotas must fit now, and also under any limit that has been ordered for the next epoch.
	return list, e.checkQuotas(list, min(e.cfg.MaxStateBytes, e.latestParams().MaxStateBytes))
}

func (e *Engine) checkQuotas(list statemachine.Spaces, limit int) error {
	return rules.CheckQuotas(tenancy.Quotas(list), limit, e.latestSettings())
}

// changeSpace sets or removes a space with effect from the next batch.
func (e *Engine) changeSpace(space *request.Space) (string, error) {
	list, err := e.planSpace(space)
	if err != nil {
		return "", err
	}

	// The system entries are numbered by position, so adding or removing a space moves all later ones.
	i, _ := tenancy.Search(list, space.Prefix)
	e.storeSpaces(list, i)

	if len(space.Writers) == 0 {
		return rules.SpaceRemoved.With(), nil
	}
	return rules.SpaceSet.With(), nil
}

// spaceEffect describes s for the audit trail.
func (e *Engine) spaceEffect(s *request.Space) []request.Difference {
	return compareSpace(e.spaces(), s)
}

// compareSpace returns what s changes in a list of spaces. Names are quoted, because they may contain any separator.
func compareSpace(old statemachine.Spaces, s *request.Space) (all []request.Difference) {
	describe := func(s *request.Space) (values [4]string) {
		if len(s.Writers) == 0 {
			return values
		}
		writers := ""
		for _, name := range s.Writers {
			writers += rules.Text(",%q").With(name)
		}
		return [...]string{rules.Text("%q").With(s.Prefix), writers[1:], strconv.Itoa(s.Quota), fmt.Sprint(s.Compact)}
	}

	var before [4]string
	after := describe(s)
	if i, exists := tenancy.Search(old, s.Prefix); exists {
		before = describe(tenancy.OpOf(old[i]))
	}

	for i, name := range []string{"prefix", "writers", "quota", "compact"} {
		all = append(all, request.Difference{Name: name, Before: before[i], After: after[i]})
	}
	return all
}

// checkWriterName keeps a holder of the admin right from entering a space by granting a writer's name to a key of its
// choice, and from shutting out another party's writer. A holder may revoke a writer that it manages. It may grant one
// only if it is also a writer of the same spaces, and so gains nothing. An open proposal reserves only unused names,
// because its author must not be able to block a holder. The name of a writer's manager is protected too, because it
// carries the power to revoke the writer.
func (e *Engine) checkWriterName(holder string, grant *request.Grant, timeUS int64) error {
	list := slices.Clip(e.spaces())
	table := e.clients
	for _, p := range table.Register().Proposals {
		if p.Decoded.Space == nil || table.GrantOf(grant.Name).IDs > 0 {
			continue
		}
		if state, _ := e.basis(timeUS).Judge(p); state == request.ProposalOpen {
			list = append(list, tenancy.SpaceOf(p.Decoded.Space, e.cfg.RulesVersion))
		}
	}

	manages := table.Register().Managers[grant.Name] == holder
	managedByName := func(writer string) bool { return table.Register().Managers[writer] == grant.Name }
	for _, space := range list {
		if grant.Rights != 0 && grant.Name != holder && slices.ContainsFunc(space.Writers, managedByName) {
			return rules.ManagerReserved.Err(grant.Name, space.Prefix)
		}
		allowed := manages && (grant.Rights == 0 || slices.Contains(space.Writers, holder))
		if !allowed && slices.Contains(space.Writers, grant.Name) {
			return rules.WriterReserved.Err(grant.Name, space.Prefix)
		}
	}
	return nil
}

// Meter returns a view of the state, and the means to measure its spaces. Both are valid until the engine is next used.
func (e *Engine) Meter() (statemachine.View, statemachine.SpaceMeter) {
	var app any = e.sm
	if wrapper, ok := app.(interface {
		CurrentApp() statemachine.StateMachine
	}); ok {
		app = wrapper.CurrentApp()
	}

	if m, ok := app.(statemachine.SpaceMeter); ok && e.CheckVersions() == nil {
		return e.appState(), m
	}
	return e.appState(), storeMeter{store: e.store, chargesIndex: e.chargesSpaces()}
}

// storeMeter measures the spaces of an application whose keys are those of the state.
type storeMeter struct {
	store        *merkle.Store
	chargesIndex bool // chargesIndex is set if a timer's place in the index counts towards the quota.
}

func (m storeMeter) SpaceUsage(_ statemachine.View, i int) int {
	if m.chargesIndex {
		return m.store.SpaceBytes(i) + kvstate.SpaceIndexBytes(m.store, i)
	}
	return m.store.SpaceBytes(i)
}

func (m storeMeter) KeysOutside(_ statemachine.View, prefix string) int {
	return merkle.KeysOutside(m.store, []byte(prefix))
}
