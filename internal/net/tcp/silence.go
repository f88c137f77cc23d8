package tcp

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
)

// This file recognises a connection that a firewall or a NAT has forgotten.
//
// Such a connection stays open, but carries nothing. Silence alone does not show that, because the other end may be
// starved, or the link congested, and dialling again would then only lose what is under way. A connection therefore
// counts as forgotten only if it stays silent although a new connection to the same server works.

const (
	// step is the time between two looks at a connection. Waits are counted in steps, so a time in which this process
	// was itself stalled counts as only one.
	step = 250 * time.Millisecond

	// dialTimeout bounds the trial of a new connection.
	dialTimeout = 5 * time.Second
)

// A SilenceCheck examines one connection.
type SilenceCheck struct {
	// Patience is how long the connection may be silent before it is pinged, and also how long the answer may take
	// before a new connection is tried.
	Patience time.Duration
	// Alive reports whether the connection has shown any sign of life since the check began.
	Alive func() bool
	// Ping asks the other end to send something. It may block until its context ends.
	Ping func(context.Context)
	// Dial reports whether the server answers on a new connection.
	Dial func(context.Context) bool
}

// Forgotten watches the connection until it has proved to be forgotten. It returns false once the connection is alive,
// or ctx has ended.
func (c SilenceCheck) Forgotten(ctx context.Context) bool {
	if !c.staysSilent(ctx, c.Patience) {
		return false
	}

	var ping sync.WaitGroup
	defer ping.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ping.Go(func() { c.Ping(ctx) })

	// The firewall may take a while to come back, so a failed trial is repeated.
	for c.staysSilent(ctx, c.Patience) {
		began := time.Now()
		trial, end := context.WithTimeout(ctx, dialTimeout)
		answered := c.Dial(trial)
		end()

		// Whatever has slowed the new connection down may be holding up the old one too.
		if answered {
			return c.staysSilent(ctx, step+time.Since(began))
		}
	}
	return false
}

func (c SilenceCheck) staysSilent(ctx context.Context, d time.Duration) bool {
	for ; d > 0; d -= step {
		if !wait.Sleep(ctx, min(d, step)) {
			return false
		}

		// A goroutine that a timer wakes runs ahead of the others. In a busy process, the steps would otherwise run out
		// while the connection's reader and writer are still waiting for a CPU.
		runtime.Gosched()
		if c.Alive() {
			return false
		}
	}
	return true
}
