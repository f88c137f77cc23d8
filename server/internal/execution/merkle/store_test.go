package merkle

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var testCluster = crypto.ClusterID{1}

// sameBucket holds keys that all fall into the same bucket.
var sameBucket = func() (keys [][]byte) {
	want := BucketOf([]byte("0"))
	var k []byte // reused, because the search tries millions of candidates
	for i := int64(0); len(keys) < 60; i++ {
		k = strconv.AppendInt(k[:0], i, 10)
		if BucketOf(k) == want {
			keys = append(keys, bytes.Clone(k))
		}
	}
	return keys
}()

// text returns a value of the given size.
func text(size int) string { return strings.Repeat("v", size) }

// fill returns a new store with the given content, which it inserts in random order.
func fill(rnd *rand.Rand, content map[string]string) *Store {
	s := New(testCluster)
	keys := slices.Sorted(maps.Keys(content))
	rnd.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	for _, k := range keys {
		s.Put([]byte(k), []byte(content[k]))
	}
	return s
}

// rootOf takes a checkpoint and returns the root of the current state.
func rootOf(s *Store) crypto.Digest {
	s.Checkpoint().Release()
	return s.Root()
}

// Root hashes the whole snapshot from scratch, and panics if a bucket's stored digest is wrong.
func (s *Snapshot) Root() crypto.Digest {
	level := make([]crypto.Digest, NumBuckets)
	var scratch Bucket
	for i := range level {
		b := s.Bucket(i, &scratch)
		level[i] = s.store.tree.bucket(i, &chunk{data: b.Entries})
		if got := s.Leaf(i); got != level[i] {
			panic(fmt.Sprintf("bucket %d has the digest %s, and hashes to %s", i, got, level[i]))
		}
	}
	return RootOf(testCluster, level)
}

// TestTheRootReflectsTheCurrentState checks that Root is up to date without a checkpoint, which the tests of
// applications rely on.
func TestTheRootReflectsTheCurrentState(t *testing.T) {
	rnd := rand.New(rand.NewPCG(3, 3))
	s, content := New(testCluster), map[string]string{}
	seen := map[crypto.Digest]bool{s.Root(): true}
	var held *Snapshot
	var then crypto.Digest
	for step := range longtest.Pick(32, 60) {
		k, v := fmt.Sprint("k", step%20), strings.Repeat("v", step*50) // The later values are long values.
		s.Put([]byte(k), []byte(v))
		content[k] = v
		if step%7 == 3 {
			delete(content, k)
			s.Delete([]byte(k))
		}
		got := s.Root()
		if want := fill(rnd, content).Root(); got != want {
			t.Fatalf("step %d: the root is %s, but an equal state has %s", step, got.Hex(), want.Hex())
		}
		if seen[got] && step%7 != 3 {
			t.Fatalf("step %d: an earlier state has the same root", step)
		}
		seen[got] = true
		if step%20 == 10 {
			if held != nil && held.Root() != then {
				t.Fatalf("step %d: a snapshot has changed", step)
			}
			held, then = s.Checkpoint(), got
		}
	}
}

