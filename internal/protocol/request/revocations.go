package request

// Revocations records when clients lost rights, so that the core does not accept a group that the host admitted on
// the basis of outdated rights.
//
// It keeps a batch number for each name. With a single number for all names, a holder of the admin right could get
// everybody's requests turned away by giving one of its own clients a new key in every batch.
type Revocations struct {
	// installed is the sequence number of the last state that was fetched. Any name may have lost rights in that state.
	installed uint64
	// byName maps a name to the last batch in which it lost rights. An entry that ends in a slash stands for a
	// single owner under the name "admin", as OwnerOf returns it.
	byName map[string]uint64
}

// maxRevocations bounds byName. When it is full, all names are treated as if they had just lost rights.
const maxRevocations = 1 << 16

// AddAll records that any name may have lost rights in batch n.
func (v *Revocations) AddAll(n uint64) { *v = Revocations{installed: n} }

// Add records that some names lost rights in batch n.
func (v *Revocations) Add(n uint64, names []string) {
	if len(v.byName) >= maxRevocations {
		v.AddAll(n)
	}
	if v.byName == nil {
		v.byName = make(map[string]uint64)
	}
	for _, name := range names {
		v.byName[name] = n
	}
}

// After reports whether the name that g belongs to may have lost rights after batch known.
func (v *Revocations) After(known uint64, g *GroupView) bool {
	return known < v.installed || v.CertainlyAfter(known, g)
}

// CertainlyAfter is like After, but reports only the revocations that were recorded by name.
func (v *Revocations) CertainlyAfter(known uint64, g *GroupView) bool {
	name := NameOf(g.Client)
	return known < v.byName[string(name)] ||
		(string(name) == AdminClient && known < v.byName[OwnerOf(string(g.Client))+"/"])
}
