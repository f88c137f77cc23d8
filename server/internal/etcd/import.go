package etcd

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Imported describes the outcome of an import.
type Imported struct {
	Keys, Leases int
	Revision     int64
	// Spanning holds the leases whose keys differ in the first element of their paths, which usually names the space.
	Spanning map[int64]bool
}

// Import fills an empty state with another store's leases and changes, except for those that compacting would remove.
// The function each passes on the changes, oldest first. A change without a key only marks a revision.
func Import(
	st statemachine.State, compacted int64, ttls map[int64]int64, each func(func(op.Pair) error) error,
) (Imported, error) {
	im := importer{app: &App{meta: initialMeta}, st: st, latest: make(map[string]op.Position)}
	m := &im.app.meta
	m.compacted = compacted
	m.swept.Revision = max(compacted, 1)
	m.revision = max(compacted, 1)

	err := each(im.addChange)
	done := im.surveyKeys(ttls)
	im.addLeases(ttls)
	done.Leases = len(ttls)

	// The history counts towards no space's share.
	m.aged = m.revision
	m.aging = m.revision
	im.app.saveMeta(st)
	if err != nil {
		return done, err
	}

	if store := occupancyOf(st); im.overflowed || store.crowded() {
		return done, fmt.Errorf("the data exceeds 3/4 of max_state_bytes, which is %d; set it to twice the file's size",
			store.limit)
	}
	return done, nil
}

// An importer writes the entries of the state directly. It builds no caches, since the replicas do that in Restored.
type importer struct {
	app *App
	st  statemachine.State

	next       op.Position            // next is the position for a further change in the current revision.
	latest     map[string]op.Position // latest holds the position of the last record that was written for each key.
	overflowed bool                   // overflowed is set once the state has refused an entry.
}

func (im *importer) addChange(p op.Pair) error {
	a := im.app
	if p.Mod != im.next.Revision {
		im.next = op.Position{Revision: p.Mod}
	}
	a.meta.revision = max(a.meta.revision, p.Mod)
	if p.Mod < 1 || a.meta.revision > op.MaxRaisedRevision || im.next.Index == math.MaxUint16 {
		return fmt.Errorf("revision %d is not between 1 and 2^46, or holds more than 65535 keys; write them again", p.Mod)
	}

	r := record{kind: putRecord, Pair: p}
	if p.Version == 0 {
		r.kind = deleteRecord
	}

	// The sweep begins at the compacted revision, so it would never remove earlier deletions, or the versions that
	// earlier changes have superseded.
	compacted := p.Mod < a.meta.compacted
	if old, ok := im.latest[string(p.Key)]; ok && compacted {
		im.st.Delete(a.key.at(old))
	}
	if len(p.Key) == 0 || (compacted && r.kind == deleteRecord) {
		return nil
	}

	if !im.overflowed {
		im.overflowed = !im.st.Put(a.key.at(im.next), r.append(nil))
	}
	im.latest[string(p.Key)] = im.next
	im.next.Index++
	return nil
}

// surveyKeys describes the imported keys, and adds any of their leases that are missing to ttls.
func (im *importer) surveyKeys(ttls map[int64]int64) Imported {
	done := Imported{Revision: im.app.meta.revision, Spanning: make(map[int64]bool)}
	roots := make(map[int64]string)
	for key, at := range im.latest {
		r, _ := im.app.record(im.st, at)
		if r.Version > 0 {
			done.Keys++
		}
		if r.Lease == 0 {
			continue
		}

		// In etcd, a key whose lease is missing never expires. Here, the lease of every key must exist.
		ttls[r.Lease] = cmp.Or(ttls[r.Lease], op.MaxTTL)

		root, _, _ := strings.Cut(strings.TrimPrefix(key, "/"), "/")
		if other, ok := roots[r.Lease]; ok && other != root {
			done.Spanning[r.Lease] = true
		}
		roots[r.Lease] = root
	}
	return done
}

// addLeases gives each lease its full TTL, counted from the first batch, which moves the lease clock to maxStepUS.
func (im *importer) addLeases(ttls map[int64]int64) {
	for id, ttl := range ttls {
		if im.overflowed {
			return
		}

		ttl = min(max(ttl, op.MinTTL), op.MaxTTL)
		l := &lease{id: id, ttl: ttl, deadlineUS: maxStepUS + ttl*secondUS}
		im.overflowed = !im.app.saveLease(im.st, l)
	}
}
