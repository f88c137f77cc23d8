package clienttable

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// A Version is the table as it was at a checkpoint. It records how that table differs from the next version: a client
// is copied before its first change after the checkpoint. The store does the same with buckets (merkle/versions.go).
type Version struct {
	table   *Table
	users   int       // the number of checkpoints, saves and other readers that hold the version
	clients []*Client // all clients at the checkpoint, sorted by id
	copies  map[*Client]*clientState
	leaves  []crypto.Digest // the leaves of clients, filled in as peers ask for them
}

// BeginVersion starts the version for a checkpoint whose clients are already hashed, as they are after Replace. The
// version has one user.
func (t *Table) BeginVersion() *Version {
	v := &Version{table: t, users: 1, clients: t.sortedClients(), copies: make(map[*Client]*clientState)}
	t.versions = append(t.versions, v)
	t.version++
	return v
}

// Share adds a user to v, and returns v.
func (v *Version) Share() *Version {
	v.users++
	return v
}

// Release drops one user of v, and frees the copies that nobody needs any more.
func (v *Version) Release() {
	t := v.table
	v.users--

	// Only the oldest versions can simply be dropped, because stateOf looks for copies in all the later ones.
	for len(t.versions) > 0 && t.versions[0].users == 0 {
		t.versions = slices.Delete(t.versions, 0, 1)
	}

	// If too many unused versions remain, merge one into its predecessor. Where both have a copy of a client, the
	// predecessor's own is the one that it needs.
	if i := merkle.Surplus(len(t.versions), func(i int) bool { return t.versions[i].users > 0 }); i > 0 {
		into := t.versions[i-1].copies
		for c, state := range t.versions[i].copies { //maporder: each entry is handled independently
			if into[c] == nil {
				into[c] = state
			}
		}
		t.versions = slices.Delete(t.versions, i, i+1)
	}
}

// Valid reports whether v can still be read, which it cannot after Replace.
func (v *Version) Valid() bool { return slices.Contains(v.table.versions, v) }

// Len returns the number of clients in v.
func (v *Version) Len() int { return len(v.clients) }

// stateOf returns c as it was in v. The result is valid until c changes.
func (v *Version) stateOf(c *Client) *clientState {
	// The first copy made since v shows the client before any later change. If there is none, it has not changed.
	versions := v.table.versions
	for _, later := range versions[slices.Index(versions, v):] {
		if state := later.copies[c]; state != nil {
			return state
		}
	}
	return &c.clientState
}

// Leaves returns the leaves of the clients [first, end) in v, whose digest must be complete.
func (v *Version) Leaves(first, end int) []crypto.Digest {
	if v.leaves == nil {
		v.leaves = make([]crypto.Digest, len(v.clients))
	}

	for i := first; i < end; i++ {
		if v.leaves[i].IsZero() {
			v.leaves[i] = v.stateOf(v.clients[i]).leaf
		}
	}
	return v.leaves[first:end]
}

// Held counts what a table keeps for its checkpoints.
type Held struct {
	Versions      int
	Copies        int // the copies of clients in all versions
	UnhashedPages int // the pages that the digest in progress has yet to hash
}

// Held returns what the table keeps for its checkpoints, so that tests can check the bounds on memory and work.
func (t *Table) Held() Held {
	h := Held{Versions: len(t.versions)}
	for _, v := range t.versions {
		h.Copies += len(v.copies)
	}
	for _, c := range t.unhashed {
		h.UnhashedPages += c.unhashed.changedPages()
	}
	return h
}
