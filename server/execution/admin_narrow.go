package execution

import "github.com/pbft-go/pbft/internal/request"

// Earlier releases refuse a backup whose client table has rights that they do not know, but they accept any mark. A
// stored grant therefore lacks its narrow rights, which are kept in a mark. In memory, a grant has all its rights.

func narrowKey(name string) []byte { return append([]byte{'r'}, name...) }

// saveNarrowRights stores the narrow rights of the grants and revocations that a batch has made.
func (e *Engine) saveNarrowRights(changed []request.Grant) {
	for _, g := range changed {
		key, narrow := narrowKey(g.Name), uint64(g.Rights&request.NarrowRights)
		if stored, _ := e.pair(key); stored != narrow {
			e.setPair(key, narrow, 0)
		}
	}
}

// replaceClients replaces the client table with that of a verified state, whose marks must already be in the store.
func (e *Engine) replaceClients(clients []*client) {
	for _, c := range clients {
		if c.grant != nil {
			narrow, _ := e.pair(narrowKey(c.name))
			g := *c.grant // A transfer keeps the entries whose leaves match, and their narrow rights may be outdated.
			g.Rights = g.Rights&^request.NarrowRights | request.Rights(narrow)
			c.grant = &g
		}
	}
	e.clients.replace(clients)
}
