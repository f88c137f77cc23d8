//go:build !quick

package ui

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestTheUsersRequestsStayInSightBesideTheLoad(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		const load = "admin/load"
		c := replicatest.StartSigned(t, 4, "state_machine: kv\n")
		l := newLab(t, c, func(o *Options) { o.LoadClient = load })
		l.await("All 4 replicas are working")

		submit := func(client, op string) {
			if err := l.server.Submit(t.Context(), client, []byte(op)); err != nil {
				t.Error(err)
			}
		}
		shown := func() (ops []string) {
			time.Sleep(4 * pollInterval)
			for _, line := range call[overview](l, "GET", "/api/overview", "").Yours {
				ops = append(ops, line.Op)
			}
			return ops
		}

		for i := range 4 {
			submit("admin/user", fmt.Sprint("put mine ", i))
			for range logPage {
				submit(load, "put weather/osaka sunny")
			}
		}
		if got, want := shown(), []string{"put mine 1", "put mine 2", "put mine 3"}; !slices.Equal(got, want) {
			t.Errorf("the page shows %q, want %q", got, want)
		}

		// The page skips parts of a benchmark, but not what follows it.
		var benchmark sync.WaitGroup
		for range 10 * logPage {
			benchmark.Go(func() { submit("admin/user", "put bench x") })
		}
		benchmark.Wait()
		shown()
		submit("admin/user", "put mine last")
		if got := shown(); !slices.Contains(got, "put mine last") {
			t.Errorf("after a benchmark, the page shows %q", got)
		}
	})
}
