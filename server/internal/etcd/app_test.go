package etcd

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// fill puts n keys with the given prefix.
func (l *lab) fill(name string, n int, lease int64) {
	for i := 0; i < n; {
		q := txn()
		for ; i < n && len(q.Success) < op.MaxTxnOps; i++ {
			q.Success = append(q.Success, put(fmt.Sprintf("%s%07d", name, i), nil, lease))
		}
		l.do(request(q))
	}
}

func TestALeaseExpiresInAnIdleClusterNeitherEarlyNorLate(t *testing.T) {
	l := newLab(t)
	l.do(grant(7, 10))
	l.do(request(txn(put("b", nil, 7), put("a", nil, 7))))
	l.idle(10*secondUS - 10)
	if l.count("") != 2 {
		t.Fatal("the lease expired early")
	}
	l.idle(10)
	r := l.read(events(3))
	if len(r.Events) != 2 || r.Revision != 3 || string(r.Events[0].Pair.Key) != "a" || !r.Events[1].Deleted() {
		t.Fatalf("want a and b deleted in revision 3, got %+v", r)
	}
	if batches := l.idle(60 * secondUS); batches != 0 {
		t.Errorf("a cluster without leases ordered %d batches while it was idle", batches)
	}
}

func TestAnOutageCostsALeaseOneSecond(t *testing.T) {
	l := newLab(t)
	l.do(grant(7, 5))
	l.restart()
	if r := l.apply(3600*secondUS, &op.Op{Kind: op.KindTimeToLive, Lease: 7})[0]; r.TTL != 4 {
		t.Errorf("after an hour without batches, the lease has %d s left, want 4", r.TTL)
	}
}

// withoutTimers is the state of a cluster whose rules have no timers.
type withoutTimers struct {
	statemachine.State
	statemachine.Sizer
}

func TestALeaseThatCouldNeverExpireIsRefused(t *testing.T) {
	l := newLab(t)
	b := statemachine.Batch{N: 1, TimeUS: 1, Ops: []statemachine.Op{{Data: grant(1, 5).Encode()}}}
	l.app.Apply(&b, withoutTimers{l.store, l.store}, &l.results)
	if r := l.decode(l.results.Get(0)); r.Error != op.ErrNoTimers {
		t.Errorf("the grant ended with %q, want ErrNoTimers", r.Error)
	}
}

func TestARunningWatchOutlivesACompactionByTenSeconds(t *testing.T) {
	l := newLab(t)
	l.do(request(put("k", []byte("1"), 0)))
	l.do(request(put("k", []byte("2"), 0)))
	l.do(compact(l.do(request(del(key("k")))).Revision))
	l.idle(9 * secondUS)
	if r := l.read(events(2)); len(r.Events) != 3 || r.Compacted != 4 {
		t.Fatalf("want all three events and the compacted revision 4, got %+v", r)
	}
	l.idle(12 * secondUS)
	if r := l.read(events(3)); r.Error != op.ErrCompacted || r.Compacted != 4 {
		t.Fatalf("want the watch to be compacted at 4, got %+v", r)
	}
	if r := l.read(events(4)); len(r.Events) != 1 || string(r.Events[0].Prev.Value) != "2" {
		t.Fatalf("want the deletion at the compacted revision, with its previous value, got %+v", r)
	}
}

func TestRaisingTheRevisionEndsEarlierWatches(t *testing.T) {
	l := newLab(t)
	l.do(request(put("k", nil, 0)))
	l.expect(op.ErrBadRaise, &op.Op{Kind: op.KindRaise, Revision: op.MaxRaisedRevision})
	to := l.do(&op.Op{Kind: op.KindRaise, Revision: 1e12}).Revision
	for _, from := range []int64{2, 3, 1000, to - 1} {
		if r := l.read(events(from)); r.Error != op.ErrCompacted || r.Compacted != to {
			t.Errorf("a watch from %d got %+v, want ErrCompacted at the new revision", from, r)
		}
	}
	l.do(request(put("k", nil, 0)))
	if r := l.read(events(to)); len(r.Events) != 1 || r.Events[0].Pair.Mod != to+1 || r.Events[0].Prev.Mod != 2 {
		t.Errorf("a watch from the new revision got %+v, want the last put with its previous version", r)
	}
}

