package execution

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// refillLab simulates a replica with 50 old batches on disk, whose bodies lie in five segments of the log, and
// three peers that have the same batches.
type refillLab struct {
	*host
	log     *bodyLog
	others  *reference
	tick    uint64
	busy    bool
	lie     func(from int, m message.Message) message.Message // alters the peers' answers, unless it is nil
	answers []parcel
	queries map[string]int // the number of queries sent, by message type
	told    []Refilled
}

func newRefillLab(t *testing.T, edit func(*Config)) *refillLab {
	l := &refillLab{log: &bodyLog{}, queries: map[string]int{}}
	l.host, _ = quietHost(t, func(c *Config) {
		c.N, c.Bodies, c.HistoryBytes = 4, l.log, 1
		c.Refilled = func(r Refilled) { l.told = append(l.told, r) }
		if edit != nil {
			edit(c)
		}
	})
	l.others = newReference(t, l.cfg, kv.New())
	l.run(50)
	l.crash()
	return l
}

// run executes the given number of batches, and saves each one.
func (l *refillLab) run(batches int) {
	for range batches {
		n := l.LastExecuted() + 1
		x := l.batch(true,
			group(l.t, "a", 1, op{n, fmt.Sprint("put k ", n, text(500))}), group(l.t, "a", 2, op{n, "rejected"}))
		l.log.add(x)
		l.others.execute(x)
		l.execute(x)
		l.settle()
	}
}

// post answers a query on behalf of the other replicas.
func (l *refillLab) post(to message.ReplicaID, m message.Message) {
	l.queries[fmt.Sprintf("%T", m)]++
	answer := func(m message.Message) {
		if l.lie != nil {
			m = l.lie(int(to), m)
		}
		if m != nil {
			l.answers = append(l.answers, parcel{from: int(to), m: m})
		}
	}
	switch m := m.(type) {
	case *message.FetchCommitted:
		if list := l.others.Committed(0, m.From, m.To, message.MaxCommitted); len(list) > 0 {
			answer(&message.Committed{Entries: list})
		}
	case *message.FetchBody:
		for _, d := range m.Digests {
			answer(&message.Body{Batch: l.others.Body(d)})
		}
	}
}

// pass runs the replica for the given number of simulated seconds.
func (l *refillLab) pass(seconds int) {
	for range 10 * seconds {
		l.tick += 10
		if l.busy {
			l.saver.executed = busyBytes + 1
		}
		l.Tick(l.tick, nil)
		l.Refill(l.post)
		for len(l.answers) > 0 {
			p := takeFirst(&l.answers)
			l.ReceiveBatches(message.ReplicaID(p.from), p.m, l.post)
		}
		l.commit()
	}
}

// missing returns the numbers of the batches that cannot be read.
func (l *refillLab) missing() (list []uint64) {
	l.t.Helper()
	got := l.Log(1, 1000)
	for i, want := range l.others.Log(l.HistoryFirst(), 1000) {
		if len(got) == 0 || got[0].Header.N != want.Header.N {
			list = append(list, want.Header.N)
			continue
		}
		x := takeFirst(&got)
		x.batch, x.place, want.batch = nil, logPlace{}, nil
		if !reflect.DeepEqual(x, want) {
			l.t.Fatalf("entry %d: %+v, want %+v", i, x, want)
		}
	}
	return list
}

func numbers(first, last uint64) (list []uint64) {
	for n := first; n <= last; n++ {
		list = append(list, n)
	}
	return list
}

func (l *bodyLog) flip(places ...int) {
	for _, i := range places {
		l.bodies[i] = bytes.Clone(l.bodies[i])
		l.bodies[i][40] ^= 1
	}
}

// TestDamagedBatchesComeBackFromOtherReplicas checks that reading one damaged batch causes all of them to be restored.
func TestDamagedBatchesComeBackFromOtherReplicas(t *testing.T) {
	for name, tt := range map[string]struct {
		harm func(l *refillLab)
		lost []uint64
	}{
		"a flipped bit":    {harm: func(l *refillLab) { l.log.flip(7) }, lost: []uint64{8}},
		"several segments": {harm: func(l *refillLab) { l.log.flip(3, 4, 18, 40) }, lost: []uint64{4, 5, 19, 41}},
		"a missing file":   {harm: func(l *refillLab) { l.log.lost = []uint64{3} }, lost: numbers(21, 30)},
		"the whole log":    {harm: func(l *refillLab) { l.log.lost = numbers(1, 5) }, lost: numbers(1, 50)},
	} {
		t.Run(name, func(t *testing.T) {
			l := newRefillLab(t, nil)
			tt.harm(l)
			l.pass(5)
			if len(l.queries) > 0 {
				t.Errorf("the peers were asked although no damage was found: %v", l.queries)
			}
			if p := l.Dump(tt.lost[0], 1); p.Begin == tt.lost[0] {
				t.Fatalf("batch %d could still be read", p.Begin)
			}
			l.pass(5)
			l.crash()
			if left := l.missing(); len(left) > 0 {
				t.Errorf("batches %v are still missing after the reports %v", left, l.told)
			}
			found := 0
			for _, r := range l.told {
				found += r.Batches
			}
			if found != len(tt.lost) || !l.told[0].Found || l.told[0].Last != tt.lost[len(tt.lost)-1] {
				t.Errorf("%d batches were lost, but the report is %v", len(tt.lost), l.told)
			}
			if s, err := Inspect(l.cfg, l.db); err != nil || !slices.Equal(s.History, []Range{{1, 50}}) {
				t.Errorf("Inspect returned %+v and error %v, want batches 1 to 50", s, err)
			}
		})
	}
}
