package app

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
	a := &App{meta: initialMeta}
	at := op.Position{}
	latest := make(map[string]op.Position)
	a.meta.compacted = compacted
	a.meta.swept.Revision = max(compacted, 1)
	a.meta.revision = max(compacted, 1)

	fits := true
	err := each(func(p op.Pair) error {
		if p.Mod != at.Revision {
			at = op.Position{Revision: p.Mod}
		}
		a.meta.revision = max(a.meta.revision, p.Mod)
		if p.Mod < 1 || a.meta.revision > op.MaxRaisedRevision || at.Index == math.MaxUint16 {
			return fmt.Errorf("revision %d is not between 1 and 2^46, or holds more than 65535 keys; write them again", p.Mod)
		}

		if old, ok := latest[string(p.Key)]; ok && p.Mod < compacted {
			st.Delete(a.key.at(old))
		}

		r := record{kind: putRecord, Pair: p}
		if p.Version == 0 {
			r.kind = deleteRecord
		}
		if len(p.Key) > 0 && (r.kind == putRecord || p.Mod >= compacted) {
			fits = fits && st.Put(a.key.at(at), r.append(nil))
			latest[string(p.Key)] = at
			at.Index++
		}
		return nil
	})

	done := Imported{Revision: a.meta.revision, Spanning: make(map[int64]bool)}
	roots := make(map[int64]string)
	for key, at := range latest {
		r, _ := a.record(st, at)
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

	for id, ttl := range ttls {
		ttl = min(max(ttl, op.MinTTL), op.MaxTTL)
		fits = fits && a.saveLease(st, &lease{id: id, ttl: ttl, deadlineUS: maxStepUS + ttl*secondUS})
	}

	// The history counts towards no space's share.
	a.meta.aged = a.meta.revision
	a.meta.aging = a.meta.revision
	a.saveMeta(st)
	if s := a.snapshot(st); err == nil && (!fits || s.crowded()) {
		err = fmt.Errorf("the data exceeds 3/4 of max_state_bytes, which is %d; set it to twice the file's size", s.limit)
	}
	done.Leases = len(ttls)
	return done, err
}
