//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// submit submits an operation and checks its result.
func submit(t *testing.T, k *pbftclient.Client, op string) pbftclient.Result {
	t.Helper()
	r, err := k.Submit(deadline(t), []byte(op))
	if err != nil {
		t.Fatal(err)
	}
	if want := string(resultOf([]byte(op))); string(r.Value) != want {
		t.Fatalf("result %q, want %q", r.Value, want)
	}
	return r
}

// lie falsifies every result in a message.
func lie(m *wire.SessionResponse) bool {
	for i := range m.Blocks {
		m.Blocks[i].Digest[0] ^= 1
		for j := range m.Blocks[i].Results {
			m.Blocks[i].Results[j].Value = []byte("a lie")
		}
	}
	for i := range m.Singles {
		m.Singles[i].Result = request.Result{
			N: 1, Number: m.Singles[i].Result.Number, Status: request.StatusOK, Value: []byte("a lie"),
		}
	}
	return true
}

func TestOneLiarIsNotBelieved(t *testing.T) {
	t.Parallel()
	for liar := range 4 {
		t.Run(fmt.Sprint(liar), func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				c := startFakes(t, 4)
				c.replicas[liar].say = lie
				k := c.client(nil)
				for i := range 5 {
					submit(t, k, fmt.Sprint(i))
				}
			})
		})
	}
}

func TestTwoLiarsOfSevenAreNotBelieved(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 7)
		c.replicas[1].say, c.replicas[5].say = lie, lie // both tell the same lie
		k := c.client(nil)
		for i := range 10 {
			submit(t, k, fmt.Sprint(i))
		}
	})
}

func TestOneReplicaIsNotMany(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		silent := func(m *wire.SessionResponse) bool { return len(m.Blocks)+len(m.Singles) == 0 }
		for _, f := range c.replicas[1:] {
			f.say = silent
		}
		liar := c.replicas[0]
		said := make(chan struct{}, 100)
		liar.say = func(m *wire.SessionResponse) bool {
			lie(m)
			for _, x := range m.Singles { // repeat each answer in the name of every replica
				for i := range 4 {
					x.Replica = i
					m.Singles = append(m.Singles, x)
				}
			}
			for _, b := range m.Blocks {
				m.Blocks = append(m.Blocks, b, b)
			}
			if len(m.Singles) > 0 {
				said <- struct{}{}
			}
			return true
		}
		k := c.client(nil)
		type answer struct {
			r   pbftclient.Result
			err error
		}
		got := make(chan answer, 1)
		startOn(deadline(t), k, []byte("x"), func(r pbftclient.Result, err error) { got <- answer{r, err} })
		<-said
		<-said
		c.do(func() { // now the others speak
			for _, f := range c.replicas[1:] {
				f.say = nil
			}
		})
		a := <-got
		if a.err != nil || string(a.r.Value) != "done x" {
			t.Fatalf("got %+v, %v; want the result of the correct replicas", a.r, a.err)
		}
	})
}

func TestAnswersForAnotherSessionDoNotCount(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for _, f := range c.replicas {
			f.say = func(m *wire.SessionResponse) bool {
				for i := range m.Singles {
					m.Singles[i].Session++
				}
				return len(m.Blocks) == 0
			}
		}
		k := c.client(nil)
		ctx, cancel := context.WithCancel(deadline(t))
		got := make(chan error, 1)
		startOn(ctx, k, []byte("x"), func(_ pbftclient.Result, err error) { got <- err })
		for range 2 { // wait for two retransmissions, which all replicas answer
			c.replicas[2].next(ctx, hasRetry)
		}
		cancel()
		if err := <-got; !errors.Is(err, pbftclient.ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want ErrOutcomeUnknown and Canceled", err)
		}
	})
}

func TestDigestsWithoutResultsMoveToAnotherSource(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for _, f := range c.replicas {
			f.say = func(m *wire.SessionResponse) bool { // drop every block that has full results
				return len(m.Blocks) == 0 || m.Blocks[0].Results == nil
			}
		}
		k := c.client(nil)
		source := c.connected()

		// The client asks for the outcome of its first request anyway. The pause lets all answers to that arrive.
		submit(t, k, "pilot")
		time.Sleep(time.Millisecond)

		submit(t, k, "x") // answered by single replies instead of blocks
		next := c.replicas[(source+1)%4]
		m := next.next(deadline(t), func(m *wire.SessionRequest) bool { return len(m.Opens) > 0 && !m.Opens[0].Digests })
		if len(m.Outcomes) == 0 {
			t.Error("the client did not ask the new source for the results that it had missed")
		}
	})
}

