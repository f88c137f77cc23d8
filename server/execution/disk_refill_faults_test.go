package execution

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/server/message"
)

// TestAReplicaThatAnswersWronglyIsPassedOver checks that wrong answers are dropped and the next replica is asked.
func TestAReplicaThatAnswersWronglyIsPassedOver(t *testing.T) {
	for name, lie := range map[string]func(l *refillLab, m message.Message) message.Message{
		"no answer": func(*refillLab, message.Message) message.Message { return nil },
		"no body":   func(_ *refillLab, m message.Message) message.Message { return committedOnly(m) },
		"another batch": func(l *refillLab, m message.Message) message.Message {
			if _, ok := m.(*message.Body); ok {
				return &message.Body{Batch: l.others.execs[30].Batch}
			}
			return m
		},
		"another body": func(l *refillLab, m message.Message) message.Message {
			if b, ok := m.(*message.Body); ok {
				forged := *b.Batch
				forged.Body = l.others.execs[30].Batch.Body
				return &message.Body{Batch: &forged}
			}
			return m
		},
		"another digest": func(_ *refillLab, m message.Message) message.Message {
			if c, ok := m.(*message.Committed); ok {
				for i := range c.Entries {
					c.Entries[i].Digest[0] ^= 1
				}
			}
			return m
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newRefillLab(t, nil)
			l.log.flip(7, 8, 9)
			l.lie = func(from int, m message.Message) message.Message {
				if from < 3 {
					return lie(l, m)
				}
				return m
			}
			l.Dump(8, 1)
			l.pass(20)
			if left := l.missing(); len(left) > 0 {
				t.Errorf("batches %v are still missing, want none", left)
			}
		})
	}
}

func committedOnly(m message.Message) message.Message {
	if c, ok := m.(*message.Committed); ok {
		return c
	}
	return nil
}

// TestBatchesThatNoPeerHasAreAbandoned checks that the replica eventually stops asking, until its next restart.
func TestBatchesThatNoPeerHasAreAbandoned(t *testing.T) {
	l := newRefillLab(t, nil)
	l.log.flip(2, 3, 44)
	l.lie = func(_ int, m message.Message) message.Message {
		if c, ok := m.(*message.Committed); ok {
			c.Entries = slices.DeleteFunc(c.Entries, func(x message.NDigest) bool { return x.N <= 10 })
		}
		return m
	}
	l.Dump(3, 1)
	l.pass(2 * 3600)
	want := []Refilled{{Range{45, 45}, 1, true, 2}, {Range{3, 4}, 2, false, 0}}
	if !slices.Equal(l.told, want) {
		t.Errorf("reported %v, want %v", l.told, want)
	}
	asked := l.queries["*message.FetchCommitted"]
	if asked > 100 {
		t.Errorf("the peers were asked %d times, want at most 100", asked)
	}
	l.Dump(3, 1)
	l.pass(60)
	if l.queries["*message.FetchCommitted"] != asked {
		t.Error("the peers were asked again after the batches had been given up")
	}
	l.crash()
	l.lie = nil
	l.Dump(3, 1)
	l.tick = 0
	l.pass(20)
	if len(l.missing()) > 0 {
		t.Errorf("after a restart, batches %v are still missing, want none", l.missing())
	}
}

// TestTheWholeHistoryIsCheckedOnDemand checks that CheckHistory finds damaged batches that nobody has tried to
// read, as is needed when a file of the database has been lost.
func TestTheWholeHistoryIsCheckedOnDemand(t *testing.T) {
	l := newRefillLab(t, nil)
	l.log.flip(20, 21)
	l.CheckHistory()
	l.pass(5)
	if want := []Refilled{{Range{21, 22}, 2, true, 0}}; !slices.Equal(l.told, want) || len(l.missing()) > 0 {
		t.Errorf("reported %v, want %v; the missing batches are %v", l.told, want, l.missing())
	}
}

// TestARefillContinuesAfterARestart checks that batches restored before a restart are not fetched again.
func TestARefillContinuesAfterARestart(t *testing.T) {
	l := newRefillLab(t, nil)
	l.log.lost = numbers(1, 5)
	l.lie = func(_ int, m message.Message) message.Message {
		if b, ok := m.(*message.Body); ok && b.Batch.Header.N <= 20 {
			return nil
		}
		return m
	}
	l.Dump(1, 1)
	l.pass(60)
	l.crash()
	if left := l.missing(); !slices.Equal(left, numbers(1, 20)) {
		t.Fatalf("after a restart, batches %v are missing, want 1 to 20", left)
	}
	l.lie, l.queries, l.tick = nil, map[string]int{}, 0
	l.pass(10)
	if left := l.missing(); len(left) > 0 || l.queries["*message.FetchBody"] != 2 {
		t.Errorf("batches %v are missing after the queries %v, want none missing and two FetchBody queries", left, l.queries)
	}
}

