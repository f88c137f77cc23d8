package ingress

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
)

// This file sends the callers of a proxy away while the proxy is cut off from the cluster.
//
// A load balancer stops sending new connections to a proxy that is not ready, but leaves the open ones alone, and gRPC
// clients keep a connection for as long as it works. Their leases would expire although another proxy could renew them.
//
// The proxy therefore works in rounds, each of which ends the calls in progress and then closes the gRPC connections.
// One round is not enough: a caller comes back if the balancer has not noticed yet, or has no health checks. The rounds
// become rarer as the outage lasts, because the whole cluster may be down, in which case all callers come back.
//
// The port stays open. Closing it would hide the probes and the reason for the failure, and gRPC clients would wait up
// to two minutes between their attempts to connect. A balancer that needs a refusal gets a second port, which does
// close. HTTP connections are closed only after a response, because curl repeats a request whose reused connection ends
// without one.

const (
	// The pause between two rounds is a quarter of the outage's age, within these bounds. If each round halves the
	// callers, as it does behind nginx, a thousand of them have left before a lease of 25 seconds expires.
	minPause = time.Second
	maxPause = 10 * time.Second
	// pausePerConnection lengthens the pause after a large round, so that at most 500 callers a second reconnect.
	pausePerConnection = 2 * time.Millisecond

	// hangUpDelay is the time between the end of the calls and that of their connections. It lets the errors reach the
	// callers, and HAProxy check the proxy once more. etcd's client renews a lease half a second after an error, and
	// must have lost its connection by then.
	hangUpDelay = 400 * time.Millisecond

	// movingTime is how long the callers may take to reach another proxy.
	movingTime = 12 * time.Second
)

// A Dismisser knows whether a proxy is cut off, and runs the rounds. It is safe for concurrent use. A nil Dismisser
// stands for a server that is never cut off.
type Dismisser struct {
	log    *slog.Logger
	outage atomic.Pointer[outage] // outage is nil while the proxy is in contact with the cluster.
	next   atomic.Pointer[round]
	hangUp atomic.Pointer[func() int]
}

type outage struct {
	since  time.Time
	reason error
}

type round struct {
	begun context.Context //nolint:containedctx // it ends the calls, which have contexts of their own
	begin context.CancelCauseFunc
}

func newRound() *round {
	begun, begin := context.WithCancelCause(context.Background())
	return &round{begun: begun, begin: begin}
}

// NewDismisser returns a Dismisser, which does nothing until Run is called.
func NewDismisser(log *slog.Logger) *Dismisser {
	d := &Dismisser{log: log}
	d.next.Store(newRound())
	d.HangUpWith(func() int { return 0 })
	return d
}

// HangUpWith sets the function that closes the callers' gRPC connections, and returns their number.
func (d *Dismisser) HangUpWith(hangUp func() int) {
	if d != nil {
		d.hangUp.Store(&hangUp)
	}
}

// CutOff returns the reason why the proxy is sending its callers away, or nil if it is not.
func (d *Dismisser) CutOff() error {
	if d == nil {
		return nil
	}
	if o := d.outage.Load(); o != nil {
		return o.reason
	}
	return nil
}

// Moving reports whether the proxy was cut off so recently that its callers may still be on their way to another.
func (d *Dismisser) Moving() bool {
	if d == nil {
		return false
	}
	o := d.outage.Load()
	return o != nil && time.Since(o.since) < movingTime
}

// NextRound returns a context that ends when the next round begins. Its cause is the reason that CutOff returns.
func (d *Dismisser) NextRound() context.Context {
	if d == nil {
		return context.Background()
	}
	return d.next.Load().begun
}

// Run calls check again and again until ctx ends, and sends the callers away for as long as it fails. check sets the
// pace, so it must not return at once.
func (d *Dismisser) Run(ctx context.Context, check func(context.Context) error) {
	for {
		reason := check(ctx)
		if ctx.Err() != nil {
			return
		}
		if reason != nil {
			d.sitOut(ctx, &outage{since: time.Now(), reason: reason}, check)
		}
	}
}

// sitOut runs the rounds of an outage until check succeeds or ctx ends.
func (d *Dismisser) sitOut(ctx context.Context, o *outage, check func(context.Context) error) {
	d.log.Warn("sending the callers away, so that they try another proxy", "err", o.reason)

	// The outage outlasts the rounds, so that no round hits a call that was accepted after the cluster's return.
	d.outage.Store(o)
	defer d.outage.Store(nil)

	var rounds sync.WaitGroup
	defer rounds.Wait()
	lasting, end := context.WithCancel(ctx)
	defer end()
	rounds.Go(func() { d.runRounds(lasting, o) })

	for ctx.Err() == nil {
		if check(ctx) == nil {
			d.log.Info("the proxy is in contact with the cluster again")
			return
		}
	}
}

func (d *Dismisser) runRounds(ctx context.Context, o *outage) {
	for {
		pause := min(max(time.Since(o.since)/4, minPause), maxPause)

		d.next.Swap(newRound()).begin(o.reason)
		if !wait.Sleep(ctx, hangUpDelay) {
			return
		}

		closed := (*d.hangUp.Load())()
		pause = max(pause, time.Duration(closed)*pausePerConnection)
		if !wait.Sleep(ctx, pause-hangUpDelay) {
			return
		}
	}
}