// connected waits until the client's session is open at all running replicas, because the fakes can order a
// request before the session has been opened everywhere. It returns the replica that sends full results.
func (c *fakes) connected() (source int) {
	source = -1
	for _, f := range c.replicas {
		if f.server == nil {
			continue
		}
		m := f.next(deadline(c.t), func(m *wire.SessionRequest) bool { return len(m.Opens) > 0 })
		if !m.Opens[0].Digests {
			source = f.index
		}
	}
	return source
}

func TestASilentSourceIsReplaced(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		k := c.client(nil)
		source := c.replicas[c.connected()]
		submit(t, k, "first")
		c.do(func() { source.say = func(*wire.SessionResponse) bool { return false } })
		for i := range 3 {
			submit(t, k, fmt.Sprint(i))
		}
		source.stop()
		for i := range 3 {
			submit(t, k, fmt.Sprint("gone ", i))
		}
	})
}

func TestInventedBatchesAffectOnlyTheLiarsOwnAnswer(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		c.replicas[3].say = func(m *wire.SessionResponse) bool {
			for _, b := range m.Blocks {
				for i := range uint64(200) {
					b.N, b.Digest, b.Results = b.N+i+1, crypto.Digest{9}, nil
					m.Blocks = append(m.Blocks, b)
				}
			}
			return true
		}
		k := c.client(nil)
		for i := range 20 {
			submit(t, k, fmt.Sprint(i))
		}
	})
}

func TestTransientRefusalsAreRetried(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		for _, reason := range []pbftv1.RefusalReason{
			pbftv1.RefusalReason_REFUSAL_REASON_WINDOW, pbftv1.RefusalReason_REFUSAL_REASON_CLIENT_QUOTA,
			pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED, pbftv1.RefusalReason_REFUSAL_REASON_NOT_READY,
		} {
			c := startFakes(t, 4)
			left := 3
			c.replicas[0].refuse = func(g *wire.Group) *wire.Refusal {
				left--
				if left < 0 {
					return nil
				}
				if g.Retry {
					t.Errorf("%v: the request was broadcast before the primary had a chance to answer", reason)
				}
				return &wire.Refusal{Reason: reason, RetryAfter: 1}
			}
			k := c.client(func(o *pbftclient.Options) { o.Retry = 0 })
			c.connected()
			submit(t, k, "x")
		}
	})
}

func TestAPrimaryThatAlwaysRefusesIsPassedOver(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		c.replicas[0].refuse = func(*wire.Group) *wire.Refusal {
			return &wire.Refusal{Reason: pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED, RetryAfter: 1}
		}
		submit(t, c.client(nil), "x") // the other replicas order the request when it is retried
	})
}

func refuseAll(*wire.Group) *wire.Refusal {
	return &wire.Refusal{Reason: pbftv1.RefusalReason_REFUSAL_REASON_INVALID, Message: "the operation is too short"}
}

func TestASinglePermanentRefusalDoesNotCount(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		c.replicas[0].refuse = refuseAll
		submit(t, c.client(nil), "x")
	})
}

func TestARequestThatEveryReplicaRefusesFails(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for _, f := range c.replicas {
			f.refuse = refuseAll
		}
		_, err := c.client(nil).Submit(deadline(t), []byte("x"))
		var refused *pbftclient.RefusedError
		if !errors.As(err, &refused) || refused.Reason != "INVALID" || refused.Message != "the operation is too short" {
			t.Fatalf("got %v, want a RefusedError with the replicas' reason and message", err)
		}
	})
}

// lines is a log destination from which a test can receive each line.
type lines chan string

// Write implements io.Writer.
func (l lines) Write(b []byte) (int, error) {
	select {
	case l <- string(b):
	default:
	}
	return len(b), nil
}

func TestAServerThatDoesNotMatchTheConfigurationIsRejected(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		for want, change := range map[string]func(*wire.ServerInfo){
			"it says that it is replica 2":                    func(i *wire.ServerInfo) { i.Index = 2 },
			"it says that its cluster has 7 replicas":         func(i *wire.ServerInfo) { i.Replicas = 7 },
			"it belongs to cluster 09000000":                  func(i *wire.ServerInfo) { i.Cluster = crypto.ClusterID{9} },
			"it reports invalid limits: a window of 16777216": func(i *wire.ServerInfo) { i.ClientWindow = 1 << 24 },
		} {
			c := startFakes(t, 4)
			c.do(func() { c.replicas[0].introduce = change })
			log := make(lines, 100)
			k := c.client(func(o *pbftclient.Options) { o.Logger = slog.New(slog.NewTextHandler(log, nil)) })
			submit(t, k, "x") // answered by the other replicas
			for line := ""; !strings.Contains(line, want); {
				select {
				case line = <-log:
				case <-deadline(t).Done():
					t.Fatalf("the log does not say that %s", want)
				}
			}
			if n := len(c.replicas[0].got); n > 0 {
				t.Errorf("%s: the rejected replica received %d messages, want 0", want, n)
			}
		}
	})
}
