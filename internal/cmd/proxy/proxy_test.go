package proxy

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestCallersAreRefusedOnlyIfTheReplicasStayAway(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartOn(t, t.TempDir(), 1, "durability: disk")
		d := &proxy{o: Options{Client: c.Client("proxy")}, began: time.Now()}
		stop := func() {
			time.Sleep(connectTime)
			c.Stop()
			time.Sleep(time.Millisecond)
		}
		stop()
		answer := make(chan error, 1)
		go func() { answer <- d.Accepts() }()
		time.Sleep(time.Millisecond)
		c.Restart(0)
		if err := <-answer; err != nil {
			t.Errorf("a caller was refused while the streams were being reopened: %v", err)
		}
		stop()
		first, began := d.Accepts(), time.Now()
		if next := d.Accepts(); first == nil || next == nil || time.Since(began) > 0 {
			t.Errorf("got %v, and %v after %v; want two refusals, the second at once", first, next, time.Since(began))
		}
	})
}
