package merkle

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/server/statemachine"
)

// crowded returns a store whose bucket 0 is rationed, and holds that many small keys of the space north/.
func crowded(keys int) *Store {
	s := New(testCluster)
	s.SetSpaces(statemachine.Spaces{{Prefix: "north/"}}, 1)

	for i := range keys {
		s.set(0, fmt.Appendf(nil, "north/%06d", i), nil)
	}
	s.set(0, []byte("ballast"), make([]byte, rationedFrom-s.Size()))
	return s
}

// A program pays the same for every write, so the work must not grow with the number of keys that share a ration. The
// test damages a distant part of the bucket, so that a write that scanned those keys would panic.
func TestWritesToACrowdedBucketDoNotScanItAgain(t *testing.T) {
	s := crowded(5000)
	s.put(0, []byte("north/x"), nil)

	part := &s.buckets[0].parts()[3]
	first, _ := entrySize(part.data)
	part.data[first] = 0x7f

	if !s.put(0, []byte("north/y"), nil) {
		t.Error("a small entry was refused")
	}
	if s.put(0, []byte("north/z"), make([]byte, 3<<20-50_000)) {
		t.Error("an entry has exceeded the ration that it shares with the other keys")
	}
}

// A replica that has just restarted has an empty cache, and must refuse the same writes as the others.
func TestTheSizeOfAShareDependsOnlyOnTheContent(t *testing.T) {
	layouts := []statemachine.Spaces{
		nil, {{Prefix: ""}}, {{Prefix: "a"}}, {{Prefix: "a/"}, {Prefix: "c"}}, {{Prefix: "a/b/"}, {Prefix: "a/c"}},
	}
	stems := []string{"a", "a/", "a/b/", "a/c", "b/", "c"}
	system := []byte("a/b/mark")
	bucket := systemBucket(system)

	s := New(testCluster)
	rnd := rand.New(rand.NewPCG(1, 2))
	anyKey := func() []byte { return fmt.Append(nil, stems[rnd.IntN(len(stems))], rnd.IntN(8)) }

	for step := range 5000 {
		if step%50 == 0 {
			s.SetSpaces(layouts[rnd.IntN(len(layouts))], uint64(step))
		}
		if step%499 == 0 { // A state transfer replaces the bucket.
			s.empty(bucket)
			s.fillBucket(bucket, nil, nil)
		}

		s.ForceMark(system, make([]byte, step%7))
		_ = s.Atomically(func() error {
			s.put(bucket+4*rnd.IntN(2), anyKey(), make([]byte, rnd.IntN(4*MaxInline)))
			s.remove(bucket, anyKey())
			return []error{nil, nil, errors.ErrUnsupported}[step%3]
		})

		// Asking about only some shares gives the others a chance to go stale.
		prefix := []byte([]string{"a/", "b/"}[rnd.IntN(2)])
		if spaces, _ := s.Spaces(); len(spaces) > 0 && step%2 == 0 {
			prefix = []byte(spaces[rnd.IntN(len(spaces))].Prefix)
		}

		want := 0
		s.buckets[bucket].eachFrom(nil, func(key []byte, size int) bool {
			if bytes.HasPrefix(key, prefix) && !bytes.Equal(key, system) {
				want += size
			}
			return true
		})
		if got := s.shareBytes(bucket, prefix); got != want {
			t.Fatalf("after step %d, the keys under %q hold %d bytes, want %d", step, prefix, got, want)
		}
	}
}

func BenchmarkPutInACrowdedBucket(b *testing.B) {
	s := crowded(190_000)
	key := []byte("north/x")

	for b.Loop() {
		if !s.put(0, key, nil) {
			b.Fatal("the entry was refused")
		}
		s.remove(0, key)
	}
}
