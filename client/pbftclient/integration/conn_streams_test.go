//go:build !quick

package integration_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// fronted is a client that reaches each replica through a front.
type fronted struct {
	*pbftclient.Client
	t      *testing.T
	fronts []*front
	log    streamLog
	count  int
	dead   int // the number of fronts that were stopped
}

const (
	frontRetry = 2 * time.Second
	inTime     = 2 * frontRetry
)

func dialFronts(t *testing.T, c *replicatest.Cluster, streams pbftclient.Streams) *fronted {
	k := &fronted{t: t, fronts: startFronts(t, c), log: streamLog{Handler: slog.DiscardHandler}}
	o := pbftclient.Options{Streams: streams, Retry: frontRetry, Logger: slog.New(&k.log)}
	for _, f := range k.fronts {
		o.Replicas = append(o.Replicas, f.addr)
	}
	var err error
	if k.Client, err = pbftclient.New(o); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = k.Close() })
	return k
}

func (k *fronted) streams() (n int) {
	for _, f := range k.fronts {
		n += int(f.streams.Load())
	}
	return n
}

// expect makes a call, and fails the test unless it returns want in time.
func (k *fronted) expect(
	call func(context.Context, []byte) (pbftclient.Result, error), op, want string,
) pbftclient.Result {
	k.t.Helper()
	ctx, cancel := context.WithTimeout(k.t.Context(), inTime)
	defer cancel()
	r, err := call(ctx, []byte(op))
	if err != nil || string(r.Value) != want {
		k.t.Fatalf("%.40s: %.40q, %v; want %.40q", op, r.Value, err, want)
	}
	return r
}

func (k *fronted) put() {
	k.t.Helper()
	k.count++
	k.expect(k.Submit, fmt.Sprint("put ", k.ID(), " ", k.count), "OK")
}

func (k *fronted) read() pbftclient.Result {
	k.t.Helper()
	return k.expect(k.Read, "get "+k.ID(), fmt.Sprint(k.count))
}

// await calls do repeatedly until the client has the given number of streams, and all other live replicas
// vouch. It returns how often the client has returned to all streams so far.
func (k *fronted) await(streams int, do func()) (returns int64) {
	k.t.Helper()
	for late := deadline(k.t); late.Err() == nil; {
		do()
		returns = k.log.returns.Load()
		if k.streams() == streams && int(k.log.vouching.Load()) == len(k.fronts)-k.dead-streams {
			return returns
		}
	}
	k.t.Fatalf("the client has %d streams, want %d", k.streams(), streams)
	return 0
}

func TestOneStreamServesWritesAndReads(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		for _, n := range []int{4, 7} {
			k := dialFronts(t, replicatest.Start(t, n, "state_machine: kv"), pbftclient.OneStream)
			before, ordered := k.await(1, k.put), 0
			for range 20 {
				k.put()
				if k.read().N != 0 {
					ordered++
				}
			}
			if ordered > 0 {
				t.Errorf("%d replicas: %d of 20 reads were ordered, want 0", n, ordered)
			}
			large := strings.Repeat("x", 20_000)
			k.expect(k.Submit, "put large "+large, "OK")
			k.expect(k.Submit, "get large", large)
			k.expect(k.Read, "get large", large)
			if k.log.returns.Load() != before || k.Connected() != n {
				t.Errorf("%d replicas: the client fell back to all streams, or only %d replicas count as connected",
					n, k.Connected())
			}
		}
	})
}

// liesOfThePrimary returns the ways in which a primary can lie. Each client needs its own set, because some
// lies keep state.
func liesOfThePrimary() map[string]frontLies {
	each := func(change func(*pbftv1.Voucher)) frontLies {
		return frontLies{response: func(m *pbftv1.SessionResponse) {
			for _, v := range m.GetVouchers() {
				change(v)
			}
		}}
	}
	var earlier pbftv1.SessionResponse
	return map[string]frontLies{
		"withholds answers":    {response: func(m *pbftv1.SessionResponse) { m.Reset() }},
		"withholds vouchers":   {response: func(m *pbftv1.SessionResponse) { m.Vouchers = nil }},
		"withholds results":    {response: func(m *pbftv1.SessionResponse) { m.Blocks, m.Reads = nil, nil }},
		"withholds requests":   {request: func(m *pbftv1.SessionRequest) { m.Reset() }},
		"alters results":       {response: alterResults},
		"alters MACs":          each(func(v *pbftv1.Voucher) { v.Mac[0]++ }),
		"alters digests":       each(func(v *pbftv1.Voucher) { v.Digest[0]++ }),
		"vouches itself":       each(func(v *pbftv1.Voucher) { v.Replica = 0 }),
		"vouches for stranger": each(func(v *pbftv1.Voucher) { v.Replica = 60 }),
		"answers late": {response: func(m *pbftv1.SessionResponse) {
			if len(m.GetBlocks())+len(m.GetReads()) > 0 { // hold each answer back until the next one arrives
				m.Blocks, earlier.Blocks = earlier.GetBlocks(), m.GetBlocks()
				m.Reads, earlier.Reads = earlier.GetReads(), m.GetReads()
			}
		}},
	}
}

