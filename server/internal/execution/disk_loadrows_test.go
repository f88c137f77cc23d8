package execution

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// sortedRows is a StateStore that can only be scanned.
type sortedRows struct {
	StateStore
	keys, rows [][]byte
	scans      atomic.Int64
}

func (s *sortedRows) Scan(from, to []byte, f func(key, value []byte) error) error {
	s.scans.Add(1)
	i, _ := slices.BinarySearchFunc(s.keys, from, bytes.Compare)
	for ; i < len(s.keys) && bytes.Compare(s.keys[i], to) < 0; i++ {
		if err := f(s.keys[i], s.rows[i]); err != nil {
			return err
		}
	}
	return nil
}

// rowOf encodes a row. An empty value stands for a deletion.
func rowOf(changes map[string]string) []byte {
	var deleted, puts []byte
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		if changes[key] == "" {
			deleted = crypto.AppendString(deleted, key)
		} else {
			puts = crypto.AppendString(crypto.AppendString(puts, key), changes[key])
		}
	}
	return append(crypto.AppendBytes(nil, deleted), puts...)
}

func TestThousandsOfSavesAreLoadedWithFewSeeks(t *testing.T) {
	const saves, sweep = 3000, 16
	const swept = saves * sweep

	// The sweep has not reached these buckets, so every row counts. The last bucket ends the last stripe.
	keys := findKeys("", 100, func(bucket int) bool { return bucket >= swept && bucket%1024 == 1023 })
	byBucket := map[int][]string{}
	for _, key := range keys {
		bucket := merkle.BucketOf([]byte(key))
		byBucket[bucket] = append(byBucket[bucket], key)
	}

	rnd := rand.New(rand.NewPCG(7, 7))
	db := &sortedRows{}
	want := merkle.New(testCluster)
	for save := uint64(sweep); save <= swept; save += sweep {
		bucket := merkle.BucketOf([]byte(keys[rnd.IntN(len(keys))]))
		changes := map[string]string{}
		for range 3 {
			key := byBucket[bucket][rnd.IntN(len(byBucket[bucket]))]
			changes[key] = text(max(rnd.IntN(800)-200, 0))
			want.Delete([]byte(key))
			if changes[key] != "" {
				want.Put([]byte(key), []byte(changes[key]))
			}
		}
		db.keys = append(db.keys, rowKey(nil, save, bucket))
		db.rows = append(db.rows, rowOf(changes))
	}

	s := &saver{e: &Engine{store: merkle.New(testCluster)}, db: db}
	if err := s.loadStore(swept); err != nil {
		t.Fatal(err)
	}
	if got := s.e.store; outline(got) != outline(want) || got.Held() != want.Held() {
		t.Errorf("loaded %s with %+v, want %s with %+v", outline(got), got.Held(), outline(want), want.Held())
	}
	if scans := db.scans.Load(); scans < 3*saves || scans > 33*saves {
		t.Errorf("%d saves took %d scans, want several stripes, but at most 32", saves, scans)
	}
}

func TestTheLoadedStateDoesNotDependOnHowTheWorkIsDivided(t *testing.T) {
	h, _ := quietHost(t, nil)
	rnd := rand.New(rand.NewPCG(8, 8))
	for h.saver.swept < merkle.NumBuckets*7/2 {
		h.scribble(rnd, 100)
		h.save()
	}

	saves, err := listSaves(h.db, h.saver.swept)
	if err != nil || len(saves) < 3 {
		t.Fatalf("got the saves %v and the error %v, want several saves", saves, err)
	}
	table := rowTable{db: h.db, saves: saves, swept: h.saver.swept}

	for _, c := range []struct{ width, workers, maxBytes int }{
		{width: merkle.NumBuckets, workers: 1, maxBytes: maxHeldRowBytes},
		{width: 777, workers: 5, maxBytes: maxHeldRowBytes},
		{width: maxStripe, workers: 2, maxBytes: 8000},
		{width: maxStripe, workers: 3, maxBytes: 0},
	} {
		got := merkle.New(h.cfg.Cluster)
		loader := merkle.NewLoader(got)
		if err := errors.Join(table.load(loader, c.width, c.workers, c.maxBytes), loader.Done()); err != nil {
			t.Fatal(err)
		}
		if outline(got) != outline(h.store) {
			t.Errorf("%+v: loaded %s, want %s", c, outline(got), outline(h.store))
		}
	}
}

func TestALargeStateIsLoadedAtEveryStageOfItsConversion(t *testing.T) {
	longtest.Slow(t)
	h, _ := quietHost(t, nil)
	rnd := rand.New(rand.NewPCG(9, 9))
	for h.saver.swept < merkle.NumBuckets*3/2 {
		for range 8000 {
			h.store.Put(fmt.Append(nil, "key", rnd.IntN(30_000)), []byte(text(rnd.IntN(400))))
			h.store.Delete(fmt.Append(nil, "key", rnd.IntN(100_000)))
		}
		h.scribble(rnd, 300)
		h.save()

		want := outline(h.store)
		if h.lastN == 1 {
			h.useLayout3()
		}
		h.reload()
		if got := outline(h.store); got != want {
			t.Fatalf("after a sweep of %d buckets: loaded %s, want %s", h.saver.swept, got, want)
		}
	}

	if few, err := hasFewRows(h.db); few || err != nil {
		t.Fatalf("the state is too small to be loaded in stripes (%v)", err)
	}
}

func TestRowsThatCrowdIntoOneStripeAreNotAllHeld(t *testing.T) {
	buffer := rowBuffer{loader: merkle.NewLoader(merkle.New(testCluster)), maxBytes: 10_000, rows: make([][]extent, 1)}
	for i := range 100 {
		err := buffer.add(0, rowOf(map[string]string{fmt.Sprint(i): text(1000)}))
		if err != nil || len(buffer.data) > buffer.maxBytes {
			t.Fatalf("row %d: %d bytes are held, with the error %v", i, len(buffer.data), err)
		}
	}
}

// FuzzMergeRows checks that a malformed row is reported even if a later one overrides it.
func FuzzMergeRows(f *testing.F) {
	row := rowOf(map[string]string{"a": "1", "b": "", "c": "3"})
	for end := 0; end <= len(row); end += 2 {
		f.Add(row[:end])
	}

	f.Fuzz(func(t *testing.T, older []byte) {
		alone := merkle.NewLoader(merkle.New(testCluster)).AddRow(0, older)
		_, err := new(rowMerger).merge([][]byte{older, row})
		if (err == nil) != (alone == nil) {
			t.Fatalf("merging gave the error %v, but the row alone gives %v", err, alone)
		}
	})
}
