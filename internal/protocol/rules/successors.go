package rules

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// HandoversSince is the first version of the rules in which clients follow their organisation's keys even if another
// organisation takes its name. Earlier versions leave them with the name.
const HandoversSince = 7

// A succession says what a change of the settings does with the keys of each organisation.
type succession struct {
	was, is Owners

	// heirs holds, for each former name, the names under which its remaining keys are listed, which may be empty.
	heirs map[string][]string
}

func successionOf(before, after []byte) succession {
	s := succession{was: OwnersOf(before), is: OwnersOf(after), heirs: map[string][]string{}}

	holders := map[string]string{}
	next := ValuesOf(after)
	for _, setting := range slices.Sorted(maps.Keys(next)) {
		key := next[setting]
		if strings.HasPrefix(setting, "admins[") {
			holders[key] = s.is[key]
		} else if node, ok := strings.CutSuffix(setting, "].key"); ok {
			holders[key] = s.is[strings.TrimPrefix(node, "nodes[")]
		}
	}

	isLeaving := func(_, name string) bool { return name == Leaving } // Such a replica counts as gone already.
	maps.DeleteFunc(s.was, isLeaving)
	maps.DeleteFunc(holders, isLeaving)

	old := ValuesOf(before)
	for _, name := range s.was.Names() {
		for _, member := range s.was.Members(name) {
			if holder, ok := holders[cmp.Or(old["nodes["+member+"].key"], member)]; ok {
				s.heirs[name] = append(s.heirs[name], holder)
			}
		}
	}
	return s
}

// successor returns the name under which an organisation goes on, or "" if it does not.
func (s succession) successor(name string) string {
	keepsAKey := func(name string) bool { return slices.Contains(s.heirs[name], name) }
	if keepsAKey(name) {
		return name
	}

	heir := cmp.Or(s.heirs[name]...)
	takesName := func(other string) bool { return !keepsAKey(other) && slices.Contains(s.heirs[other], name) }
	handedOver := slices.ContainsFunc(s.was.Names(), takesName)
	renamed := heir != "" && !keepsAKey(heir)

	// Otherwise, an organisation whose name remains has merely changed its keys.
	if handedOver || renamed || !s.is.Has(name) {
		return heir
	}
	return name
}

// Successors maps each organisation to the name under which it goes on in the new settings, or to "" if it does not.
// An organisation follows its keys, and keeps its name if it changes all of them.
func Successors(before, after []byte) map[string]string {
	s := successionOf(before, after)
	successors := map[string]string{}
	for _, name := range s.was.Names() {
		successors[name] = s.successor(name)
	}
	return successors
}

// Departures says what becomes of the organisations that lose their names. Those that have no key left in the new
// settings leave, and the others take the name under which their keys are listed, if any. Nobody leaves if the new
// settings name no organisations at all, because a file that was written by hand may merely omit them.
func Departures(before, after []byte) (leaving []string, renamed map[string]string) {
	s := successionOf(before, after)
	keepsName := s.is.Has
	if VersionsOf(before).Rules >= HandoversSince {
		keepsName = func(name string) bool { return s.successor(name) == name }
	}

	renamed = map[string]string{}
	for _, name := range slices.DeleteFunc(s.was.Names(), keepsName) {
		if heirs := s.heirs[name]; len(heirs) > 0 {
			renamed[name] = cmp.Or(heirs...)
		} else if len(s.is) > 0 {
			leaving = append(leaving, name)
		}
	}
	return leaving, renamed
}

// NewlyHeld returns the names that the new settings give to an organisation that did not have them.
func NewlyHeld(before, after []byte) []string {
	successors := Successors(before, after)
	return slices.DeleteFunc(OwnersOf(after).Names(), func(name string) bool {
		return successors[name] == name || name == Leaving
	})
}

// Reassignments returns the organisations that leave, and the new organisation for the clients of each name that
// changes hands.
func Reassignments(before, after []byte) (leaving []string, renamed map[string]string) {
	// If the previous settings merely omitted the names, the clients return to their organisations.
	leaving, renamed = Departures(before, after)
	if VersionsOf(before).Rules < HandoversSince || len(OwnersOf(before)) == 0 {
		return leaving, renamed
	}

	// Clients that an earlier holder of a name has left behind must not pass to the next.
	for _, name := range NewlyHeld(before, after) {
		if renamed[name] == "" {
			renamed[name] = Nobody
		}
	}
	return leaving, renamed
}