func alterResults(m *pbftv1.SessionResponse) {
	for _, b := range m.GetBlocks() {
		for _, r := range b.GetResults() {
			r.Outcome = &pbftv1.Result_Result{Result: []byte("a lie")}
		}
	}
	for _, a := range m.GetReads() {
		a.Result = []byte("a lie")
	}
}

func TestOthersTakeOverFromAConnectedReplicaThatLies(t *testing.T) {
	t.Parallel()
	for name := range liesOfThePrimary() { //maporder: each for itself
		for _, first := range []string{"write", "read"} {
			if testing.Short() && first == "read" {
				continue // The write case also reads, and the race detector makes each cluster slow.
			}
			t.Run(name+", "+first, func(t *testing.T) {
				t.Parallel()
				testport.Simulate(t, func(t *testing.T) {
					k := dialFronts(t, replicatest.Start(t, 4, "state_machine: kv"), pbftclient.OneStream)
					before := k.await(1, k.put)
					k.fronts[0].lie(liesOfThePrimary()[name])
					if first == "write" {
						k.put()
					}
					k.read()
					if k.log.returns.Load() == before {
						t.Error("the client did not return to all streams")
					}
				})
			})
		}
	}
}

// No single call lasts long enough to count as late, or to be sent to all replicas.
func TestOthersTakeOverWhenCallersGiveUpEarly(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"withholds answers", "withholds requests"} {
		for _, kind := range []string{"write", "read"} {
			t.Run(name+", "+kind, func(t *testing.T) {
				t.Parallel()
				testport.Simulate(t, func(t *testing.T) {
					k := dialFronts(t, replicatest.Start(t, 4, "state_machine: kv"), pbftclient.OneStream)
					k.await(1, k.put)
					k.fronts[0].lie(liesOfThePrimary()[name])
					call := map[string]func(context.Context, []byte) (pbftclient.Result, error){
						"write": k.Submit, "read": k.Read,
					}[kind]
					const patience = frontRetry / 5
					for range inTime / patience {
						ctx, cancel := context.WithTimeout(t.Context(), patience)
						r, err := call(ctx, []byte("get "+k.ID()))
						cancel()
						if err == nil && string(r.Value) == fmt.Sprint(k.count) {
							return
						}
					}
					t.Errorf("no call with a timeout of %v was answered within %v", patience, inTime)
				})
			})
		}
	}
}

func TestAbandonedCallsWithTheirOwnNumbersReachTheBackups(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		k := dialFronts(t, replicatest.Start(t, 4, "state_machine: kv"), pbftclient.AllStreams)
		k.await(4, k.put)
		k.fronts[0].lie(liesOfThePrimary()["withholds requests"])
		s, err := k.Session("numbered")
		if err != nil {
			t.Fatal(err)
		}
		const patience = frontRetry / 5
		for number := range uint64(inTime / patience) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			_, err = s.SubmitNumber(ctx, number, []byte("put a b"))
			cancel()
			if err == nil {
				return
			}
		}
		t.Errorf("no call with a timeout of %v was answered within %v: %v", patience, inTime, err)
	})
}

// The calls add up to far more than all windows and buffers can hold.
func TestADeadlineHoldsWhileTheConnectedReplicaReadsNothing(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		k := dialFronts(t, replicatest.Start(t, 4, "state_machine: kv"), pbftclient.OneStream)
		k.await(1, k.put)
		resume := make(chan struct{})
		release := sync.OnceFunc(func() { close(resume) })
		defer release()
		k.fronts[0].lie(frontLies{request: func(*pbftv1.SessionRequest) { <-resume }})
		stuck := time.AfterFunc(10*inTime, release)
		op := []byte("put large " + strings.Repeat("x", 100_000))
		for range 50 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, _ = k.Submit(ctx, op) // all that matters is that the call returns
			cancel()
		}
		if !stuck.Stop() {
			t.Error("a call waited for the replica beyond its deadline")
		}
	})
}

