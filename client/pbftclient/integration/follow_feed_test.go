//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// shouter answers each operation in upper case, and emits it as an event. A read returns the caller's name.
type shouter struct{}

func newShouter() statemachine.StateMachine { return shouter{} }

func (shouter) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		statemachine.Emit(st, op.Client, op.Data)
		r.AddString(strings.ToUpper(string(op.Data)))
	}
}

func (shouter) Read(_ []byte, st statemachine.View, b []byte) ([]byte, bool) {
	return append(b, statemachine.CallerOf(st)...), true
}

// A tail collects what a follower yields, on a goroutine of its own.
type tail struct {
	mu    sync.Mutex
	lines []string
	last  pbftclient.Position
}

func startTail[T any](t *testing.T, all iter.Seq2[T, error], describe func(T) (pbftclient.Position, string)) *tail {
	l, ended := new(tail), make(chan struct{})
	t.Cleanup(func() { <-ended })
	go func() {
		defer close(ended)
		for x, err := range all {
			l.mu.Lock()
			at, line := describe(x)
			if err != nil {
				at, line = l.last, err.Error()
			}
			l.lines, l.last = append(l.lines, line), at
			l.mu.Unlock()
		}
	}()
	return l
}

func tailLog(t *testing.T, c *pbftclient.Client, from pbftclient.Position) *tail {
	return startTail(t, c.FollowLog(t.Context(), from), func(e pbftclient.Entry) (pbftclient.Position, string) {
		if e.NoResult || string(e.Result) != strings.ToUpper(string(e.Op)) {
			return e.Position, fmt.Sprintf("%+v", e)
		}
		return e.Position, string(e.Op)
	})
}

func tailEvents(t *testing.T, c *pbftclient.Client, from pbftclient.Position) *tail {
	return startTail(t, c.FollowEvents(t.Context(), from), func(e pbftclient.Event) (pbftclient.Position, string) {
		return e.Position, string(e.Data)
	})
}

// within returns the lines as soon as there are at least count of them, or once d has passed on the fake clock.
func (l *tail) within(d time.Duration, count int) []string {
	for deadline := time.Now().Add(d); ; time.Sleep(time.Millisecond) {
		l.mu.Lock()
		lines := slices.Clone(l.lines)
		l.mu.Unlock()
		if len(lines) >= count || time.Now().After(deadline) {
			return lines
		}
	}
}

func (l *tail) expect(t *testing.T, when string, d time.Duration, want []string) {
	t.Helper()
	if got := l.within(d, len(want)); !slices.Equal(got, want) {
		t.Fatalf("%s: the follower has %q, want %q", when, got, want)
	}
}

// A writer submits numbered operations, and remembers them.
type writer struct {
	t    *testing.T
	c    *pbftclient.Client
	sent []string
}

func (w *writer) write(count int) {
	w.t.Helper()
	for range count {
		op := fmt.Sprint("op ", len(w.sent))
		if _, err := w.c.Submit(deadline(w.t), []byte(op)); err != nil {
			w.t.Fatal(err)
		}
		w.sent = append(w.sent, op)
	}
}

func TestAFollowerSeesEveryEntryOnceThroughStopsViewsAndEpochs(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartApp(t, newShouter,
			replicatest.Options{Keys: true, Settings: map[string]string{"ckpt_interval": "8"}})
		admin := join(t, cluster, "admin", cluster.Admin)
		w, reader := &writer{t: t, c: cluster.Client("shop")}, cluster.Client("auditor")
		log, events := tailLog(t, reader, pbftclient.Position{}), tailEvents(t, reader, pbftclient.Position{})
		step := func(when string) {
			t.Helper()
			w.write(3)
			log.expect(t, when, time.Minute, w.sent)
			events.expect(t, when, time.Minute, w.sent)
		}
		step("at first")
		cluster.StopReplica(0)
		step("without the primary")
		cluster.Restart(0)
		cluster.WaitReady(0)
		cluster.RestartAll()
		step("after all have restarted")
		resume, seen := log.last.Next(), len(w.sent)
		files, lines := replicatest.MakeKeys(t, 3)
		for i := range files { // Afterwards, fewer than f+1 streams of the first epoch are left.
			if err := os.Rename(files[i], cluster.Keys[i]+".next"); err != nil {
				t.Fatal(err)
			}
			admin.change(t, cluster, func(c *config.Config) { c.Nodes[i].Key = keyIn(lines[i]) })
			step("after a change of members")
		}
		cluster.StopReplica(3)
		step("with only the new members")
		later := join(t, cluster, "admin", cluster.Admin).Client
		tailLog(t, later, resume).expect(t, "resumed by a new client", time.Minute, w.sent[seen:])
		tailEvents(t, later, pbftclient.Position{}).expect(t, "from the beginning", time.Minute, w.sent)
	})
}