func TestAfterARestartOnlyLaterBatchesCanBeReadButWatchesGoOn(t *testing.T) {
	l := newLab(t)
	l.do(request(put("a", nil, 0)))
	l.do(request(put("b", nil, 0)))
	l.restart()
	l.n += 5 // Empty batches do not reach the application.
	l.do(request(put("c", nil, 0)))
	if _, ok := l.app.ReadAt(1, events(1).Encode(), l.store, nil); ok {
		t.Error("the application answered for a batch before its restart")
	}
	for n, want := range map[uint64]int{2: 2, 7: 2, 8: 3} {
		b, ok := l.app.ReadAt(n, events(1).Encode(), l.store, nil)
		if !ok || len(l.decode(b).Events) != want {
			t.Errorf("batch %d does not have %d events", n, want)
		}
	}
}

func TestOverwritingNeverFillsTheStore(t *testing.T) {
	l := newLab(t)
	l.store.SetLimit(1 << 20)
	for i := range 1000 { // This writes 4 MiB, at 64 KiB per second.
		if r := l.apply(62_500, request(put("k", make([]byte, 4096), 0)))[0]; r.Error != op.OK {
			t.Fatalf("put %d: %v", i, r.Error)
		}
	}
	r := l.read(&op.Op{Kind: op.KindStatus})
	if r.Compacted == 0 || r.Used < r.Limit/2 {
		t.Errorf("want some history to be compacted, but most of it kept, got %+v", r)
	}
	oldest := get(key("k"))
	oldest.Revision = r.Compacted
	if pairs := l.do(request(oldest)).Response.Pairs; len(pairs) != 1 || pairs[0].Mod != r.Compacted {
		t.Errorf("the compacted revision cannot be read: got %d pairs", len(pairs))
	}
}

func TestAFullStoreRefusesWholeRequestsAndRecoversAfterADeletion(t *testing.T) {
	l := newLab(t)
	l.store.SetLimit(1 << 20)
	value := make([]byte, 100<<10)
	for i := range 8 {
		l.do(request(put(fmt.Sprint("k", i), value, 0)))
	}
	before := l.store.Size()
	l.expect(op.ErrNoSpace, request(txn(del(key("k0")), put("small", nil, 0), put("large", value, 0))))
	if l.count("") != 8 || l.store.Size() > before {
		t.Fatal("a request that was refused left changes behind")
	}
	l.do(request(del(everything)))
	l.idle(25 * secondUS)
	l.do(request(put("large", value, 0)))
}

func TestTheAlarmLastsFromARefusedWriteUntilThereIsRoomForIt(t *testing.T) {
	for _, size := range []int{1000, 100 << 10, 300 << 10} {
		l := newLab(t)
		l.store.SetLimit(1 << 20)
		full := func() bool { return l.read(&op.Op{Kind: op.KindStatus}).Full }
		for i := 0; l.apply(1, request(put(fmt.Sprint("k", i), make([]byte, size), 0)))[0].Error == op.OK; i++ {
			if full() {
				t.Fatalf("values of %d bytes: the alarm was raised before a put was refused", size)
			}
		}
		l.restart()
		if !full() {
			t.Errorf("values of %d bytes: a put was refused, but there is no alarm", size)
		}
		l.do(request(del(everything)))
		l.idle(25 * secondUS)
		if full() {
			t.Errorf("values of %d bytes: the alarm is still raised in an empty store", size)
		}
		l.expect(op.ErrNoSpace, request(put("k", make([]byte, 1<<20), 0)))
		if full() {
			t.Error("a value that could never fit raised the alarm in an empty store")
		}
		l.do(request(put("k", make([]byte, size), 0)))
	}
}

func TestHistoryMakesWayForALargeValue(t *testing.T) {
	l := newLab(t)
	l.store.SetLimit(1 << 20)
	large := request(put("k", make([]byte, 300<<10), 0))
	l.do(large)
	l.do(large)
	l.expect(op.ErrNoSpace, large) // The store is under 3/4 full, so only the refusal makes it drop its history.
	l.idle(25 * secondUS)
	l.do(large)
}

func TestAFullStoreOfSmallKeysCanBeEmptiedInParts(t *testing.T) {
	l := newLab(t)
	l.store.SetLimit(1 << 20)
	for i := 0; l.apply(1, request(put(fmt.Sprintf("k%05d", i), make([]byte, 80), 0)))[0].Error == op.OK; {
		i++
	}
	l.expect(op.ErrNoRoomToDelete, request(del(everything)))
	l.do(request(del(op.Span{Key: []byte("k"), End: []byte("k04")})))
	l.idle(25 * secondUS)
	l.do(request(del(everything)))
}

// withFullBucket is a state that has no room for one particular entry.
type withFullBucket struct {
	statemachine.State
	statemachine.Sizer
	refused []byte
}

