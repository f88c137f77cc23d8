package clienttable

import (
	"cmp"
	"maps"
	"slices"
)

// OwnerKey returns the key of the system entry that holds the organisation of a client's name.
func OwnerKey(name string) []byte { return append([]byte{'o'}, name...) }

// maxDelegations bounds the search along a name's chain of managers. A name at the end of a longer chain still has an
// organisation, because a holder's grant copies the holder's organisation to the name.
const maxDelegations = 8

// OrganisationOf returns the organisation of a client's name, or "" if it has none. A managed name follows its manager.
// The function read looks up the state's system entries.
func (r *Register) OrganisationOf(name string, read func(key []byte) ([]byte, bool)) (owner string) {
	for i := 0; i < maxDelegations && name != ""; i++ {
		stored, _ := read(OwnerKey(name))
		owner = cmp.Or(string(stored), owner)
		name = r.Managers[name]
	}
	return owner
}

// Followers returns the sorted names whose organisation follows that of a manager.
func (r *Register) Followers(manager string) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(r.Managers)) {
		above := name
		for range maxDelegations - 1 {
			if above = r.Managers[above]; above == manager {
				names = append(names, name)
				break
			}
		}
	}
	return names
}
