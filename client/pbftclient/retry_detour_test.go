package pbftclient_test

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/wire"
)

func TestAClientGoesAroundAPrimaryThatDelaysOnlyClients(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const d = 25 * time.Millisecond
		c := replicatest.StartSigned(t, 4, "state_machine: kv")
		c.Spread(d)
		k := join(t, c, request.AdminClient, c.Admin)
		delaysOf(t, d, k.Submit, "put k v")
		testport.Shape(t, c.Addr(0), testport.Link{Delay: 400 * time.Millisecond})
		for range 8 {
			delaysOf(t, d, k.Submit, "put k v")
		}
		var sum float64
		for range 10 {
			sum += delaysOf(t, d, k.Submit, "put k v")
		}
		if sum/10 > 7 {
			t.Errorf("a write takes %.1f delays, want 6", sum/10)
		}
	})
}

func TestADetourThatDoesNotHelpIsNotRepeatedSoon(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const d = 150 * time.Millisecond // the delay between replicas; the client is close to all of them
		c := replicatest.StartSigned(t, 4, "state_machine: kv")
		for _, n := range c.Config.Nodes {
			testport.Shape(t, n.PeerAddr(), testport.Link{Delay: d})
		}
		k := join(t, c, request.AdminClient, c.Admin)
		var detours int
		for began := time.Now(); time.Since(began) < 35*time.Second; {
			if delaysOf(t, d, k.Submit, "put k v") > 3.5 {
				detours++
			}
		}
		if most := int(11*time.Second/(4*d)) + 1; detours > most {
			t.Errorf("%d requests went through a backup, want at most %d", detours, most)
		}
		if view := c.Status(1).GetView(); view != 0 {
			t.Errorf("the view is %d, want 0: a correct primary was replaced", view)
		}
	})
}

func TestABackupThatRefusesEndsTheDetour(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const latency = 400 * time.Millisecond
		c, k := startRoomy(t)
		testport.Shape(t, c.replicas[0].addr, testport.Link{Delay: latency})
		refused := 0
		c.do(func() {
			for _, f := range c.replicas[1:] {
				f.refuse = func(*wire.Group) *wire.Refusal {
					refused++
					return overloaded(time.Hour)
				}
			}
		})
		for i := range 20 {
			if took := timed(flood(t, k, 1, 10)); took > 2*latency {
				t.Errorf("request %d took %v, want at most twice the primary's latency of %v", i, took, latency)
			}
		}
		c.do(func() {
			if refused != 1 {
				t.Errorf("the backups refused %d requests, want 1", refused)
			}
		})
	})
}
