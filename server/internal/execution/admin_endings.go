package execution

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A name such as erp@north proves its organisation to anybody who has a receipt and a configuration file. This file
// keeps that true: every name that was ever granted with an organisation's ending is that organisation's.

// formerEndingKey returns the key of the system entry which records that an organisation has lost a name. Files that
// list the name remain in use, so nobody else may grant that ending afterwards.
func formerEndingKey(ending string) []byte { return append([]byte("Ge"), ending...) }

// namedSettingsKey is the key of the system entry that holds the last settings which named organisations, once a change
// has omitted them all. Whoever is named next would otherwise get the clients that go with the name.
var namedSettingsKey = []byte("Gs")

// guardsEndings reports whether endings are reserved. They are from the moment that the raise is ordered, or a holder
// could take one between the check and the new epoch.
func (e *Engine) guardsEndings() bool { return e.latestParams().RulesVersion >= rules.OwnClientsSince }

// isOrganisation reports whether the latest settings have an organisation with the given name.
func (e *Engine) isOrganisation(name string) bool {
	e.keyHost.readOwners()
	return slices.Contains(e.keyHost.organisations, name)
}

// hasReservedEnding reports whether a client's name ends in that of a present or a former organisation.
func (e *Engine) hasReservedEnding(name string) bool {
	ending := rules.EndingOf(name)
	if ending == "" || !e.guardsEndings() {
		return false
	}

	_, former := e.store.Mark(formerEndingKey(ending))
	return former || e.isOrganisation(ending)
}

// checkMove refuses to give a name to another organisation if its ending is reserved, or that of a name which would
// follow it. Only names from before the raise can get here with such an ending.
func (e *Engine) checkMove(name, owner string) error {
	if !e.guardsEndings() || owner == "" || e.clients.GrantOf(name).IDs == 0 || owner == e.OrganisationOf(name) {
		return nil
	}

	for _, moved := range append([]string{name}, e.clients.Register().Followers(name)...) {
		if e.hasReservedEnding(moved) {
			return rules.NameStays.Err(moved, owner)
		}
	}
	return nil
}

// lastNamed returns settings, unless they name no organisations and earlier ones did.
func (e *Engine) lastNamed(settings []byte) []byte {
	if named, ok := e.store.Mark(namedSettingsKey); ok && len(rules.OwnersOf(settings)) == 0 {
		return slices.Clone(named)
	}
	return settings
}

// keepEndings records the names that organisations lose in a change of the settings.
func (e *Engine) keepEndings(before, after []byte) {
	if rules.VersionsOf(before).Rules < rules.OwnClientsSince {
		return
	}

	was := rules.OwnersOf(before)
	is := rules.OwnersOf(after)
	for _, name := range was.Names() {
		if name != rules.Leaving && !is.Has(name) {
			e.store.ForceMark(formerEndingKey(name), []byte{1})
		}
	}
	if len(was) > 0 && len(is) == 0 {
		e.store.ForceMark(namedSettingsKey, slices.Clone(before))
	}
}

// CheckEndings returns an error if a seal or a restore must not replace the settings before with after, because an
// organisation would get a name in which somebody else's client ends. Both are in the form of Config.Agreed.
func (e *Engine) CheckEndings(before, after []byte) error {
	return e.checkTakenEndings(before, after, "")
}

// checkTakenEndings is like CheckEndings for any change. leaves is the organisation whose clients it revokes, if any.
func (e *Engine) checkTakenEndings(before, after []byte, leaves string) error {
	if rules.VersionsOf(after).Rules < rules.OwnClientsSince {
		return nil
	}

	// The raise checks every name. Afterwards, nothing can spoil the name that an organisation keeps.
	isRaise := rules.VersionsOf(before).Rules < rules.OwnClientsSince
	before = e.lastNamed(before)
	newlyHeld := rules.NewlyHeld(before, after)
	taken := slices.DeleteFunc(rules.OwnersOf(after).Names(), func(name string) bool {
		return !isRaise && name != leaves && !slices.Contains(newlyHeld, name)
	})
	if len(taken) == 0 {
		return nil
	}

	_, renamed := rules.Reassignments(before, after)
	blockers := map[string][]string{}
	for _, g := range e.Grants() {
		ending := rules.EndingOf(g.Name)
		if !slices.Contains(taken, ending) {
			continue
		}
		if owner := e.OrganisationOf(g.Name); owner == leaves || cmp.Or(renamed[owner], owner) != ending {
			blockers[ending] = append(blockers[ending], g.Name)
		}
	}

	var reasons []string
	for _, name := range taken {
		if len(blockers[name]) > 0 {
			reasons = append(reasons, rules.Blockers(name, blockers[name]))
		}
	}
	if len(reasons) > 0 {
		return rules.EndingsTaken.Err(strings.Join(reasons, "; "))
	}
	return nil
}

// organisationOfAdmin returns the organisation of a key that is listed under admins, or "" if it has none.
func (e *Engine) organisationOfAdmin(key publicKey) string {
	return e.owners()[crypto.FormatPublicKey(key[:])]
}
