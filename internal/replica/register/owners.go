package register

import "cmp"

// OwnerKey returns the key of the mark that holds the organisation of a client's name.
func OwnerKey(name string) []byte { return append([]byte{'o'}, name...) }

// maxDelegations bounds the search along a name's chain of managers. A name at the end of a longer chain still has an
// organisation, because a holder's grant copies the holder's organisation to the name.
const maxDelegations = 8

// OrganisationOf returns the organisation of a client's name, or "" if it has none. A managed name follows its manager.
// The function mark reads the state's marks.
func (r *Register) OrganisationOf(name string, mark func(key []byte) ([]byte, bool)) (owner string) {
	for i := 0; i < maxDelegations && name != ""; i++ {
		marked, _ := mark(OwnerKey(name))
		owner = cmp.Or(string(marked), owner)
		name = r.Managers[name]
	}
	return owner
}
