package execution

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// useLayout3 rewrites the saved state, which must be the current one, with buckets in place of rows, and loads it.
func (h *host) useLayout3() {
	h.t.Helper()
	entries := map[string][]byte{}
	snapshot := h.checkpointAt(h.lastN).snapshot
	for i := range merkle.NumBuckets {
		bucket := snapshot.Bucket(i, new(merkle.Bucket))
		if len(bucket.Entries) == 0 {
			continue
		}

		entries[string(bucketKey(tableBuckets, i))] = bytes.Clone(bucket.Entries)
		for piece := crypto.NewReader(snapshot.Piece(i)); piece.Len() > 0; {
			piece.Bytes() // This is the key.
			if value := piece.Bytes(); len(value) > merkle.MaxInline {
				digest := h.cfg.Cluster.ValueDigest(value)
				entries[string(append(bucketKey(tableValues, i), digest[:]...))] = bytes.Clone(value)
			}
		}
	}

	// The position lacks the number of swept buckets, which is the last field before the digest.
	position := h.savedPosition()
	position = append(crypto.AppendU16(nil, layoutBuckets), position[2:len(position)-8-len(crypto.Digest{})]...)
	digest := h.cfg.Cluster.ValueDigest(position)
	entries[string(tablePosition)] = append(position, digest[:]...)

	save, err := h.db.NewSave()
	if err != nil {
		h.t.Fatal(err)
	}
	err = save.DeleteRange([]byte{tableRows}, []byte{tableRows + 1})
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		err = errors.Join(err, save.Put([]byte(key), entries[key]))
	}
	if err := errors.Join(err, save.Commit()); err != nil {
		h.t.Fatal(err)
	}
	h.reload()
}

func (h *host) savedPosition() []byte {
	h.t.Helper()
	b, _, err := h.db.Get([]byte{tablePosition})
	if err != nil {
		h.t.Fatal(err)
	}
	return b
}

func TestEveryVersionOfTheRulesSavesRows(t *testing.T) {
	for version := range uint64(4) {
		h, _ := quietHost(t, func(c *Config) { c.RulesVersion = version })
		h.scribble(rand.New(rand.NewPCG(1, 1)), 50)
		h.save()

		layout := h.savedPosition()[1]
		if old := h.tableBytes(tableBuckets, tableValues); layout != layoutVersion || old > 0 {
			t.Errorf("rules %d: got layout %d with %d bytes in the old tables, want only rows", version, layout, old)
		}
		h.reload()
	}
}

// A save that only trims or refills the history writes the position again, but converts no bucket.
func TestAnOldLayoutSurvivesASaveWithoutAState(t *testing.T) {
	h := damagedHost(t)
	h.useLayout3()

	db := h.altered(func(s Save) error { return h.saver.disk.put(s, &h.cfg) })
	defer closed(t, db)
	if _, loaded, err := Open(h.cfg, newKV(), db); err != nil || *loaded.State != *h.loaded.State {
		t.Errorf("got %+v and the error %v, want the same state", loaded, err)
	}
}