func TestALiarNeitherChangesNorDelaysWhatIsFollowed(t *testing.T) {
	t.Parallel()
	each := func(f func(*pbftv1.FeedEntry)) func(*pbftv1.FollowResponse) {
		return func(m *pbftv1.FollowResponse) {
			for _, e := range m.GetEntries() {
				f(e)
			}
		}
	}
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartApp(t, newShouter, replicatest.Options{})
		fronts, w := startFronts(t, cluster), &writer{t: t, c: cluster.Client("shop")}
		c := behindFronts(t, cluster, fronts)
		w.write(1)
		for name, lie := range map[string]func(*pbftv1.FollowResponse){
			"drops entries":     func(m *pbftv1.FollowResponse) { m.Entries = nil },
			"forges entries":    each(func(e *pbftv1.FeedEntry) { e.Op, e.Value = []byte("a"), []byte("A") }),
			"denies results":    each(func(e *pbftv1.FeedEntry) { e.Value, e.NoResult = nil, true }),
			"repeats entries":   func(m *pbftv1.FollowResponse) { m.Entries = append(m.Entries, m.GetEntries()...) },
			"makes no progress": func(m *pbftv1.FollowResponse) { m.Reset() },
			"claims a gap": func(m *pbftv1.FollowResponse) {
				m.Entries, m.Gap, m.Next = nil, true, &pbftv1.FeedPosition{Batch: 1 << 60}
			},
		} {
			fronts[1].lie(frontLies{page: lie})
			log := tailLog(t, c, pbftclient.Position{})
			log.expect(t, name, time.Second, w.sent)
			w.write(2)
			log.expect(t, name, 10*time.Millisecond, w.sent)
			if head, err := c.AwaitBatch(deadline(t), log.last.Batch); err != nil || head != log.last.Batch {
				t.Fatalf("with a liar that %s, the head is %d, want %d: %v", name, head, log.last.Batch, err)
			}
			_ = c.Close() // The liar starts afresh with the next client.
			c = behindFronts(t, cluster, fronts)
		}
	})
}

// behindFronts returns a client that reaches the replicas through their fronts.
func behindFronts(t *testing.T, cluster *replicatest.Cluster, fronts []*front) *pbftclient.Client {
	t.Helper()
	o := pbftclient.FromConfig(cluster.Config)
	for i, f := range fronts {
		o.Replicas[i] = f.addr
	}
	c, err := pbftclient.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestAFollowerBehindTheRetainedHistoryIsToldSo(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.Start(t, 4, "history_bytes: 1048576")
		c := dial(t, cluster)
		var last pbftclient.Result
		for range 12 {
			var err error
			if last, err = c.Submit(deadline(t), make([]byte, 200<<10)); err != nil {
				t.Fatal(err)
			}
		}
		next, gaps := uint64(1), 0
		for e, err := range c.FollowLog(deadline(t), pbftclient.Position{}) {
			if gap, ok := errors.AsType[*pbftclient.GapError](err); ok && gap.First == next {
				next, gaps = gap.Last+1, gaps+1
				continue
			}
			if err != nil || e.Position.Batch != next || string(e.Result) != fmt.Sprint(next-1) {
				t.Fatalf("got %q at %v, want batch %d: %v", e.Result, e.Position, next, err)
			}
			next++
			if next > last.N {
				break
			}
		}
		if gaps != 1 {
			t.Errorf("the follower was told of %d gaps, want 1", gaps)
		}
	})
}

