package etcd

import (
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

func TestARollbackRaisesTheRevisionAndCompacts(t *testing.T) {
	const floor = 1 << 40
	for name, test := range map[string]struct{ from, then, want int64 }{
		"to the floor":                    {from: 10, then: floor - 5, want: floor},
		"by a billion":                    {from: 2 * floor, then: floor, want: 2*floor + leastRise},
		"and by what the floor has risen": {from: 2 * floor, then: floor - 5, want: 2*floor + leastRise + 5},
		"as far as there is room":         {from: op.MaxRaisedRevision - leastRise, want: op.MaxRaisedRevision},
		"not at all without room":         {from: op.MaxRaisedRevision - 5, want: op.MaxRaisedRevision - 5},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t).upgrade()
			l.do(request(put("a", []byte("old"), 0)))
			l.do(&op.Op{Kind: op.KindRaise, Revision: test.from - 3})
			l.do(request(put("a", []byte("kept"), 0)))

			if from, to := RollBack(l.store, floor, test.then); from != test.from || to != test.want {
				t.Fatalf("the revision went from %d to %d, want from %d to %d", from, to, test.from, test.want)
			}
			l.restart()
			if got := l.read(events(min(test.from, test.want-1))); got.Error != op.ErrCompacted {
				t.Errorf("a watch from an earlier revision gets %+v, want it to be compacted", got)
			}
			if got := l.do(request(put("b", nil, 0))); got.Revision != test.want+1 || l.count("a") != 1 {
				t.Errorf("the next write has revision %d, and %d old keys are left", got.Revision, l.count("a"))
			}
		})
	}
}

// A fullBuckets refuses the records of the next revisions, as if a writer had filled their buckets.
type fullBuckets struct {
	statemachine.State
	full int
}

func (s *fullBuckets) Put(key, value []byte) bool {
	if key[0] == recordPrefix && s.full > 0 {
		s.full--
		return false
	}
	return s.State.Put(key, value)
}

func TestTheSweepCrossesTheGapOfARollback(t *testing.T) {
	for _, full := range []int{0, 3} {
		l := newLab(t).upgrade()
		l.do(request(put("a", []byte("old"), 0)))
		_, to := RollBack(&fullBuckets{State: l.store, full: full}, 1<<40, 1<<40)
		l.restart()

		l.do(request(put("a", []byte("new"), 0)))
		for range 4 {
			l.apply(keepUS)
			l.idle(keepUS)
		}
		if swept := l.app.meta.swept.Revision; swept != to {
			t.Errorf("with %d full buckets, the sweep has reached revision %d, want %d", full, swept, to)
		}
	}
}

func TestARollbackRaisesAnEmptyStoreButNoForeignOne(t *testing.T) {
	l := newLab(t)
	if _, to := RollBack(l.store, 1<<40, 1<<40); to != 1<<40 || RevisionOf(l.store) != to {
		t.Errorf("an empty store has risen to %d, and has revision %d", to, RevisionOf(l.store))
	}

	l = newLab(t)
	l.store.Put([]byte("other"), nil)
	size := l.store.Size()
	if _, to := RollBack(l.store, 1<<40, 0); to != 0 || l.store.Size() != size {
		t.Errorf("another application's entries have been changed, to revision %d", to)
	}
}
