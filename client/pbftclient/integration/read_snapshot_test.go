//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// calendar is a PastReader whose answer as of batch n is the number n, padded to the size that the operation specifies.
// It cannot answer as of the batches below 3.
type calendar struct{ last uint64 }

func newCalendar() statemachine.StateMachine { return new(calendar) }

func (c *calendar) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	c.last = b.N
	for range b.Ops {
		r.Append(func(buf []byte) []byte { return append(buf, dated(b.N, "")...) })
	}
}

func (c *calendar) Read(op []byte, _ statemachine.View, b []byte) ([]byte, bool) {
	return append(b, dated(c.last, string(op))...), true
}

func (c *calendar) ReadAt(n uint64, op []byte, _ statemachine.View, b []byte) ([]byte, bool) {
	return append(b, dated(n, string(op))...), n >= 3
}

func dated(n uint64, op string) string {
	size, _ := strconv.Atoi(op)
	return fmt.Sprintf("%-*d", size, n)
}

func eachRead(f func(*pbftv1.ReadAnswer)) func(*pbftv1.SessionResponse) {
	return func(m *pbftv1.SessionResponse) {
		for _, a := range m.GetReads() {
			f(a)
		}
	}
}

// Replica 0 lags: its first answers are truthful, but reflect the previous batch. Without the liar, no quorum gives
// matching answers, so every read needs a second round.
func TestReadsStayUnorderedBesideALiarAndALaggingReplica(t *testing.T) {
	t.Parallel()
	lies := map[string]func(*pbftv1.SessionResponse){
		"never answers":  func(m *pbftv1.SessionResponse) { m.Reads = nil },
		"refuses":        eachRead(func(a *pbftv1.ReadAnswer) { a.Order, a.Unknown, a.Denied = true, true, true }),
		"answers early":  eachRead(func(a *pbftv1.ReadAnswer) { a.N, a.Digest, a.Result = 4, nil, []byte("4") }),
		"answers late":   eachRead(func(a *pbftv1.ReadAnswer) { a.N, a.Digest, a.Result = 1000, nil, []byte("1000") }),
		"answers short":  eachRead(func(a *pbftv1.ReadAnswer) { a.Digest, a.Result = nil, nil }),
		"swaps the kind": eachRead(func(a *pbftv1.ReadAnswer) { a.Pinned, a.Digest, a.Result = !a.GetPinned(), nil, nil }),
	}
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartApp(t, newCalendar, replicatest.Options{})
		fronts, w := startFronts(t, cluster), &writer{t: t, c: cluster.Client("shop")}
		w.write(5)
		c := behindFronts(t, cluster, fronts)
		time.Sleep(time.Second)
		fronts[0].lie(frontLies{response: eachRead(func(a *pbftv1.ReadAnswer) {
			if !a.GetPinned() {
				a.N, a.Digest, a.Result = 4, nil, []byte("4")
			}
		})})
		for name, lie := range lies {
			fronts[1].lie(frontLies{response: lie})
			for _, op := range []string{"", "100000"} {
				began, want := time.Now(), dated(5, op)
				plain, err := c.Read(deadline(t), []byte(op))
				latest, latestErr := c.ReadLatest(deadline(t), []byte(op))
				past, pastErr := c.ReadAt(deadline(t), 3, []byte(op))
				if err := errors.Join(err, latestErr, pastErr); err != nil || plain.N != 0 || latest.N != 5 ||
					string(plain.Value) != want || string(latest.Value) != want || string(past.Value) != dated(3, op) {
					t.Fatalf("with a liar that %s: Read gave %.9q (batch %d), ReadLatest %.9q (batch %d), ReadAt(3) %.9q; error: %v",
						name, plain.Value, plain.N, latest.Value, latest.N, past.Value, err)
				}
				if took := time.Since(began); took > 250*time.Millisecond {
					t.Errorf("with a liar that %s, three reads took %v, want at most 250ms", name, took)
				}
			}
			if _, err := c.ReadAt(deadline(t), 2, nil); !errors.Is(err, pbftclient.ErrNoAnswer) {
				t.Errorf("with a liar that %s, reading as of a forgotten batch: got %v, want ErrNoAnswer", name, err)
			}
		}
	})
}

func TestFollowReadsAsOfEachNewHead(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartApp(t, newCalendar, replicatest.Options{Keys: true})
		o := pbftclient.FromConfig(cluster.Config)
		o.Key, o.ClientID, o.Streams = cluster.Admin, "admin/reader", pbftclient.OneStream
		c, err := pbftclient.New(o)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		w := &writer{t: t, c: c}
		for range 4 { // The client switches to one stream.
			w.write(1)
			time.Sleep(time.Second)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if got, err := c.ReadAt(ctx, 5, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("reading as of a batch that has not been executed: got %q, %v; want DeadlineExceeded", got.Value, err)
		}
		next := uint64(4)
		for got, err := range c.Follow(deadline(t), 0, func() []byte { return nil }) {
			if err != nil || got.N != next || string(got.Value) != dated(next, "") {
				t.Fatalf("got %q as of %d, want batch %d: %v", got.Value, got.N, next, err)
			}
			next++
			if next == 8 {
				break
			}
			w.write(1)
		}
	})
}

func TestAReadKnowsItsCaller(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartApp(t, newShouter, replicatest.Options{Keys: true})
		c := cluster.Client("north/payments")
		plain, err := c.Read(deadline(t), []byte("x"))
		latest, latestErr := c.ReadLatest(deadline(t), []byte("x"))
		if got := strings.Join([]string{string(plain.Value), string(latest.Value)}, " "); got != "north north" {
			t.Errorf("the application saw the callers %q, want north twice; errors: %v, %v", got, err, latestErr)
		}
	})
}
