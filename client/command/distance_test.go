//go:build !quick

package command

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// wantWithin runs a command that must succeed within the given number of one-way delays, each of length d, and must
// open at most one connection to each replica.
func (r *running) wantWithin(t *testing.T, d time.Duration, delays float64, args ...string) {
	t.Helper()
	before, began := testport.ClientTraffic(t, r.Config.Nodes), time.Now()
	r.want(t, exitOK, args...)
	got := float64(time.Since(began)) / float64(d)
	t.Logf("%q took %.1f delays", args, got)
	if got > delays {
		t.Errorf("%q took %.1f delays of %v, want at most %v", args, got, d, delays)
	}
	for i, after := range testport.ClientTraffic(t, r.Config.Nodes) {
		if n := after.Connections - before[i].Connections; n > 1 {
			t.Errorf("%q opened %d connections to replica %d, want at most 1", args, n, i)
		}
	}
}

// grantAlice grants rights to a new key, and returns the flag that selects that key.
func (r *running) grantAlice(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "alice.pem")
	r.want(t, exitOK, "grant", "alice", keyFile(t, file))
	return "--key=" + file
}

func TestCommandsConnectOnceAndWorkAtAnyDistance(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv\nckpt_interval: 8")
		alice := r.grantAlice(t)
		for _, d := range []time.Duration{50 * time.Millisecond, 1100 * time.Millisecond} {
			testport.Spread(t, r.Config.Nodes, d)
			time.Sleep(5 * time.Second) // The replicas finish their earlier work, and measure the new distance.
			r.wantWithin(t, d, 11.5, alice, "submit", "put a b")
			r.wantWithin(t, d, 8.5, alice, "get", "a")
			r.wantWithin(t, d, 8.5, "status")
		}
		r.want(t, exitUnknown, alice, "submit", "--timeout", "10s", "put a c") // An explicit timeout is not extended.

		const d = 50 * time.Millisecond
		testport.Spread(t, r.Config.Nodes, d)
		r.wantWithin(t, d, 40, "member", "set", "max_clients=20000")
	})
}

func TestAnOldFileCostsNoExtraRoundTrip(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const d = 50 * time.Millisecond
		r := startSigned(t, "state_machine: kv\nckpt_interval: 8")
		alice := r.grantAlice(t)
		joiner := filepath.Join(t.TempDir(), "replica-4.pem")
		r.want(t, exitOK, "member", "add", freeAddr(t), keyFile(t, joiner))
		cfg, err := config.Parse("new.yaml", []byte(r.want(t, exitOK, "member", "list", "--file")))
		if err != nil {
			t.Fatal(err)
		}
		r.Join(cfg, joiner)
		r.WaitReady(4)
		r.wants(t, exitOK, "5 replicas vote", "member", "list")
		r.want(t, exitOK, "member", "remove", "1")
		r.WaitRemoved(1)
		testport.Spread(t, r.Config.Nodes, d)
		testport.Shape(t, cfg.Nodes[4].Addr(), testport.Link{Delay: d})
		testport.Shape(t, cfg.Nodes[4].PeerAddr(), testport.Link{Delay: d})
		time.Sleep(time.Second)
		r.wantWithin(t, d, 12.3, alice, "submit", "put a b")
		r.wantWithin(t, d, 8.3, alice, "get", "a")
	})
}
