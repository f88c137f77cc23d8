package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/transport"
)

// stopTimeout bounds how long a stopping replica waits for calls in progress.
const stopTimeout = 5 * time.Second

const (
	// handOverTimeout bounds how long a stopping primary waits for its successor.
	handOverTimeout = time.Second
	// answerTimeout bounds how long a stopping replica keeps working for callers that are waiting.
	answerTimeout = time.Second
	// settleTimeout bounds how long a stopping replica keeps voting on the batches that are under way.
	settleTimeout = time.Second
	// pollInterval is the time between two checks of a polled condition.
	pollInterval = 5 * time.Millisecond
)

// handOver starts a view change if this replica is the primary, and waits for the next primary to take over. This
// spares clients the wait for a view-change timeout.
func (r *Replica) handOver() {
	if !r.leads() {
		return
	}

	r.inbox.put(driver.Item{From: driver.FromSelf, Input: consensus.Input{Kind: consensus.InDrain}})
	done := false
	inTime := poll(handOverTimeout, func() bool {
		p := r.loopState.Load() // a consistent snapshot of view and status
		done = p != nil && p.info.Status == message.Normal && p.info.Primary != r.o.Index
		possible := r.connected() >= r.quorum() && !r.hasHalted()
		return done || !possible
	})

	if done {
		r.log.Info("handed over", "view", r.view.Load())
	} else if !inTime {
		r.log.Warn("no other replica took over as primary in time", "after", handOverTimeout)
	}
}

// settle tells the peers that this replica stops. If that leaves no quorum, it waits for the batches under way, so that
// the last quorum's logs end alike and a seal needs only one exchange of votes.
func (r *Replica) settle() {
	poll(settleTimeout, func() bool {
		r.inbox.put(driver.Item{From: driver.FromSelf, Input: consensus.Input{Kind: consensus.InStop}})
		p := r.loopState.Load()
		return p == nil || p.info.MayStop || r.hasHalted() || r.connected() < r.quorum()
	})
}

// poll calls done repeatedly until it returns true, but for no longer than most. It reports whether done returned true.
func poll(most time.Duration, done func() bool) (ok bool) {
	for began := time.Now(); !done(); time.Sleep(pollInterval) {
		if time.Since(began) > most {
			return false
		}
	}
	return true
}

// stop shuts the replica down. It hands over the view and stops the public port first, so that calls in progress get
// their answers. Then it stops the links, the event loop and the executor.
func (r *Replica) stop() {
	r.stopping.Store(true)
	r.handOver()

	// Let waiting callers get their results. New calls are still accepted, because load balancers keep sending some.
	poll(answerTimeout, func() bool { return r.gateway.Waiting() == 0 || r.ordering() != nil })

	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if err := r.gateway.Stop(ctx); err != nil {
		r.log.Warn("some calls were still in progress, and were cut off", "err", err)
	}

	r.settle()

	_ = r.peerPort.Close() // it may have failed already
	r.transport.Load().Stop()
	r.inbox.close()
	r.exec.close()
}

// halt stops the replica permanently. Only the first reason is kept.
func (r *Replica) halt(why string) {
	r.haltOnce.Do(func() {
		// The reason is stored first, so that whoever notices the halt can read it.
		r.reason.Store(&why)
		r.status.Store(uint32(message.Halted))
		r.log.Error("replica halts", "reason", why)
		close(r.halted)
	})
}

// configMismatch halts the replica when f+1 peers agree on a different configuration, since at least one of them is
// correct.
func (r *Replica) configMismatch(m transport.Mismatch) {
	remedy := `If the others have sealed the cluster without this host, catch up with "pbftd recover finish --fetch ` +
		`*.vote" (see "If you missed a recovery" in docs/recovery.md). Otherwise, compare this host's pbft.yaml with theirs`
	if m.Epoch < r.file.Epoch && len(r.file.Sealed) > 0 {
		remedy = fmt.Sprintf("This host has finished a seal that the others have not. If they are about to finish it, "+
			"start this replica again once they have. If they have given it up, replace this host's pbft.yaml with theirs, "+
			`move %s away, and start the replica, which then fetches their state (see "If the others have given up" in `+
			"docs/recovery.md)", escape.ShellWord(r.dir))
	}

	r.halt(fmt.Sprintf("%d replicas use another configuration (digest %s); these values differ here: %v. %s",
		r.config().F()+1, m.Digest.Hex(), m.Differing, remedy))
}
