//go:build !quick

package command

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A till counts payments. Its other operation, "total", is answered only in Apply.
type till struct{}

func (till) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		if string(op.Data) == "pay" {
			paid, _ := st.Get([]byte("paid"))
			st.Put([]byte("paid"), fmt.Appendf(nil, "%sI", paid))
		}
		r.Add(totalIn(st))
	}
}

func totalIn(st statemachine.View) []byte {
	paid, _ := st.Get([]byte("paid"))
	return fmt.Appendf(nil, "total %d", len(paid))
}

// A strictTill also answers "total" in Read, but only once it has been ordered.
type strictTill struct{ till }

func (strictTill) StrictReadsSince() uint64 { return 0 }

func (strictTill) Read(op []byte, st statemachine.View, b []byte) ([]byte, bool) {
	_, ordered := statemachine.TimeOf(st)
	return append(b, totalIn(st)...), ordered && string(op) == "total"
}

// A jsonCaller posts a body to a path, and returns the status and the response.
type jsonCaller = func(path, body string) string

// withAndWithoutKeys runs a test through the proxy of a cluster with keys, and at a replica of one without.
func withAndWithoutKeys(
	t *testing.T, app statemachine.StateMachine, rules string, test func(*testing.T, *running, jsonCaller),
) {
	for _, keys := range []bool{true, false} {
		testport.Simulate(t, func(t *testing.T) {
			o := replicatest.Options{Keys: keys, Settings: map[string]string{"rules_version": rules}}
			c := replicatest.StartApp(t, func() statemachine.StateMachine { return app }, o)
			if keys {
				r := withFiles(t, c)
				test(t, r, r.startProxy(t))
				return
			}

			web := &http.Client{Transport: testport.Transport()}
			test(t, &running{Cluster: c}, func(path, body string) string { return post(t, web, c.URL(0, path), body) })
		})
	}
}

func TestCurlGetsAnOrderedReadButNoWrite(t *testing.T) {
	t.Parallel()
	for _, rules := range []string{"6", "7"} {
		withAndWithoutKeys(t, strictTill{}, rules, func(t *testing.T, r *running, call jsonCaller) {
			wantAll(t, call("/request", `{"data":"pay"}`), "total 1")
			wantAll(t, call("/read", `{"data":"pay"}`), "400 {", "is not a read", "POST /request")
			wantAll(t, call("/read", `{"data":"total"}`), `200 {"status":"OK","result":"total 1"}`)
			if rules == "6" {
				return
			}

			wantAll(t, call("/v1/submit", `{"kind":"REQUEST_KIND_READ","op":"cGF5"}`), "400 {", "is not a read")
			wantAll(t, call("/v1/submit", `{"kind":"REQUEST_KIND_READ","op":"dG90YWw="}`), "dG90YWwgMQ==") // total 1
			if dumped := r.Dump(0); len(dumped) != 1 {
				t.Errorf("the dump has %v, want only the payment", dumped)
			}

			r.RestartAll() // The replicas must find the reads in their logs valid, and arrive at the same answers.
			wantAll(t, call("/read", `{"data":"total"}`), "total 1")
			r.CheckDeterminism()
		})
	}
}

func TestAnApplicationThatReadsOnlyInApplyKeepsGettingItsAnswers(t *testing.T) {
	t.Parallel()
	withAndWithoutKeys(t, till{}, "7", func(t *testing.T, r *running, call jsonCaller) {
		wantAll(t, call("/read", `{"data":"total"}`), `"result":"total 0"`)

		// Only the first read has to find out that the application has not opted in.
		first := call("/v1/submit", `{"kind":"REQUEST_KIND_READ","op":"cGF5"}`)
		wantAll(t, first, "501 {", "nothing was executed")
		before := r.Status(0).GetLastExecuted()
		wantAll(t, call("/read", `{"data":"total"}`), `"result":"total 0"`)
		if batches := r.Status(0).GetLastExecuted() - before; batches > 1 {
			t.Errorf("the second read took %d batches", batches)
		}
	})
}

// A slowTill takes longer over a batch than a caller waits.
type slowTill struct{ till }

func (s slowTill) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	time.Sleep(15 * time.Second)
	s.till.Apply(b, st, r)
}

func TestAReadThatHasBeenSubmittedIsNotToBeRepeated(t *testing.T) {
	t.Parallel()
	withAndWithoutKeys(t, slowTill{}, "6", func(t *testing.T, _ *running, call jsonCaller) {
		got := call("/read", `{"data":"pay"}`)
		wantAll(t, got, "424 {", "it may have done so")
		if strings.Contains(got, "repeat") {
			t.Errorf("got %s, want no advice to repeat the read", got)
		}
	})
}

func TestLargeUnaryReadsAreNotOrdered(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv\nrules_version: 7")
		value := strings.Repeat("v", 1_000_000)
		sure(r.Client("writer").Submit(t.Context(), []byte("put k "+value)))
		testport.Spread(t, r.Config.Nodes, 20*time.Millisecond)
		before := r.Status(0).GetLastExecuted()

		// Together, the results exceed what a replica holds while it waits for its peers.
		var readers sync.WaitGroup
		service := pbftv1.NewReadServiceClient(r.Conn(0))
		for range 100 {
			readers.Go(func() {
				out, err := service.Read(t.Context(), &pbftv1.ReadRequest{Op: []byte("get k")})
				if string(out.GetResult()) != value {
					t.Errorf("got %.40q and the error %v", out.GetResult(), err)
				}
			})
		}
		readers.Wait()

		if after := r.Status(0).GetLastExecuted(); after != before {
			t.Errorf("the reads took %d batches", after-before)
		}
	})
}