func (s withFullBucket) Put(key, value []byte) bool {
	return !bytes.Equal(key, s.refused) && s.State.Put(key, value)
}

// The keys of records are predictable, so a client can fill the bucket in which the next one belongs.
func TestRaisingTheRevisionByOneSkipsARecordThatCannotBeStored(t *testing.T) {
	l := newLab(t)
	write, raise := request(put("k", nil, 0)).Encode(), (&op.Op{Kind: op.KindRaise, Revision: 1}).Encode()
	b := statemachine.Batch{N: 1, TimeUS: 1, Ops: []statemachine.Op{{Data: write}, {Data: raise}, {Data: write}}}
	l.app.Apply(&b, withFullBucket{l.store, l.store, new(recordKey).at(op.After(1))}, &l.results)
	for i, want := range []op.Error{op.ErrNoSpace, op.OK, op.OK} {
		if got := l.decode(l.results.Get(i)).Error; got != want {
			t.Errorf("operation %d ended with %q, want %q", i, got, want)
		}
	}
}

func TestRequestsOverALimitChangeNothing(t *testing.T) {
	l := newLab(t)
	l.do(grant(1, 60))
	l.fill("a", op.MaxLeaseKeys, 1)
	l.fill("b", op.MaxComparedKeys-op.MaxLeaseKeys+1, 0)
	copies := txn()
	for i := range 9 {
		q := put(fmt.Sprint("large", i), make([]byte, 1<<20), 0)
		l.do(request(q))
		q.Value, q.IgnoreValue = nil, true
		copies.Success = append(copies.Success, q)
	}
	compare := txn(put("x", nil, 0))
	compare.Compares = []op.Compare{{Span: everything, Target: op.TargetVersion, Number: 1}}
	revision := l.app.meta.revision
	l.expect(op.ErrLeaseFull, request(put("x", nil, 1)))
	l.expect(op.ErrTooManyDeletes, request(del(prefix("b"))))
	l.expect(op.ErrTooManyCompares, request(compare))
	l.expect(op.ErrTooManyCompares, request(txn(slices.Repeat([]op.Request{del(prefix("a"))}, 4)...)))
	if l.expect(op.ErrTooManyBytes, request(copies)).Revision != revision {
		t.Fatal("a request that was refused raised the revision")
	}

	// The largest deletion uses up a batch, but does not hold up keep-alives.
	keepAlive := &op.Op{Kind: op.KindKeepAlive, Lease: 1}
	r := l.apply(1, request(del(prefix("a"))), request(put("x", nil, 0)), keepAlive)
	if r[0].Response.Deleted != op.MaxDeletedKeys || r[1].Error != op.ErrAgain || r[2].TTL != 60 || l.count("x") != 0 {
		t.Fatalf("got %+v, %+v and %+v; want a full deletion, ErrAgain and a renewed lease", r[0], r[1], r[2])
	}

	// Keys that were deleted do not count towards any limit, even before they are swept.
	l.do(request(del(op.Span{Key: []byte("b"), End: []byte("b0010000")})))
	if deleted := l.do(request(del(everything))).Response.Deleted; deleted != 10 {
		t.Errorf("deleted %d keys, want the last 10", deleted)
	}
}

func TestTheResultOfAWriteFitsIntoTheReplyCache(t *testing.T) {
	l := newLab(t)
	name, value := strings.Repeat("k", 5000), bytes.Repeat([]byte("v"), 700<<10)
	for i := range 3 {
		l.do(request(put(fmt.Sprint(name, i), value, 0)))
	}
	q := del(everything)
	q.PrevKV = true
	r := l.do(request(q))
	if l.results.Size() > 4<<10 {
		t.Errorf("the result has %d bytes, want at most 4 KiB", l.results.Size())
	}
	if pages := l.complete(&q, &r.Response); pages != 3 || !bytes.Equal(r.Response.Pairs[2].Value, value) {
		t.Errorf("got %d pairs in %d pages, want 3 in 3", len(r.Response.Pairs), pages)
	}
}

func TestTheStateOfAnotherApplicationIsRefused(t *testing.T) {
	for _, entry := range [][2]string{{"key", "value"}, {"m", "value"}} {
		l := newLab(t)
		l.store.Put([]byte(entry[0]), []byte(entry[1]))
		if err := l.app.Restored(1, l.store); err == nil || !strings.Contains(err.Error(), "state_machine") {
			t.Errorf("with the entry %q, Restored = %v; want an error that mentions state_machine", entry, err)
		}
	}
}
