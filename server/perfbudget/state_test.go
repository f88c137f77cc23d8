package perfbudget

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/statemachine/kv"
	"github.com/pbft-go/pbft/server/storage/state"
)

// A large state: a million keys, each of 100 bytes with its value, that a hundred clients wrote.
const (
	storedKeys = 1_000_000
	storedSize = 100
	writers    = 100
)

// TestALargeState measures what a large state costs when a replica fetches it, and beside other work.
func TestALargeState(t *testing.T) {
	if race || testing.Short() {
		t.Skip("a million keys take some seconds, and a minute with the race detector")
	}
	l := newLagging(t)
	l.write(storedKeys)
	t.Run("a transfer costs what differs", l.checkBytes)
	t.Run("no call takes long", l.checkCalls)
}

// checkBytes: requests, digests and the client table count, too.
func (l *lagging) checkBytes(t *testing.T) {
	x := l.fetch(t)
	l.whole = x.bytes
	t.Logf("all keys: %.2f MB in %d messages", float64(x.bytes)/1e6, x.messages)
	for _, c := range []struct{ changed, most float64 }{{0.1, 0.35}, {1, 2.5}, {10, 18}} { // per cent
		l.write(int(c.changed * storedKeys / 100))
		l.fetch(t).check(t, c.changed, c.most)
	}
}

// check compares what a transfer took with the whole state.
func (x *fetching) check(t *testing.T, changed, most float64) {
	share := 100 * float64(x.bytes) / float64(x.whole)
	t.Logf("%g %% of the keys changed: %.2f MB in %d messages, %.2f %%", changed, float64(x.bytes)/1e6, x.messages, share)
	if share > most {
		t.Errorf("%g %% of the keys changed, and %.2f %% of the bytes were sent, want at most %g %%", changed, share, most)
	}
}

// longestCall is how long a call may hold the executor.
const longestCall = 20 * time.Millisecond

// checkCalls executes batches of 1000 puts, with checkpoints and saves, while the other replica fetches
// the state. The processor's time counts, without garbage collection. Other work on the machine makes
// it longer at times, so the best of up to four runs counts.
func (l *lagging) checkCalls(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	best := map[string]time.Duration{}
	for run := 1; run <= 4; run++ {
		l.longest = map[string]time.Duration{}
		l.write(storedKeys)
		l.fetchUnderLoad(t).check(t, 100, 103)
		long := ""
		for _, call := range []string{"Execute", "Advance", "Serve", "Saved", "Receive", "Advance of the transfer"} {
			took := l.longest[call]
			if took == 0 {
				t.Fatalf("nothing was measured as %s", call)
			}
			if run == 1 || took < best[call] {
				best[call] = took
			}
			t.Logf("run %d: the longest call of %s took %v", run, call, took)
			if best[call] > longestCall {
				long = call
			}
		}
		if long == "" {
			return
		}
		if run == 4 {
			t.Errorf("%s takes %v, allowed are %v", long, best[long], longestCall)
		}
	}
}

// call measures a call.
func (l *lagging) call(what string, f func()) {
	began := threadTime()
	f()
	l.longest[what] = max(l.longest[what], threadTime()-began)
}

// fetchUnderLoad fetches the state while the source goes on. Each batch lets some messages through.
func (l *lagging) fetchUnderLoad(t *testing.T) *fetching {
	x := l.beginFetch()
	for batch := 1; !x.done; batch++ {
		if batch%(interval/2) == 0 {
			runtime.GC()
		}
		if batch == 32*interval {
			t.Fatalf("nothing is installed after %d batches", batch)
		}
		b := l.batch(1000, func(i int) uint64 { return uint64(batch*1000+i) * 0x9E3779B97F4A7C15 >> 20 % storedKeys })
		b.Checkpoint, b.Stable = b.N%interval == 0, max(x.state.N, (b.N-interval/2)/interval*interval)
		l.call("Execute", func() { l.source.Execute(b) })
		if l.save(); batch%4 == 0 {
			l.call("Advance", func() { l.source.Advance() })
			l.save()
			x.step(t, 500)
		}
	}
	return x
}

// save makes durable what the source gathered.
func (l *lagging) save() {
	if p := l.source.TakeSave(); p != nil {
		if err := p.Commit(); err != nil {
			l.tb.Fatal(err)
		}
		l.call("Saved", func() { l.source.Saved(p) })
	}
}

// newStoreEngine is an engine on a disk, if it has a db.
func newStoreEngine(tb testing.TB, self message.ReplicaID, db execution.StateStore) *execution.Engine {
	e, _, err := execution.Open(execution.Config{
		Params: message.Params{
			Cluster: cluster, ClientWindow: clientWindow, MaxCachedResult: 4 << 10, ReplyBytes: 64 << 10, MaxClients: 10_000,
		},
		Self: self, HistoryBytes: 1 << 20, ResultCache: 1 << 20, HistoryKeep: 1 << 20, SaveBytes: 48 << 20,
	}, kv.New(), db)
	if err != nil {
		tb.Fatal(err)
	}
	return e
}

func openState(tb testing.TB) *state.DB {
	db, err := state.Open(state.Options{Dir: tb.TempDir(), Failed: func(err error) { tb.Error(err) }})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := db.Close(); err != nil {
			tb.Error(err)
		}
	})
	return db
}

// write writes new values to count keys, spread over all, with a checkpoint after the last.
func (l *lagging) write(count int) {
	const most = 10_000 // in a batch
	for done := 0; done < count; done += most {
		x := l.batch(min(count-done, most), func(i int) uint64 { return uint64(done+i) * 7_777_777 % storedKeys }) // each key once
		x.Checkpoint = done+most >= count
		l.source.Execute(x)
		for l.save(); l.source.HasWork(); l.save() {
			l.source.Advance()
		}
	}
}

// batch makes the next batch: count puts, shared among the writers.
func (l *lagging) batch(count int, key func(i int) uint64) *consensus.Exec {
	list := make([]request.GroupView, writers)
	each := count / writers
	for w := range list {
		g := request.Group{Client: clientName(w), Session: session}
		for i := range each {
			op := fmt.Appendf(make([]byte, 0, 4+1+storedSize), "put key-%07d %d,", key(w*each+i), l.lastN)
			for len(op) < 4+1+storedSize {
				op = append(op, 'x')
			}
			g.Requests = append(g.Requests, request.Request{Number: l.numbers + uint64(i), Kind: request.KindOperation, ClientTime: request.NoClientTime, Op: op})
		}
		view, err := request.ParseGroup(g.Append(nil))
		if err != nil {
			l.tb.Fatal(err)
		}
		list[w] = view
	}
	l.numbers += uint64(each)
	l.lastN++
	us := int64(l.lastN) * 1000
	b := message.NewBatch(cluster, message.Header{N: l.lastN, WallUS: us}, list)
	return &consensus.Exec{N: l.lastN, TimeUS: us, Digest: b.Digest, Batch: b, Stable: l.stable}
}
