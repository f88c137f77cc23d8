//go:build !quick

package integration_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// An announcer executes "KEY SIZE": it stores that many bytes under the key, and emits them with the key as the topic.
type announcer struct{}

func (announcer) OrderedPrefixes() []string { return []string{""} }

func (announcer) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		var key string
		var size int
		_, _ = fmt.Sscan(string(op.Data), &key, &size) // The tests send nothing else.
		value := fmt.Appendf(nil, "%*d", size, b.N)
		st.Put([]byte(key), value)
		statemachine.Emit(st, key, value)
		r.Add(nil)
	}
}

// A quietLab has a reader whose traffic can be told from the writer's.
type quietLab struct {
	t              *testing.T
	cluster        *replicatest.Cluster
	reader, writer *pbftclient.Client
	links          []string
	route          testport.Route

	mu      sync.Mutex
	keys    []string // keys holds the keys or topics that the reader has received.
	reached uint64   // reached is the batch of its last mark.
}

func startQuietLab(t *testing.T, keyed bool) *quietLab {
	settings := map[string]string{"durability": config.Memory}
	l := &quietLab{t: t}
	l.cluster = replicatest.StartApp(t, func() statemachine.StateMachine { return announcer{} },
		replicatest.Options{Keys: keyed, Settings: settings})
	l.writer = l.cluster.Client("writer")

	o := pbftclient.FromConfig(l.cluster.Config)
	o.Key = l.cluster.Admin
	o.ClientID = request.AdminClient
	l.route = testport.NewRoute(t, o.Replicas...)
	l.links = l.route.Addrs()
	o.Replicas = l.links
	l.reader = dialWith(t, o)

	l.write("quiet/first", 1)
	return l
}

func (l *quietLab) write(key string, size int) uint64 {
	r, err := l.writer.Submit(deadline(l.t), fmt.Appendf(nil, "%s %d", key, size))
	check(l.t, err)
	return r.N
}

func (l *quietLab) downloaded() (bytes int) {
	for _, addr := range l.links {
		bytes += testport.TrafficOf(l.t, addr).Out
	}
	return bytes
}

// receive notes the keys and the batches of an iteration's items, in the background, until the test ends.
func receive[T any](l *quietLab, open func(context.Context) iter.Seq2[T, error], describe func(T) (string, uint64)) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	l.t.Cleanup(running.Wait)
	l.t.Cleanup(cancel)

	running.Go(func() {
		for item, err := range open(ctx) {
			if err != nil && ctx.Err() == nil {
				l.t.Error(err)
			}

			key, batch := describe(item)
			l.mu.Lock()
			l.reached = max(l.reached, batch)
			if key != "" {
				l.keys = append(l.keys, key)
			}
			l.mu.Unlock()
		}
	})
	l.within(time.Minute, "the first entry", func() bool { return len(l.keys) > 0 })
}

func (l *quietLab) mirror() {
	open := func(ctx context.Context) iter.Seq2[pbftclient.MirrorItem, error] {
		return l.reader.Mirror(ctx, "quiet/", "")
	}
	receive(l, open, func(x pbftclient.MirrorItem) (string, uint64) { return string(x.Key), x.Batch })
}

func (l *quietLab) followTopic() {
	open := func(ctx context.Context) iter.Seq2[pbftclient.Event, error] {
		return l.reader.ResumeTopic(ctx, "quiet/", "")
	}
	receive(l, open, func(e pbftclient.Event) (string, uint64) { return e.Topic, 0 })
}

// within checks that a condition on what the reader has received holds after at most the given simulated time.
func (l *quietLab) within(limit time.Duration, what string, holds func() bool) {
	l.t.Helper()
	for began := time.Now(); ; time.Sleep(limit / 100) {
		l.mu.Lock()
		done := holds()
		l.mu.Unlock()
		if done {
			return
		}
		if time.Since(began) > limit {
			l.t.Fatalf("%s has not arrived within %v", what, limit)
		}
	}
}

func TestAFollowerOfAPrefixDownloadsOnlyItsOwnEntries(t *testing.T) {
	const seconds, own = 4, 200_000
	for _, test := range []struct {
		name   string
		keyed  bool
		follow func(*quietLab)
		copies int
	}{
		{"a mirror", true, (*quietLab).mirror, 1},
		{"a topic", true, (*quietLab).followTopic, 1},
		{"a mirror without keys", false, (*quietLab).mirror, 4},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				l := startQuietLab(t, test.keyed)
				test.follow(l)

				// All replicas watch the prefix once they have signed that there is nothing new.
				time.Sleep(3 * time.Second)

				// A second of these writes would fill four pages of the whole feed.
				before := l.downloaded()
				exchanges := 0
				for range 20 * seconds {
					last := l.downloaded()
					l.write("other", 100_000)
					time.Sleep(time.Second / 20)
					if l.downloaded() > last {
						exchanges++
					}
				}

				// The client may also have had the members confirmed, which it does once for all its followers.
				const page, confirmation = 500, 8000
				most := test.copies * (seconds + 2)
				if got := l.downloaded() - before; exchanges > most || got > most*page+confirmation {
					t.Errorf("%d quiet seconds took %d exchanges and %d bytes", seconds, exchanges, got)
				}

				before = l.downloaded()
				l.write("quiet/second", own)
				l.within(50*time.Millisecond, "the change", func() bool { return len(l.keys) > 1 })
				time.Sleep(2 * time.Second)
				if got := l.downloaded() - before; got > test.copies*own*11/10 {
					t.Errorf("a value of %d bytes took %d", own, got)
				}

				l.within(time.Second, "the right entries", func() bool {
					return slices.Equal(l.keys, strings.Fields("quiet/first quiet/second"))
				})
			})
		})
	}
}

func TestAMirrorReachesEveryWriteWithinASecond(t *testing.T) {
	t.Parallel()
	for _, keyed := range []bool{true, false} {
		testport.Simulate(t, func(t *testing.T) {
			l := startQuietLab(t, keyed)
			l.mirror()

			writeAndWait := func(limit time.Duration) {
				l.write("quiet/key", 1)
				for range 3 { // These are more than a page of the whole feed can hold.
					l.write("other", 600_000)
				}
				last := l.write("other", 1)
				l.within(limit, fmt.Sprint("the mark of batch ", last), func() bool { return l.reached >= last })
			}

			// At first, each replica may hold a question for a page that the others have not watched, and cannot sign.
			writeAndWait(4100 * time.Millisecond)
			time.Sleep(3 * time.Second)
			for range 3 {
				writeAndWait(1100 * time.Millisecond)
			}
		})
	}
}

func TestAMirrorLearnsToAvoidASilentReplica(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		l := startQuietLab(t, true)
		l.mirror()
		l.route[2].Drop()

		var late int
		for n := 2; n < 60; n++ {
			began := time.Now()
			l.write("quiet/key", 1)
			l.within(1500*time.Millisecond, "the change", func() bool { return len(l.keys) == n })
			if time.Since(began) > 200*time.Millisecond {
				late++
			}
		}
		if late > 1 {
			t.Errorf("%d changes were late", late)
		}
	})
}
