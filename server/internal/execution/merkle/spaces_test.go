package merkle

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/statemachine"
)

func TestOneClientCannotFillTheBucketOfAnother(t *testing.T) {
	for prefix, spaces := range map[string]statemachine.Spaces{
		"north/": nil, "account/north/": {{Prefix: "account/north/"}, {Prefix: "account/south/"}},
	} {
		s, victim := New(crypto.ClusterID{1}), []byte("account/south/anna")
		s.SetSpaces(spaces, 1)
		key, target, next := []byte(prefix+"12345678"), BucketOf(victim), uint64(0)
		colliding := func() []byte {
			for {
				next++
				if binary.BigEndian.PutUint64(key[len(prefix):], next); BucketOf(key) == target {
					return key
				}
			}
		}
		for value := make([]byte, 4<<20); len(value) > 0; {
			if !s.Put(colliding(), value) {
				value = value[:len(value)/2]
			}
		}
		size := 512 << 10
		if spaces != nil {
			size = 2 << 20
		}
		if !s.Put(victim, make([]byte, size)) {
			t.Errorf("keys under %q have blocked %q, with %d MiB in use", prefix, victim, s.Size()>>20)
		}
		if s.Put(victim, make([]byte, 2*size)) {
			t.Error("an entry has exceeded its ration")
		}
		if SetRationing(s, false); !s.Put(colliding(), make([]byte, 1<<20)) {
			t.Error("the older rules refuse an entry that fits into its bucket")
		}
	}
}

func TestAllOtherSpacesTogetherLeaveARation(t *testing.T) {
	s, spaces := New(crypto.ClusterID{1}), make(statemachine.Spaces, 256)
	for i := range spaces {
		spaces[i].Prefix = fmt.Sprintf("%03d/", i)
	}
	s.SetSpaces(spaces, 1)
	value := make([]byte, 4<<20)
	for i, space := range spaces {
		key := []byte(space.Prefix)
		if !s.put(0, key, value[:ration-EntryOverhead-len(key)]) {
			t.Fatalf("%d spaces have blocked the next one", i)
		}
		for size, n := len(value), 0; size > 0; n++ {
			if !s.put(0, fmt.Append(key, n), value[:size]) {
				size /= 2
			}
		}
	}
}

func TestTheSizeOfASpaceFollowsWritesAndUndoing(t *testing.T) {
	s, rnd := New(crypto.ClusterID{}), rand.New(rand.NewPCG(1, 2))
	s.SetSpaces(statemachine.Spaces{{Prefix: ""}}, 1)
	for i := range 2000 {
		key := fmt.Append(nil, rnd.IntN(20))
		s.ForceMark(key, make([]byte, i%7))
		_ = s.Atomically(func() error {
			s.Put(key, make([]byte, rnd.IntN(2*MaxInline)))
			s.Delete(fmt.Append(nil, rnd.IntN(40)))
			return []error{s.SetTimer(key, 1), errors.ErrUnsupported}[i%2]
		})
		if i > 100 && s.SpaceBytes(0) != s.Size() {
			t.Fatalf("after step %d, the only space has %d bytes, want %d", i, s.SpaceBytes(0), s.Size())
		}
		if i > 100 && s.indexBytesOf(0) != TimerIndexBytes(s) {
			t.Fatalf("after step %d, it has %d bytes of the index, want %d", i, s.indexBytesOf(0), TimerIndexBytes(s))
		}
	}
}