// The primary reuses genuine vouchers that belong to another client, an earlier read or another key.
func TestGenuineVouchersCannotProveAnotherAnswer(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "state_machine: kv")
		alice := dialFronts(t, c, pbftclient.OneStream)
		alice.await(1, alice.put)
		var kept pbftv1.SessionResponse
		alice.fronts[0].lie(frontLies{response: func(m *pbftv1.SessionResponse) {
			kept.Reads = append(kept.Reads, m.GetReads()...)
			kept.Vouchers = append(kept.Vouchers, m.GetVouchers()...)
		}})
		alice.read()
		alice.fronts[0].lie(frontLies{})
		alice.put()
		replay := frontLies{response: func(m *pbftv1.SessionResponse) {
			m.Vouchers = slices.DeleteFunc(m.GetVouchers(), func(v *pbftv1.Voucher) bool { return v.GetN() == 0 })
			for _, a := range m.GetReads() {
				a.Result = kept.GetReads()[0].GetResult()
				for _, v := range kept.GetVouchers() {
					m.Vouchers = append(m.Vouchers, &pbftv1.Voucher{
						Replica: v.GetReplica(), Read: a.GetId(), Digest: v.GetDigest(), Mac: v.GetMac(),
					})
				}
			}
		}}
		alice.fronts[0].lie(replay)
		alice.read()

		otherKey := frontLies{request: func(m *pbftv1.SessionRequest) {
			for _, q := range m.GetReads() {
				q.Op = []byte("get other")
			}
		}}
		for _, lies := range []frontLies{replay, otherKey} {
			bob := dialFronts(t, c, pbftclient.OneStream)
			bob.count = 1_000_000
			bob.await(1, bob.put)
			bob.fronts[0].lie(lies)
			bob.read()
		}
	})
}

// The primary orders a different operation under another client id, but with the same session, number and
// tickets. The resulting block looks the same, and the other replicas vouch for it with the client's own
// voucher keys.
func TestAReplicaCannotMixClients(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		k := dialFronts(t, replicatest.Start(t, 4, "state_machine: kv"), pbftclient.OneStream)
		var open *pbftv1.Open
		k.fronts[0].lie(frontLies{request: func(m *pbftv1.SessionRequest) {
			for _, o := range m.GetOpens() {
				open = &pbftv1.Open{Client: "mallory", Session: o.GetSession(), Tickets: o.GetTickets()}
			}
		}})
		k.await(1, k.put)
		k.fronts[0].lie(frontLies{request: func(m *pbftv1.SessionRequest) {
			m.Opens = []*pbftv1.Open{open}
			for _, g := range m.GetGroups() {
				g.Requests[0].Op = []byte("get nothing")
			}
		}})
		k.put()
	})
}

func TestOthersTakeOverFromAConnectedReplicaThatDies(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "state_machine: kv")
		k := dialFronts(t, c, pbftclient.OneStream)
		k.await(1, k.put)
		k.fronts[0].server.Stop()
		k.dead++
		k.put()
		c.StopReplica(0)
		k.await(1, k.put) // the one stream now leads to the next primary
		k.read()
	})
}

// pbft serve submits requests in this way: each request has its own session, and therefore its own subscription.
func TestOneStreamServesRequestsWithNumbersOfTheirOwn(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		k := dialFronts(t, replicatest.Start(t, 4, "state_machine: kv"), pbftclient.OneStream)
		s, number := session(t, k.Client, "numbered"), uint64(0)
		submit := func(ctx context.Context, op []byte) (pbftclient.Result, error) {
			return s.SubmitNumber(ctx, number, op)
		}
		put := func() {
			number++
			k.expect(submit, fmt.Sprint("put k ", number), "OK")
		}
		before := k.await(1, put)
		for range 20 {
			put()
		}
		if k.log.returns.Load() != before {
			t.Error("the client fell back to all streams")
		}
	})
}

func TestOneStreamEndsWhenAStoredResultIsNeeded(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		k := dialFronts(t, replicatest.Start(t, 4, "state_machine: kv"), pbftclient.OneStream)
		s := session(t, k.Client, "numbered")
		first := func(ctx context.Context, op []byte) (pbftclient.Result, error) { return s.SubmitNumber(ctx, 1, op) }
		for range 2 {
			k.await(1, k.put)
			k.expect(first, "put k v", "OK")
		}
		k.await(1, k.put)
		if o, err := s.Outcome(deadline(t), 1); err != nil || !o.Executed {
			t.Errorf("got the outcome %+v, %v; want an executed request", o, err)
		}
	})
}

func TestAClientChoosesItsStreamsByTheLoad(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.Start(t, 4, "state_machine: kv")
		k := dialFronts(t, c, pbftclient.AutoStreams)
		k.await(4, k.put)
		for range 16 {
			dial(t, c)
		}
		k.await(1, k.put)
		k.await(4, func() {
			var all sync.WaitGroup
			for range 1000 {
				all.Add(1)
				startOn(deadline(t), k.Client, []byte("put k v"), func(_ pbftclient.Result, err error) {
					if err != nil {
						t.Error(err)
					}
					all.Done()
				})
			}
			all.Wait()
		})
	})
}

func TestUnknownStreamsAreRefused(t *testing.T) {
	_, err := pbftclient.New(pbftclient.Options{Replicas: []string{"127.0.0.1:1"}, Streams: 7})
	if err == nil || !strings.Contains(err.Error(), "OneStream or AllStreams, got 7") {
		t.Errorf("got %v, want an error that lists the valid values of Streams", err)
	}
}