// TestATrimmedBatchIsNotRefilled trims a damaged batch while its body is being fetched.
func TestATrimmedBatchIsNotRefilled(t *testing.T) {
	for name, late := range map[string]func(m message.Message) bool{
		"before it was offered": func(m message.Message) bool { return committedOnly(m) != nil },
		"before its body came":  func(m message.Message) bool { return committedOnly(m) == nil },
	} {
		t.Run(name, func(t *testing.T) {
			l := newRefillLab(t, func(c *Config) { c.HistoryKeep = 70_000 })
			l.log.flip(1, 2, 49)
			l.lie = func(_ int, m message.Message) message.Message {
				if late(m) && l.HistoryFirst() < 10 {
					l.lie = nil
					l.run(20)
				}
				return m
			}
			l.Dump(2, 1)
			l.pass(20)
			if first := l.HistoryFirst(); first < 10 || first > 49 {
				t.Fatalf("the history begins with %d, so the test proves nothing", first)
			}
			l.crash()
			if left := l.missing(); len(left) > 0 {
				t.Errorf("batches %v are still missing, want none", left)
			}
			if s, err := Inspect(l.cfg, l.db); err != nil || len(s.History) != 1 || s.History[0].First != l.HistoryFirst() {
				t.Errorf("Inspect returned %+v and error %v, want one range of history that begins with %d",
					s, err, l.HistoryFirst())
			}
		})
	}
}

// TestOnlyWhatWasAskedForIsKept checks that a peer cannot fill a replica's memory with unsolicited batches.
func TestOnlyWhatWasAskedForIsKept(t *testing.T) {
	l := newRefillLab(t, nil)
	l.log.flip(7, 30)
	l.lie = func(from int, m message.Message) message.Message {
		for _, x := range l.others.execs {
			l.answers = append(l.answers, parcel{from: from, m: &message.Body{Batch: x.Batch}}, parcel{from: from ^ 2, m: m})
		}
		return m
	}
	l.Dump(8, 1)
	for range 30 {
		l.pass(1)
		for _, b := range l.saver.refill.batches {
			if b.N != 8 && b.N != 31 {
				t.Fatalf("batch %d is kept although it was not requested", b.N)
			}
		}
	}
	if left := l.missing(); len(left) > 0 || l.queries["*message.FetchBody"] != 1 {
		t.Errorf("batches %v are missing after the queries %v, want none missing and one FetchBody query", left, l.queries)
	}
}

// TestABatchWithoutAHistoryEntryStaysLost damages the entries themselves. Other replicas can prove a batch's digest and
// body, but not its view, its time or the outcomes of its requests.
func TestABatchWithoutAHistoryEntryStaysLost(t *testing.T) {
	l := newRefillLab(t, nil)
	save, err := l.db.NewSave()
	if err != nil {
		t.Fatal(err)
	}
	for i, damage := range []func(value []byte) []byte{
		func(v []byte) []byte { return v[:30] },
		func(v []byte) []byte { v[20] ^= 1; return v }, // corrupts the digest
		func(v []byte) []byte { return append(v, 1) },  // adds an extra outcome
	} {
		key := keyOf(nil, tableHistory, uint64(20+i))
		value, _, err := l.db.Get(key)
		if err == nil {
			err = save.Put(key, damage(value))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := save.Commit(); err != nil {
		t.Fatal(err)
	}
	l.log.flip(29)
	l.missing()
	l.pass(20)
	if left := l.missing(); !slices.Equal(left, numbers(20, 22)) || l.queries["*message.FetchBody"] != 1 {
		t.Errorf("batches %v are missing after the queries %v, want 20 to 22 missing and one FetchBody query",
			left, l.queries)
	}
}

// TestABusyReplicaRefillsSlowly checks that a replica that is busy with batches does only one step per second.
func TestABusyReplicaRefillsSlowly(t *testing.T) {
	l := newRefillLab(t, nil)
	l.log.lost = numbers(1, 5)
	l.Dump(1, 1)
	l.busy = true
	l.pass(2)
	if len(l.missing()) < 15 {
		t.Errorf("only %d batches are missing after 2 s, want at least 15", len(l.missing()))
	}
	l.pass(10)
	if len(l.missing()) > 0 {
		t.Errorf("batches %v are still missing, want none", l.missing())
	}
}
