package sim

import (
	"cmp"
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// As in a real deployment, a grant covers several client ids, and several clients may work under one name.

// usualIDs is the number of client ids that a grant allows by default.
const usualIDs = 16

// idOf returns the id of a client. One that shares the name of another has an id of the form NAME/INDEX.
func (p *Plan) idOf(client int) string {
	if p.Clients[client].sharesName {
		return fmt.Sprint(request.NameOf(p.idOf(client-1)), "/", client)
	}
	return fmt.Sprint("c", client)
}

// idsOf returns the number of client ids that a name is granted.
func (w *world) idsOf(name string) uint32 {
	if c := w.clientByName[name]; c != nil {
		return cmp.Or(c.plan.ids, usualIDs)
	}
	return usualIDs
}

// signerOf returns the name whose secret signs for a client id. Without grants, each id has a secret of its own.
func (k *keys) signerOf(id string) string {
	if k.signed {
		return request.NameOf(id)
	}
	return id
}

// takeID reports whether the model lets a client id with a valid key be used, and counts it against its name if so.
func (r *rights) takeID(id string) bool {
	name := request.NameOf(id)
	if r.ids[name] == nil {
		r.ids[name] = map[string]bool{name: true} // The name itself counts from the start.
	}

	used := r.ids[name]
	if len(used) < int(r.grants[name].IDs) {
		used[id] = true
	}
	return used[id]
}

// retire gives client ids back to their names. No run retires so many that one keeps its entry (rules.RetiredPerID).
func (r *rights) retire(ids []string) {
	for _, id := range ids {
		r.retired[id] = true
		delete(r.ids[request.NameOf(id)], id)
	}
}
