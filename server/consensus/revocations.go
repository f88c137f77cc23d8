package consensus

import "github.com/pbft-go/pbft/internal/request"

// revocations records when clients lost rights, so that the core does not take a group which the host
// has admitted by older rights.
//
// It keeps a batch for each name. With a single one for all, a holder of the right admin could have
// everybody's requests turned away, by giving one of its own clients a new key in every batch.
type revocations struct {
	installed uint64            // installed is the last state that was fetched, in which any name may have lost rights.
	byName    map[string]uint64 // byName has at most one entry for each granted name, and one for admin.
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

// after reports whether the name of a group may have lost rights after the given batch.
func (v *revocations) after(known uint64, g *request.GroupView) bool {
	return known < v.installed || known < v.byName[string(request.NameOf(g.Client))]
}
