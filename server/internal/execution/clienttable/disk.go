package clienttable

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// On disk, a client consists of an entry and its pages, so that a save writes only the pages that have changed. Both
// are stored under a number, the client's on-disk id. The caller chooses the keys.

// Unsaved is a client that a save must write, or delete if it has been evicted.
type Unsaved struct {
	ID     uint64
	Client *Client // nil if the client has been evicted
}

// TakeUnsaved returns the clients that have changed or been evicted since the last call, sorted by on-disk id. If all
// is set, it returns every current client instead. It is the only function that assigns on-disk ids.
func (t *Table) TakeUnsaved(all bool) (list []Unsaved) {
	for _, c := range t.sortedClients() {
		if c.saved && !all {
			continue
		}
		if c.id == 0 {
			t.nextID++
			c.id = t.nextID
		}
		c.saved = true
		list = append(list, Unsaved{ID: c.id, Client: c})
	}

	if !all {
		for _, id := range t.evictedIDs {
			list = append(list, Unsaved{ID: id})
		}
	}
	t.evictedIDs = nil

	slices.SortFunc(list, func(a, b Unsaved) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// ForgetDisk makes the table forget where its clients are stored, so that it can be saved to an empty disk.
func (t *Table) ForgetDisk() {
	t.nextID = 0
	for _, c := range t.sortedClients() {
		c.id = 0
		c.onDisk = 0
	}
}

// LastID returns the highest on-disk id that has been assigned.
func (t *Table) LastID() uint64 { return t.nextID }

// AppendEntry appends the entry on disk of c, as c was in v.
func (v *Version) AppendEntry(b []byte, c *Client) []byte {
	state := v.stateOf(c)
	b = state.appendHead(b)
	if state.grant != nil {
		b = state.grant.Append(b)
	}
	return b
}

// SavePages calls write for each page on disk that differs from c as it was in v, or for every page if all is set.
// page is nil if the page is to be deleted, and is valid only during the call.
func (v *Version) SavePages(c *Client, all bool, write func(index uint64, page []byte)) {
	t := v.table
	state := v.stateOf(c)
	first := state.low / PageSize
	pages := uint64(len(state.pages))

	// Delete the pages that have fallen below the window. The window's first page may have become empty too, but no
	// later one can have, because outcomes are removed only from the bottom.
	if c.onDisk > 0 {
		old := (c.onDisk - 1) / PageSize
		for i := old; i < old+pages && i <= first; i++ {
			if i == first && state.pages.find(i) != nil {
				break
			}
			write(i, nil)
		}
	}

	for i := first; i < first+pages; i++ {
		p := state.pages.find(i)
		if p == nil || (p.saved && !all) {
			continue
		}
		t.scratch = p.append(t.scratch[:0])
		write(i, t.scratch)
		p.saved = true
	}

	c.onDisk = state.low + 1
}

// A Loader reads the clients from disk: first all entries and then all pages, both in the order of their on-disk ids.
// Its errors mean that the data is damaged.
type Loader struct {
	table   *Table
	clients []*Client
	next    int // the index of the client that owns the last page
}

// NewLoader returns a loader for an empty table. lastID is what LastID returned when the clients were saved.
func (t *Table) NewLoader(lastID uint64) *Loader {
	t.nextID = lastID
	return &Loader{table: t}
}

// AddEntry adds a client.
func (l *Loader) AddEntry(id uint64, entry []byte) error {
	r := crypto.NewReader(entry)
	c := newClient(string(r.Bytes()), uint64(l.table.cfg.ClientWindow))
	c.id = id
	c.low = r.U64()
	c.lastN = r.U64()

	// Anything that follows is the grant.
	if rest := entry[len(entry)-r.Len():]; r.Err() == nil && len(rest) > 0 {
		g, err := request.ReadGrant(c.name, rest)
		if err != nil {
			return fmt.Errorf("entry %d of the client table: %w", id, err)
		}
		c.grant = &g
	}
	if r.Err() != nil || c.low > request.MaxNumber || id > l.table.nextID {
		return fmt.Errorf("entry %d of the client table is malformed", id)
	}

	c.age = c.lastN
	c.onDisk = c.low + 1
	c.saved = true
	l.clients = append(l.clients, c)
	return nil
}

// AddPage adds a page to the client with the given on-disk id.
func (l *Loader) AddPage(id, index uint64, page []byte) error {
	// Pages arrive in the same order as the entries did, so the search for the owner never has to go back.
	for l.next < len(l.clients) && l.clients[l.next].id < id {
		l.next++
	}
	if l.next == len(l.clients) || l.clients[l.next].id != id {
		return fmt.Errorf("the client table has page %d of entry %d, but lacks that entry", index, id)
	}

	c := l.clients[l.next]
	if err := c.addPage(page); err != nil || c.pages.find(index) == nil {
		return fmt.Errorf("page %d of client %q is malformed", index, c.name)
	}
	c.pages.find(index).saved = true
	return nil
}

// Done returns the clients, hashed and sorted by id. The caller verifies their leaves, and passes them to Replace.
func (l *Loader) Done() ([]*Client, error) {
	slices.SortFunc(l.clients, byID)
	for i, c := range l.clients {
		if i > 0 && c.name == l.clients[i-1].name {
			return nil, fmt.Errorf("client %q appears twice in the client table", c.name)
		}
		c.leaf = l.table.hashClient(&c.clientState)
		c.clean = true
	}
	return l.clients, nil
}