func TestFollowingNeedsTheRightToReadAndEndsWithIt(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartApp(t, newShouter, replicatest.Options{Keys: true})
		admin, shop := join(t, cluster, "admin", cluster.Admin), join(t, cluster, "shop", nil)
		w := &writer{t: t, c: admin.Client}
		w.write(1)
		refused := func(when string, l *tail, before int) {
			t.Helper()
			got := l.within(time.Minute, before+1)
			if len(got) != before+1 || !strings.Contains(got[before], "UNAUTHENTICATED") {
				t.Fatalf("%s: the follower has %q, want a refusal after %d entries", when, got, before)
			}
		}
		refused("without a grant", tailLog(t, shop.Client, pbftclient.Position{}), 0)
		admin.grant(t, "shop", shop, request.RightSubmit)
		refused("with the right to submit", tailEvents(t, shop.Client, pbftclient.Position{}), 0)
		if _, err := shop.AwaitBatch(deadline(t), 1); err != nil {
			t.Errorf("AwaitBatch failed with the right to submit: %v", err)
		}
		admin.grant(t, "shop", shop, request.RightRead)
		log := tailLog(t, shop.Client, pbftclient.Position{})
		log.expect(t, "with the right to read", time.Minute, w.sent)
		if _, err := shop.ReadAt(deadline(t), 1, nil); errors.As(err, new(*pbftclient.RefusedError)) {
			t.Errorf("a read with the right to read was refused: %v", err)
		}
		admin.grant(t, "shop", nil, 0)
		w.write(1)
		refused("after the revocation", log, 1)
	})
}

func TestAFollowerEndsWithItsContextOrItsClient(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := dial(t, replicatest.Start(t, 4, ""))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		time.AfterFunc(2*time.Minute, func() { _ = c.Close() })
		for _, want := range []error{context.DeadlineExceeded, pbftclient.ErrClosed} {
			var errs []error
			for _, err := range c.FollowLog(ctx, pbftclient.Position{}) {
				errs = append(errs, err)
			}
			_, err := c.AwaitBatch(ctx, 1)
			if len(errs) != 1 || !errors.Is(errs[0], want) || !errors.Is(err, want) {
				t.Errorf("got %v and %v, want %v", errs, err, want)
			}
			ctx = t.Context()
		}
	})
}

// BenchmarkFollowers measures the time from the writer's reply until an entry reaches 100 followers. The followers
// either share one client, as they do behind "pbft serve", or have a client each. A follower can get an entry before
// the writer gets its reply, so the benchmark also reports the time from submitting until all followers have the entry.
func BenchmarkFollowers(b *testing.B) {
	const followers = 100
	for _, clients := range []int{1, followers} {
		b.Run(fmt.Sprint("clients=", clients), func(b *testing.B) {
			cluster := replicatest.StartApp(b, newShouter, replicatest.Options{})
			arrivals := make(chan time.Time, followers)
			for i := range followers {
				c := cluster.Client(fmt.Sprint("follower", i%clients))
				go func() {
					for _, err := range c.FollowLog(context.Background(), pbftclient.Position{}) {
						if err == nil {
							arrivals <- time.Now()
						}
					}
				}()
			}
			var each, last, whole []time.Duration
			round := func() {
				sent := time.Now()
				if _, err := cluster.Client("writer").Submit(b.Context(), []byte("op")); err != nil {
					b.Fatal(err)
				}
				replied := time.Now()
				for range followers {
					each = append(each, (<-arrivals).Sub(replied))
				}
				last = append(last, slices.Max(each[len(each)-followers:]))
				whole = append(whole, time.Since(sent))
				time.Sleep(10 * time.Millisecond) // Let the slower replicas finish.
			}
			round()
			for each, last, whole = nil, nil, nil; b.Loop(); {
				round()
			}
			for unit, list := range map[string][]time.Duration{
				"median-ms": each, "all-reached-ms": last, "since-submit-ms": whole,
			} {
				slices.Sort(list)
				b.ReportMetric(list[len(list)/2].Seconds()*1000, unit)
			}
		})
	}
}
