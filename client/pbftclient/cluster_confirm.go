package pbftclient

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// Matching replies from f+1 replicas prove a result only if those replicas are still members. If the members
// can change, the client therefore holds each new stream back until a quorum has confirmed the client's epoch.
// One attempt to get that confirmation is called a round, and the first round runs while the first streams are
// opening. A stream that stays open needs no further confirmation, because a correct replica announces every
// later epoch on it. Streams that are reopened together need no round either (cluster_greeting.go), and
// nor does a stream that moves to a new primary (conn_move.go).

const (
	// confirmGrace is how long the client waits for the other replicas once a quorum has answered. A new client waits
	// as long for the primary's first stream, because a request that goes through a backup takes one network delay more.
	confirmGrace = 20 * time.Millisecond

	// maxRecheck is the longest pause before an inconclusive round is repeated, for example while a replica claims
	// an epoch for which nobody has a proof.
	maxRecheck = 10 * time.Second
)

// confirmation is the state of trackMembers, the goroutine that follows changes of the cluster's members. It is guarded
// by the client's mutex.
type confirmation struct {
	wake      wait.Bell
	rounds    uint64 // rounds is the number of rounds that have begun.
	confirmed uint64 // confirmed is the number of rounds that have ended with a confirmation.
	wanted    bool   // wanted is set if a call needs a new round.
	resting   bool   // resting is set during the pause before a round is repeated.

	asked   time.Time // asked is when the client asked for the last confirmation that it got.
	running time.Time // running is when the current round began, or zero if there is none.

	reopening reopening
	standing  standing
	noted     *membership.Cluster // noted is the state of the cluster from which standing was read.
	claims    membership.Memo     // claims has a lock of its own.
	warned    bool                // warned is set once the client has said that its file is out of date.

	// refusal is the error that calls return if the last round failed, and nil otherwise. refusedIn is the number of the
	// round that failed.
	refusal   error
	refusedIn uint64
}

// membersCanChange reports whether the cluster's members can change, which is only possible if clients have keys.
func (c *Client) membersCanChange() bool { return c.o.Signer != nil }

// confirmations returns the number of confirmations so far.
func (c *Client) confirmations() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.confirm.confirmed
}

// confirmSoon wakes trackMembers, which checks whether another round is needed.
func (c *Client) confirmSoon() { c.confirm.wake.Ring() }

// ahead returns the voters that claim to be in a later epoch than the client.
func (c *Client) ahead() quorum.Set {
	return c.voters.Where(func(i int) bool { return c.conns[i].info != nil && c.conns[i].info.Epoch > c.epoch })
}

// noticeOutdated sets c.outdated if the client cannot follow changes of the members, and f+1 voters report a later
// epoch with a different number of members. The client then stops believing any replica, because its own list may
// include replicas that no longer vote.
func (c *Client) noticeOutdated() {
	others := c.voters.Where(func(i int) bool { return c.conns[i].info != nil && c.conns[i].info.Replicas != c.n })
	c.outdated = !c.membersCanChange() && c.voters.Vouch(others&c.ahead())
}

// noticeEpoch starts a round if a replica claims a later epoch. One claim is enough, since the replica can be
// asked for the proof. Cutting short the pause between two rounds takes f+1 claims, so that faulty replicas
// cannot do it alone.
func (c *Client) noticeEpoch() {
	if ahead := c.ahead(); c.voters.Vouch(ahead) || (ahead != 0 && !c.confirm.resting) {
		c.confirmSoon()
	}
}

// holdsStreams reports whether any stream is waiting for a confirmation.
func (c *Client) holdsStreams() bool {
	return slices.ContainsFunc(c.conns, func(k *conn) bool { return k.unconfirmed })
}

// trackMembers runs a round whenever one is needed, until the client is closed.
func (c *Client) trackMembers() {
	var again <-chan time.Time
	for pause := confirmGrace; ; {
		c.mu.Lock()
		confirm := &c.confirm
		urgent := confirm.wanted || c.holdsStreams()
		needed := urgent || c.ahead() != 0 || c.amongStrangers() || c.leftBehind()
		known := c.known
		patience := c.patience()

		confirm.resting = false
		confirm.wanted = false
		again = nil
		if needed {
			confirm.rounds++
			confirm.running = time.Now()
		}
		c.mu.Unlock()

		if needed {
			// If nobody is waiting for the round, it can give more time to a replica that claims a later epoch but is
			// slow to answer.
			grace := confirmGrace
			if !urgent {
				grace = min(pause, patience)
			}
			err := c.resolve(known, grace)
			settled, stop := c.conclude(err, known, urgent)
			if stop {
				return
			}

			// A faulty replica can keep every round inconclusive by claiming an epoch that does not exist. The growing
			// pause limits the work that this causes.
			pause = min(2*pause, maxRecheck)
			if settled {
				pause = confirmGrace
			} else {
				again = time.After(pause)
			}
		}

		select {
		case <-confirm.wake:
		case <-again:
		case <-c.ctx.Done():
			return
		}
	}
}

