package merkle

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/pbft-go/pbft/server/internal/kvstate"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A timer is stored as an entry whose value is its time, but in the bucket next to the one that its key hashes to.
// The application can never write that key to that bucket, so timers need no reserved prefix, and no earlier write
// can have forged a timer. Digests, saves, state transfers and backups handle whole buckets, so they include timers
// without any special handling.

func timerBucket(key []byte) int { return BucketOf(key) ^ 1 }

// IsTimer reports whether the entry with the given key in bucket i is a timer.
func IsTimer(i int, key []byte) bool { return i == timerBucket(key) }

// timerBytes is the size of a timer's value.
const timerBytes = 8

// SetTimer sets or replaces a timer. Together with CancelTimer and TimerAt, it implements statemachine.Scheduler.
func (s *Store) SetTimer(key []byte, atUS int64) error {
	if len(key) > statemachine.MaxTimerKey {
		return statemachine.ErrTimerKey
	}

	var value [timerBytes]byte
	binary.BigEndian.PutUint64(value[:], uint64(atUS))
	if !s.PutIn(timerBucket(key), key, value[:]) {
		return statemachine.ErrFull
	}
	return nil
}

// PutIn is like Put, but stores the entry in bucket i. The entry may be an ordinary one or a timer.
func (s *Store) PutIn(i int, key, value []byte) bool {
	if !IsTimer(i, key) {
		return s.put(i, key, value)
	}

	// The key may alias a value in the bucket that is about to change.
	key = slices.Clone(key)
	ok := s.put(i, key, value)
	s.indexTimer(i, key)
	return ok
}

// CancelTimer removes a timer, if it exists.
func (s *Store) CancelTimer(key []byte) {
	if t := s.timers.byKey[string(key)]; t != nil {
		s.remove(timerBucket(key), key)
		s.timers.remove(t)
	}
}

// TimerAt returns the time of a timer, and reports whether it exists.
func (s *Store) TimerAt(key []byte) (atUS int64, ok bool) {
	if t := s.timers.byKey[string(key)]; t != nil {
		return t.atUS, true
	}
	return 0, false
}

// NextTimer returns the time of the earliest timer, and reports whether there is one.
func (s *Store) NextTimer() (atUS int64, ok bool) {
	if len(s.timers.byTime) == 0 {
		return 0, false
	}
	return s.timers.byTime[0].atUS, true
}

// TakeTimers removes up to limit timers that are due at timeUS, and returns them ordered by time and then by key.
func (s *Store) TakeTimers(timeUS int64, limit int) (due []statemachine.Timer) {
	index := &s.timers
	for len(due) < limit && len(index.byTime) > 0 && index.byTime[0].atUS <= timeUS {
		t := statemachine.Timer{Key: []byte(index.byTime[0].key), AtUS: index.byTime[0].atUS}
		s.CancelTimer(t.Key)
		due = append(due, t)
	}
	return due
}

// Timers returns the key and the time of every timer, in the order in which they will fire.
func (s *Store) Timers() iter.Seq2[[]byte, int64] {
	return func(yield func([]byte, int64) bool) {
		for _, t := range slices.SortedFunc(slices.Values(s.timers.byTime), compareTimers) {
			if !yield([]byte(t.key), t.atUS) {
				return
			}
		}
	}
}

// indexTimer brings the index up to date with the entry for key in bucket i, if that entry is or was a timer.
func (s *Store) indexTimer(i int, key []byte) {
	if !IsTimer(i, key) {
		return
	}

	x := &s.timers
	x.remove(x.byKey[string(key)])

	// A damaged save may hold anything. Such a save is rejected later, when its root is checked.
	if value, ok := s.get(i, key); ok && len(value) == timerBytes {
		x.add(&timer{key: string(key), atUS: int64(binary.BigEndian.Uint64(value))})
	}
}

// timerIndex finds timers by key and by time. It always matches the timers in the buckets.
type timerIndex struct {
	byKey  map[string]*timer
	byTime timerHeap
	bytes  int // see TimerIndexBytes
}

// TimerIndexBytes returns the memory that the timers of s need beyond their part of Store.Size. It depends only on the
// timers, and so is the same on every replica.
func TimerIndexBytes(s *Store) int { return s.timers.bytes }

type timer struct {
	key      string
	atUS     int64
	position int // the index in timerIndex.byTime
}

func compareTimers(a, b *timer) int {
	return cmp.Or(cmp.Compare(a.atUS, b.atUS), cmp.Compare(a.key, b.key))
}

func (x *timerIndex) add(t *timer) {
	if x.byKey == nil {
		x.byKey = make(map[string]*timer)
	}
	x.byKey[t.key] = t
	x.bytes += kvstate.IndexOverhead + len(t.key)
	heap.Push(&x.byTime, t)
}

// remove removes t, unless it is nil.
func (x *timerIndex) remove(t *timer) {
	if t != nil {
		delete(x.byKey, t.key)
		x.bytes -= kvstate.IndexOverhead + len(t.key)
		heap.Remove(&x.byTime, t.position)
	}
}

// timerHeap implements heap.Interface. Its order is total, so the first timer does not depend on the heap's history.
type timerHeap []*timer

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return compareTimers(h[i], h[j]) < 0 }

func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].position = i
	h[j].position = j
}

func (h *timerHeap) Push(x any) {
	t := x.(*timer)
	t.position = len(*h)
	*h = append(*h, t)
}

func (h *timerHeap) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return t
}
