package consensus

import "github.com/pbft-go/pbft/internal/request"

// revocations records when clients lost rights, so that the core does not accept a group that the host admitted on
// the basis of outdated rights.
//
// It keeps a batch number for each name. With a single number for all names, a holder of the admin right could get
// everybody's requests turned away by giving one of its own clients a new key in every batch.
type revocations struct {
	// installed is the sequence number of the last state that was fetched. Any name may have lost rights in that state.
	installed uint64
	// byName maps a name to the last batch in which it lost rights. It has at most one entry for each granted name,
	// and one for admin.
	byName map[string]uint64
}

// add records that some names lost rights in batch n.
func (v *revocations) add(n uint64, names []string) {
	if v.byName == nil {
		v.byName = make(map[string]uint64)
	}
	for _, name := range names {
		v.byName[name] = n
	}
}

// after reports whether the name that g belongs to may have lost rights after batch known.
func (v *revocations) after(known uint64, g *request.GroupView) bool {
	return known < v.installed || known < v.byName[string(request.NameOf(g.Client))]
}