func TestStoreIsAMap(t *testing.T) {
	for seed := range longtest.Pick[uint64](2, 10) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		s, m := New(testCluster), map[string]string{}
		if seed%2 == 1 {
			s.limit = 10_000 // The store is sometimes full.
		}
		size := 0 // the wire size of the content of m
		key := func() []byte {
			if rnd.IntN(2) == 0 {
				return sameBucket[rnd.IntN(len(sameBucket))]
			}
			return []byte(fmt.Sprint("k", rnd.IntN(300)))
		}
		for step := range 3000 {
			k := key()
			switch rnd.IntN(4) {
			case 0:
				s.Delete(k)
				if old, ok := m[string(k)]; ok {
					size -= 8 + len(k) + len(old)
				}
				delete(m, string(k))
			case 1:
				if got, ok := s.Get(k); ok != (func() bool { _, ok := m[string(k)]; return ok })() || string(got) != m[string(k)] {
					t.Fatalf("seed %d, step %d: %q holds %q, want %q", seed, step, k, got, m[string(k)])
				}
			default:
				v := text(rnd.IntN(2*MaxInline) * rnd.IntN(2))
				old, ok := m[string(k)]
				grow := len(v) - len(old)
				if !ok {
					grow += 8 + len(k)
				}
				fits := grow <= 0 || size+grow <= s.limit
				if s.Put(k, []byte(v)) != fits {
					t.Fatalf("seed %d, step %d: Put of %d bytes under %q returned %t, want the opposite", seed, step, len(v), k, !fits)
				}
				if fits {
					m[string(k)], size = v, size+grow
				}
			}
			if rnd.IntN(500) == 0 {
				if got, want := rootOf(s), s.Checkpoint().Root(); got != want {
					t.Fatalf("seed %d, step %d: the root is %s, but hashing from scratch gives %s", seed, step, got, want)
				}
			}
		}
		if got, want := rootOf(s), rootOf(fill(rnd, m)); got != want {
			t.Fatalf("seed %d: the root is %s, but filling the store in another order gives %s", seed, got, want)
		}
		for k := range m {
			s.Delete([]byte(k))
		}
		if got := rootOf(s); !got.IsZero() || s.size != 0 {
			t.Fatalf("seed %d: the empty store has root %s and %d bytes", seed, got, s.size)
		}
	}
}

func TestRootDependsOnEveryKeyAndValue(t *testing.T) {
	seen := map[crypto.Digest]string{}
	for _, content := range []map[string]string{
		{}, {"": ""}, {"a": ""}, {"": "a"}, {"a": "b"}, {"ab": ""}, {"a": "", "b": ""},
		{"a": "b", "b": ""}, {"a": "", "b": "b"},
	} {
		root := rootOf(fill(rand.New(rand.NewPCG(1, 1)), content))
		if other, ok := seen[root]; ok {
			t.Errorf("%v and %s have the same root", content, other)
		}
		seen[root] = fmt.Sprint(content)
	}
}

func TestChunksChangeNoDigest(t *testing.T) {
	// Build one bucket of several chunks, and check its digest both after insertions and after deletions. The entry of
	// a long value holds the value's digest.
	content := map[string]string{}
	for i, k := range sameBucket {
		content[string(k)] = text(MaxInline + i%2)
	}
	rnd := rand.New(rand.NewPCG(3, 3))
	s := fill(rnd, content)
	at := BucketOf(sameBucket[0])
	if b := &s.buckets[at]; b.more == nil || len(b.more.parts) < 4 {
		t.Fatalf("the bucket is %+v, but the test needs at least 4 parts", b)
	}
	input := crypto.AppendU16(nil, uint16(at))
	for _, k := range slices.Sorted(maps.Keys(content)) {
		v := content[k]
		input = crypto.AppendString(input, k)
		if len(v) <= MaxInline {
			input = crypto.AppendString(input, v)
			continue
		}
		d := testCluster.ValueDigest([]byte(v))
		input = append(crypto.AppendU32(input, uint32(len(v))), d[:]...)
	}
	rootOf(s)
	if got, want := s.tree.levels[0][at], testCluster.Hash(crypto.TagBucket, input); got != want {
		t.Fatalf("the bucket's digest is %s, but its sorted entries hash to %s", got, want)
	}
	for _, k := range sameBucket[8:] {
		s.Delete(k)
		delete(content, string(k))
	}
	if got, want := rootOf(s), rootOf(fill(rnd, content)); got != want {
		t.Fatalf("root %s, want %s", got, want)
	}
}

// moment is a snapshot together with the root that the store had when it was taken.
type moment struct {
	snapshot *Snapshot
	root     crypto.Digest
}

// check verifies the snapshot's root and then releases the snapshot.
func (m *moment) check(t *testing.T) {
	t.Helper()
	if got := m.snapshot.Root(); got != m.root {
		t.Fatalf("the snapshot's root is %s, want %s", got, m.root)
	}
	m.snapshot.Release()
}

