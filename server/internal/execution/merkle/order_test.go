package merkle

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// A listing applies random writes to a store and to a map, and compares their ranges.
type listing struct {
	*Store
	t       *testing.T
	rnd     *rand.Rand
	model   map[string]string
	deletes int // the number of writes in ten that delete a key

	backwards bool
}

func (l *listing) key() []byte {
	return fmt.Append(nil, []string{"a", "a\xff", "b", "\xff"}[l.rnd.IntN(4)], l.rnd.IntN(500))
}

func (l *listing) write(count int) {
	for range count {
		if key, value := l.key(), fmt.Sprint(l.rnd.Int()); l.rnd.IntN(10) < l.deletes {
			l.Delete(key)
			delete(l.model, string(key))
		} else {
			l.Put(key, []byte(value))
			l.model[string(key)] = value
		}
	}
}

// compare checks a range, and calls body in each iteration.
func (l *listing) compare(start, end []byte, body func()) {
	want := slices.DeleteFunc(slices.Sorted(maps.Keys(l.model)), func(key string) bool {
		return key < string(start) || end != nil && key >= string(end)
	})
	keys := l.KeysIn(start, end)
	if l.backwards {
		keys = KeysDescending(l.Store, start, end)
		slices.Reverse(want)
	}

	for key := range keys {
		value, _ := l.Get(key)
		if len(want) == 0 || string(key) != want[0] || string(value) != l.model[want[0]] {
			l.t.Fatalf("from %q to %q: got %q = %q, want the first of %q", start, end, key, value, want)
		}
		clear(key)
		body()
		for want = want[1:]; len(want) > 0 && l.model[want[0]] == ""; {
			want = want[1:]
		}
	}
	if len(want) > 0 {
		l.t.Fatalf("from %q to %q: %q were not listed", start, end, want)
	}
}

func TestRangesDoNotDependOnTheIndex(t *testing.T) {
	for _, prefixes := range [][]string{nil, {""}, {"a", "a\xff", "\xff"}} {
		l := &listing{Store: New(crypto.ClusterID{}), t: t, rnd: rand.New(rand.NewPCG(1, 2)), model: map[string]string{}}
		l.write(500)
		SetOrdered(l.Store, prefixes)
		for round := range longtest.Pick(8, 200) {
			l.deletes = []int{1, 5, 10, 10}[round%4]
			l.backwards = round%8 >= 4
			l.write(6000)
			l.ForceMark(l.key(), nil)
			if err := l.SetTimer(l.key(), 1); err != nil {
				t.Fatal(err)
			}
			before := maps.Clone(l.model)
			_ = l.Atomically(func() error {
				l.deletes = 5
				l.compare([]byte("a"), []byte("b"), func() {
					if l.write(10); l.rnd.IntN(400) == 0 {
						l.compare(l.key(), nil, func() { l.write(1) })
					}
				})
				return errors.New("undone")
			})
			l.model = before
			for _, r := range [][2][]byte{{}, {nil, {}}, {l.key(), l.key()}, {[]byte("a"), []byte("b1")}, {{0xff}, nil}} {
				l.compare(r[0], r[1], func() {})
			}
		}
	}
}

func TestAnIndexedRangeLooksAtNoBucket(t *testing.T) {
	s := New(crypto.ClusterID{})
	SetOrdered(s, []string{"queue/"})
	for i := range 20_000 {
		s.Put(fmt.Appendf(nil, "queue/%05d", i), nil)
		s.Delete(fmt.Appendf(nil, "queue/%05d", i-1000))
	}
	s.buckets = nil
	got := fmt.Sprintf("%s", slices.Collect(s.KeysIn([]byte("queue/"), []byte("queue0"))))
	if !strings.HasPrefix(got, "[queue/19000 ") || s.order.runs.Len() > 10 {
		t.Fatalf("got %.30s from %d runs, want the last 1000 keys, and no runs for the others", got, s.order.runs.Len())
	}
}

func TestARunIsNotSortedAgainForEachScan(t *testing.T) {
	s := New(crypto.ClusterID{})
	SetOrdered(s, []string{""})
	for _, key := range []string{"b", "a", "c"} {
		s.Put([]byte(key), nil)
	}
	list := func() string { return fmt.Sprintf("%s", slices.Collect(s.KeysIn(nil, nil))) }
	list()

	// Sorting again would repair this damage.
	_, r := s.order.find(nil)
	slices.Reverse(r.order[:2])
	s.Put([]byte("d"), nil)
	if got := list(); got != "[b a c d]" {
		t.Errorf("got %s, want only the new key to be placed", got)
	}
}
