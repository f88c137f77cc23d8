package clienttable

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// Open returns the entry that admits the requests of group g in batch n, creating it if necessary. known is the result
// of an earlier call to Find, or nil. A retired id and a self-revocation get a stand-in that is not part of the table.
func (t *Table) Open(g *request.GroupView, known *Client, n uint64) *Client {
	if _, _, ok := g.SelfRevocation(); ok && t.cfg.RulesVersion >= rules.RightsSince {
		return newClient(string(g.Client), uint64(t.cfg.ClientWindow))
	}
	if known == nil && t.isRetired(string(g.Client)) {
		return retiredClient(string(g.Client))
	}

	c := t.open(g.Client, known, n)
	if c.reported != n {
		c.reported = n
		t.opened = append(t.opened, c)
	}
	return c
}

// StoreResult stores the result of executed number x (rule 4 of protocol.md section 4.7), unless a later request
// in the batch has moved the window past x. A result that is too large is replaced by a tombstone, which holds only
// its digest and size. If the client's results then exceed ReplyBytes, more of them become tombstones, starting with
// the lowest number.
func (t *Table) StoreResult(c *Client, x uint64, value []byte) {
	if x < c.low {
		return
	}

	p := c.writablePage(x)
	i := x % PageSize
	if len(value) > min(t.cfg.MaxCachedResult, t.cfg.ReplyBytes) {
		t.storeTombstone(c, p, i, value)
		return
	}

	p.putValue(i, false, value)
	c.bytes += len(value)
	c.keptFrom = min(c.keptFrom, p.index)

	for c.bytes > t.cfg.ReplyBytes {
		p, i := c.lowestKept()
		c.bytes -= len(p.value(i))
		t.storeTombstone(c, p, i, p.value(i))
	}
}

// storeTombstone replaces a result with its digest, and moves the result to the cache.
func (t *Table) storeTombstone(c *Client, p *page, i uint64, value []byte) {
	r := p.reply(i)
	t.cache.add(c.name, p.index*PageSize+i, r.session, r.n, value)
	p.putTombstone(t.cfg.Cluster, i, value)
}

// EndBatch completes batch n. It returns the windows that the batch has changed or removed and, if clients have keys,
// the name of each client id that it has evicted or retired.
func (t *Table) EndBatch(n uint64) (windows []consensus.Window, goneIDs []string) {
	// The register is stored first, because rebuilding the index of grants reloads it from the table.
	t.Flush(n)

	if t.cfg.Limits.Signed {
		goneIDs = t.uncountEvicted()
	}
	windows = t.windowsOf(t.opened, t.evicted)

	t.dropRetired()
	for _, c := range t.retired {
		goneIDs = append(goneIDs, request.NameOf(c.name))
		windows = append(windows, consensus.Window{Client: c.name, Gone: true})
	}

	t.opened = emptied(t.opened)
	t.retired = emptied(t.retired)
	t.evicted = emptied(t.evicted)
	return windows, goneIDs
}

// Flush stores the changes to the register and to the narrow rights, as part of batch n. EndBatch calls it, so other
// callers need it only after changing grants outside a batch.
func (t *Table) Flush(n uint64) {
	t.saveRegister(n)
	t.saveNarrowRights()
}

// TakeNewIDs returns the name of each client id that has been added since the last call, if clients have keys.
func (t *Table) TakeNewIDs() []string {
	names := t.grants.newIDs
	t.grants.newIDs = nil
	return names
}

// Windows returns the windows of all clients.
func (t *Table) Windows() []consensus.Window { return t.windowsOf(t.sortedClients(), nil) }

// windowsOf returns the windows of the given clients, preceded by an entry marked Gone for each name in evicted.
func (t *Table) windowsOf(clients []*Client, evicted []string) (out []consensus.Window) {
	out = slices.Grow(out, len(evicted)+len(clients))
	for _, name := range evicted {
		out = append(out, consensus.Window{Client: name, Gone: true})
	}

	// The bits are copied, into one allocation, because later batches change those in the table.
	bits := make([]uint64, 0, len(clients)*t.cfg.ClientWindow/64)
	for _, c := range clients {
		if !c.evicted {
			at := len(bits)
			bits = append(bits, c.bits...)
			out = append(out, consensus.Window{Client: c.name, Low: c.low, Bits: bits[at:len(bits):len(bits)]})
		}
	}
	return out
}