func TestSnapshotsAreUnaffectedByLaterWrites(t *testing.T) {
	longtest.Slow(t)
	rnd := rand.New(rand.NewPCG(4, 4))
	s := New(testCluster)
	var moments []moment
	model := contents{}
	for round := range longtest.Pick(52, 200) { // The oldest snapshot is held until round 50.
		for range 40 {
			k := sameBucket[rnd.IntN(len(sameBucket))]
			v := bytes.Repeat([]byte{byte(rnd.IntN(256))}, MaxInline+rnd.IntN(2)*rnd.IntN(2*slotStep))
			if rnd.IntN(50) == 0 {
				v = append(v, make([]byte, slotStep*slotClasses)...) // too long to share a slab
			}
			switch rnd.IntN(3) {
			case 0:
				s.Delete(k)
				delete(model, string(k))
			default:
				s.Put(k, v)
				model[string(k)] = string(v)
			}
			if rnd.IntN(20) == 0 {
				s.Digest(1)
			}
		}
		moments = append(moments, moment{snapshot: s.Checkpoint()})
		moments[len(moments)-1].root = s.Root()
		// Release snapshots in random order, but the oldest one only rarely. Their memory is then reused.
		for len(moments) > 4 {
			gone := max(rnd.IntN(len(moments)), min(round%50, 1))
			moments[gone].check(t)
			moments = slices.Delete(moments, gone, gone+1)
		}
		model.check(t, s)
	}
	for _, m := range moments {
		m.check(t)
	}
	for _, k := range sameBucket {
		s.Delete(k)
	}
	if held := s.Held(); held != (Held{}) {
		t.Fatalf("unused data is still kept: %+v", held)
	}
	slabs := 0
	for i := range s.values.slabs {
		if s.values.slabs[i].data != nil {
			slabs++
		}
	}
	if slabs > slotClasses {
		t.Fatalf("%d slabs are kept although no value uses them", slabs)
	}
}

// contents is the expected content of a store.
type contents map[string]string

func (m contents) check(t *testing.T, s *Store) {
	t.Helper()
	for _, k := range sameBucket {
		got, ok := s.Get(k)
		if want, there := m[string(k)]; ok != there || string(got) != want {
			t.Fatalf("%q holds %.10q… (%d bytes, %v), want %.10q… (%d bytes, %v)", k, got, len(got), ok, want, len(want), there)
		}
	}
}

func TestPutTakesWhatGetGave(t *testing.T) {
	s := New(testCluster)
	for i, k := range sameBucket {
		s.Put(k, []byte(fmt.Sprint("value ", i)))
	}
	for i := 1; i < len(sameBucket); i++ {
		v, _ := s.Get(sameBucket[i-1])
		want := string(v)
		s.Put(sameBucket[i], v)
		if got, _ := s.Get(sameBucket[i]); string(got) != want {
			t.Fatalf("the copied value is %q, want %q", got, want)
		}
	}
	v, _ := s.Get(sameBucket[5])
	v = append(v, "more"...)
	if len(v) == 0 {
		t.Fatal("the value is empty")
	}
	snapshot := s.Checkpoint()
	if got, want := s.Root(), snapshot.Root(); got != want { // The append must not have written into the store.
		t.Fatalf("root %s, want %s", got, want)
	}
}

func TestBucketsAreBalanced(t *testing.T) {
	const perBucket = 8
	for _, format := range []string{"key%d", "%08d", "user/%d/name", "%x"} {
		count := make([]int, NumBuckets)
		for i := range NumBuckets * perBucket {
			count[BucketOf(fmt.Appendf(nil, format, i))]++
		}
		if most := slices.Max(count); most > 5*perBucket {
			t.Errorf("keys like %s: the fullest bucket holds %d keys, but the mean is %d", format, most, perBucket)
		}
	}
}