// resolve runs one round: it asks the replicas until they confirm an epoch or refuse the client.
func (c *Client) resolve(known *membership.Cluster, grace time.Duration) error {
	if id := c.clusterID(); id != (crypto.ClusterID{}) { // The client may have learned the id from its streams.
		known = known.Named(id)
	}

	found, err := membership.Resolver{
		Dialer:  c.dialer(),
		Grace:   grace,
		Patient: true,
		Memo:    &c.confirm.claims,
		Conn: func(e membership.Endpoint) grpc.ClientConnInterface {
			c.mu.Lock()
			defer c.mu.Unlock()
			if e.Index >= len(c.conns) || c.conns[e.Index].absent() || c.conns[e.Index].key != e.Key {
				return nil
			}
			return c.conns[e.Index].grpc
		},
		Learned: func(known *membership.Cluster) {
			c.mu.Lock()
			defer c.mu.Unlock()
			if !c.closed {
				c.adopt(known)
			}
		},
	}.Resolve(c.ctx, known)

	if err == nil {
		c.noteAdmins(found)
		c.warnOfFile(found)
	}
	if errors.Is(err, membership.ErrDenied) && c.membersCanChange() {
		return c.explainDenial(err)
	}
	return err
}

// explainDenial returns a *RefusedError for a key that has no rights. It asks the replicas about the client id
// to get a more precise message, which distinguishes a name that was never granted from one that belongs to
// another key.
func (c *Client) explainDenial(denial error) error {
	c.mu.Lock()
	patience := c.patience()
	c.mu.Unlock()

	ctx, cancel := context.WithTimeout(c.ctx, patience)
	defer cancel()
	_, _, err := c.askNext(ctx, c.o.ClientID)
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refused
	}
	return &RefusedError{Reason: "UNAUTHENTICATED", Message: denial.Error()}
}

// conclude applies the result of a round. before is what the client knew when the round began, and urgent says whether
// a call or a stream was waiting for the round. conclude reports whether no further round is needed, and whether the
// client must stop following the cluster permanently.
func (c *Client) conclude(err error, before *membership.Cluster, urgent bool) (settled, stop bool) {
	// Deferred functions run in reverse order, so the callbacks run after the mutex has been released.
	var ended []*Call
	defer func() { finished(ended) }()

	c.mu.Lock()
	defer c.mu.Unlock()

	confirm := &c.confirm
	asked := confirm.running
	confirm.running = time.Time{}

	switch {
	case c.closed:
		return false, true
	case err == nil:
		confirm.confirmed++
		confirm.asked = asked
		confirm.refusal = nil
		c.admitStreams(c.voters.Where(func(int) bool { return true }))
	case errors.Is(err, ErrOutdatedConfig):
		if !c.leftBehind() {
			c.log.Error("the client cannot use the cluster", "err", err)
		}
		ended = c.refuseAll(markedError{error: err, mark: ErrNotSent})
		c.each(func(s *Session) { ended = s.endUnanswerable(err, ended) })
	case !c.membersCanChange():
		c.log.Warn("the cluster's epoch is not confirmed", "err", err)
	case errors.Is(err, membership.ErrConflict):
		c.log.Error("the client no longer trusts the cluster", "err", err)
		ended = c.refuseAll(markedError{error: err, mark: ErrNotSent})
		stop = true

		// There will be no further round, so checkRefusal must not wait for one. For the same reason, the streams that
		// replace the cancelled ones are never confirmed.
		confirm.refusedIn = math.MaxUint64
		c.useAllStreams("the cluster has two histories")
		for _, k := range c.conns {
			if k.up {
				k.cancel()
			}
		}
	case confirm.refusal == nil:
		// The key may have been granted its rights after this round began, but before one of the pending calls began. Run one
		// more round before failing any call.
		confirm.refusal = err
		confirm.refusedIn = confirm.rounds
		confirm.wanted = true
		c.each((*Session).moved)
		c.confirmSoon()
	default:
		ended = c.refuseAll(err)
	}
	c.announce()

	// A round that nobody was waiting for, and that brought no news, is followed by a pause too. Otherwise a faulty
	// replica could cause one round after another by making a claim and withdrawing it.
	wasUseful := urgent || c.known != before
	settled = err == nil && c.ahead() == 0 && wasUseful
	confirm.resting = !settled
	return settled, stop
}

