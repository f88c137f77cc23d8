//go:build !quick

package perfbudget

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/storage/state"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// A large state has a million keys, written by a hundred clients. Each key takes 100 bytes together with its value. By
// default the tests use only sampleKeys keys.
const (
	fullKeys   = 1_000_000
	sampleKeys = 100_000
	storedSize = 100
	writers    = 100
)

// TestALargeState measures how many bytes it takes to fetch a large state, and how long that holds up other work.
func TestALargeState(t *testing.T) {
	longtest.Slow(t)
	if race {
		t.Skip("the race detector allocates too, and takes a minute for a million keys")
	}
	keys := longtest.Pick(sampleKeys, fullKeys)
	t.Run("a transfer sends only what differs", func(t *testing.T) { checkBytes(t, keys) })
	t.Run("no call takes long", func(t *testing.T) { checkCalls(t, keys) })
}

// checkBytes counts the bytes of transfers, including requests, digests and the client table.
func checkBytes(t *testing.T, keys int) {
	l := newLagging(t, keys, openState(t))
	// All figures are percentages. The share of bytes sent depends on the number of keys in a bucket, so each size of the
	// state has its own limits.
	for _, c := range []struct{ changed, ofSample, ofFull float64 }{{0.1, 0.35, 0.35}, {1, 1.85, 2.5}, {10, 15, 18}} {
		l.write(int(c.changed * float64(keys) / 100))
		l.fetch().check(c.changed, longtest.Pick(c.ofSample, c.ofFull))
	}
}

// check fails the test if the transfer sent more than most per cent of the bytes of a full transfer. changed is the
// percentage of keys that had changed.
func (x *fetching) check(changed, most float64) {
	share := 100 * float64(x.bytes) / float64(x.whole)
	x.tb.Logf("%g %% of the keys changed: %.2f MB in %d messages, %.2f %%",
		changed, float64(x.bytes)/1e6, x.messages, share)
	if share > most {
		x.tb.Errorf("%g %% of the keys changed, and %.2f %% of the bytes were sent, want at most %g %%", changed, share, most)
	}
}

// fetchUnderLoad fetches the state while the source executes batches of 1000 puts, takes checkpoints and saves its
// state. Some messages are delivered after every fourth batch.
func (l *lagging) fetchUnderLoad() *fetching {
	x := l.beginFetch()
	for batch := 1; !x.done; batch++ {
		if batch == 32*interval {
			l.tb.Fatalf("no state was installed after %d batches", batch)
		}
		b := l.batch(1000, func(i int) uint64 { return uint64(batch*1000+i) * 0x9E3779B97F4A7C15 >> 20 % uint64(l.keys) })
		b.Checkpoint, b.Stable = b.N%interval == 0, max(x.state.N, (b.N-interval/2)/interval*interval)
		l.execute(b)
		l.save()
		if batch%4 == 0 {
			l.advance()
			l.save()
			x.step(500)
		}
	}
	return x
}

// execute makes the source execute a batch.
func (l *lagging) execute(b *consensus.Exec) {
	var digested *message.State
	l.call("Execute", func() { digested = l.source.Execute(b).State })
	l.countPiece(digested)
	if b.Checkpoint {
		l.pieces = 0
	}
}

// advance makes the source do a piece of its background work.
func (l *lagging) advance() {
	var digested *message.State
	l.call("Advance", func() { digested = l.source.Advance() })
	l.countPiece(digested)
}

// countPiece counts one call towards the digest in progress. If digested is not nil, that call completed the digest.
func (l *lagging) countPiece(digested *message.State) {
	l.pieces++
	if digested != nil {
		l.digests = append(l.digests, l.pieces)
	}
}

// save commits the source's pending save, if it has one.
func (l *lagging) save() {
	if p := l.source.TakeSave(); p != nil {
		if err := p.Commit(); err != nil {
			l.tb.Fatal(err)
		}
		l.call("Saved", func() { l.source.Saved(p) })
	}
}

// newStoreEngine returns an engine that saves its state in db, or keeps it only in memory if db is nil.
func newStoreEngine(tb testing.TB, self message.ReplicaID, keys int, db execution.StateStore) *execution.Engine {
	e, _, err := execution.Open(execution.Config{
		Params: message.Params{
			Cluster: cluster, ClientWindow: clientWindow, MaxCachedResult: 4 << 10, ReplyBytes: 64 << 10, MaxClients: 10_000,
		},
		Self: self, HistoryBytes: 1 << 20, ResultCache: 1 << 20, HistoryKeep: 1 << 20,
		SaveBytes: keys * 50, // half of the state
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

// write writes new values to count keys, spread over the whole key space, and takes a checkpoint after the last batch.
func (l *lagging) write(count int) {
	const most = 10_000 // most is the maximum number of puts in a batch.
	for done := 0; done < count; done += most {
		// The multiplier scatters the keys without choosing any of them twice.
		x := l.batch(min(count-done, most), func(i int) uint64 { return uint64(done+i) * 7_777_777 % uint64(l.keys) })
		x.Checkpoint = done+most >= count
		l.execute(x)
		for l.save(); l.source.HasWork(); l.save() {
			l.advance()
		}
	}
}

// batch returns the next batch, which has count puts divided among the writers.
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
			g.Requests = append(g.Requests, request.Request{
				Number: l.numbers + uint64(i), Kind: request.KindOperation, ClientTime: request.NoClientTime, Op: op,
			})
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
