package deployment

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// OrganisationIDsSince is the first app_version under which a cluster that runs programs keeps its organisations' ids.
const OrganisationIDsSince = 2

// OrganisationIDs gives each organisation an id that survives renaming, and that no other organisation ever gets.
//
// The id is the organisation's first name. If that name has been held before, a dot and the number of its holders
// follow, as in north.2. A name cannot contain a dot, and the number only grows, so no id is given out twice.
//
// A name has a system entry only once it has changed hands. The organisations that a cluster has when it begins to keep
// ids thus have their names as ids, and whatever a program has stored under those names stays theirs.
type OrganisationIDs struct{ Store SystemEntries }

func organisationKey(name string) []byte { return append([]byte("Po"), name...) }

// Of returns the id of a present organisation.
func (o OrganisationIDs) Of(name string) string {
	if holders, id := o.read(name); holders > 0 {
		return id
	}
	return name
}

// Follow records a change of the organisations. successors is as returned by rules.Successors, and newlyHeld as
// returned by rules.NewlyHeld. If organisations merge under a new name, the first in the alphabet keeps its id.
func (o OrganisationIDs) Follow(successors map[string]string, newlyHeld []string) {
	inherited := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(successors)) {
		next := successors[name]
		if next == name {
			continue
		}
		if inherited[next] == "" {
			inherited[next] = o.Of(name)
		}

		// Without a system entry, the name's next holder would pass for its first.
		if holders, _ := o.read(name); holders == 0 {
			o.write(name, 1, name)
		}
	}

	for _, name := range newlyHeld {
		earlier, _ := o.read(name)
		switch {
		case inherited[name] != "":
			o.write(name, earlier+1, inherited[name])
		case earlier == 0:
			o.write(name, 1, name)
		default:
			o.write(name, earlier+1, fmt.Sprintf("%s.%d", name, earlier+1))
		}
	}
}

// read returns how often a name has been given, and the id of its latest holder. It returns 0 if the name has no system
// entry.
func (o OrganisationIDs) read(name string) (holders uint64, id string) {
	value, exists := o.Store.Mark(organisationKey(name))
	if !exists {
		return 0, ""
	}

	r := crypto.NewReader(value)
	holders = r.U64()
	return holders, string(r.Bytes())
}

func (o OrganisationIDs) write(name string, holders uint64, id string) {
	o.Store.ForceMark(organisationKey(name), crypto.AppendString(crypto.AppendU64(nil, holders), id))
}