// giveUpOnProxy fails all calls for good if the client's only server has no streams. It locks c.mu.
func (c *Client) giveUpOnProxy(err error) {
	var ended []*Call
	c.mu.Lock()
	if len(c.conns) == 1 {
		ended = c.refuseAll(invalid("%s is not a replica: %s", c.o.Replicas[0], membership.Describe(err)))
		c.confirm.refusedIn = math.MaxUint64
		c.announce()
	}
	c.mu.Unlock()

	finished(ended)
}

// admitStreams admits the streams of the given replicas, if they were held back for a confirmation.
func (c *Client) admitStreams(confirmed quorum.Set) {
	for _, k := range c.conns {
		if !k.unconfirmed || !confirmed.Has(k.index) {
			continue
		}

		k.unconfirmed = false
		if err := k.admit(k.info); err != nil {
			k.rejected = err
			k.cancel()
		}
	}
}

// refuseAll records why the client cannot work, and fails all queries and all requests that have not been sent.
// A request that has been sent may have been executed. It is ended only if the replicas refuse the client's
// key, because no answer can arrive in that case.
func (c *Client) refuseAll(err error) (ended []*Call) {
	c.confirm.refusal = err
	c.confirm.refusedIn = c.confirm.rounds

	refusal, shutOut := errors.AsType[*RefusedError](err)
	c.each(func(s *Session) {
		s.out.each(func(r *slot) {
			switch {
			case r.elsewhere:
			case !r.sent:
				ended = append(ended, s.end(r, Result{}, err))
			case shutOut:
				ended = append(ended, s.endRefused(r, refusal))
			}
		})

		for _, q := range slices.Clone(s.queries) {
			q.fail(err)
			s.forget(q)
		}
		s.moved()
	})
	return ended
}

// checkRefusal returns the error that a new call must fail with if the last round failed, and nil otherwise. Before
// returning an error, it waits for a new round, because the key may have been granted its rights in the meantime. It
// releases the client's mutex while it waits, and returns nil if ctx ends or the client is closed.
func (c *Client) checkRefusal(ctx context.Context) error {
	confirm := &c.confirm
	for round := confirm.rounds; confirm.refusal != nil; {
		// Only the verdict of a round that began after this call is recent enough.
		if confirm.refusedIn > round {
			return confirm.refusal
		}
		if confirm.rounds == round {
			confirm.wanted = true
			c.confirmSoon()
		}

		if !c.awaitNews(ctx) {
			break
		}
	}
	return nil
}

// awaitVerdict is like checkRefusal, for calls that must not wait long for a quorum. If no new round ends in time, the
// last refusal stands.
func (c *Client) awaitVerdict(ctx context.Context) error {
	if c.confirm.refusal == nil || c.leftBehind() {
		return c.confirm.refusal
	}

	ctx, cancel := context.WithTimeout(ctx, maxAge*c.patience())
	defer cancel()
	_ = c.checkRefusal(ctx) // Its error is the refusal, which it does not return if ctx ends first.
	return c.confirm.refusal
}

// isConfirmed reports whether a quorum has recently confirmed the client's epoch.
func (c *Client) isConfirmed() bool { return membership.IsRecent(c.confirm.asked) }

// reachesQuorum reports whether a quorum of voters is connected, or has not failed to connect.
func (c *Client) reachesQuorum() bool {
	return c.voters.Decide(c.voters.Where(func(i int) bool { return c.conns[i].connected() || c.conns[i].err == nil }))
}

// startRound starts a round, unless one is running.
func (c *Client) startRound() {
	if c.confirm.running.IsZero() {
		c.confirm.wanted = true
		c.confirmSoon()
	}
}

// awaitRound reports whether a quorum has confirmed the members recently, and runs a round if need be. It releases the
// client's mutex while it waits. It gives up if no quorum is within reach, if the round fails, or if the round has run
// for longer than a request may take, so that no call waits for ever while the cluster has no quorum.
func (c *Client) awaitRound(ctx context.Context) bool {
	confirm := &c.confirm
	began := time.Now()
	for before := confirm.confirmed; ; {
		// A slow round must count for the calls that waited for it, or they would start one after another.
		if c.isConfirmed() || confirm.confirmed > before {
			return true
		}
		if !c.reachesQuorum() || confirm.refusal != nil {
			return false
		}

		c.startRound()
		limited, cancel := context.WithDeadline(ctx, cmp.Or(confirm.running, began).Add(maxAge*c.patience()))
		hasNews := c.awaitNews(limited)
		cancel()
		if !hasNews {
			return false
		}
	}
}

// awaitNews releases the client's mutex until the next call of announce. It reports false if
// ctx ends or the client is closed first.
func (c *Client) awaitNews(ctx context.Context) bool {
	arrived := c.arrived
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-arrived:
		return true
	case <-ctx.Done():
	case <-c.ctx.Done():
	}
	return false
}
