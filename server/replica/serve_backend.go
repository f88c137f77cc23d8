package replica

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/gateway"
)

var _ interface {
	gateway.Backend
	gateway.Member
} = served{}

// served is the replica as the gateway sees it.
type served struct{ *Replica }

// Info describes the replica to a client.
func (b served) Info() wire.ServerInfo {
	status, _ := b.effectiveStatus()

	// When an epoch begins, the configuration is ahead of the number for a moment. A replica that leaves or halts keeps
	// the old configuration instead, but must still announce the new epoch.
	epoch := b.epochNumber()
	present := b.epochConfig()
	epoch = max(epoch, present.epoch)

	return wire.ServerInfo{
		Index: b.o.Index, Replicas: len(present.members), Epoch: epoch, View: b.view.Load(), Cluster: b.cluster,
		ClientWindow: uint64(present.cfg.ClientWindow), MaxGroup: request.MaxGroup, MaxGroupBytes: request.MaxGroupBytes,
		MaxOperationBytes: b.gateway.MaxOperationBytes(),
		Normal:            status == message.Normal,
		Reads:             b.hasReads,
		ReadsAt:           true,
		PastReads:         b.readsPast,
		RollCalls:         true,
		VotersDigest:      b.votersDigest(epoch),
	}
}

// digestedVoters holds the digest of a cluster's voters, which every call of Info needs.
type digestedVoters struct {
	of     *membership.Cluster
	digest crypto.Digest
}

// votersDigest returns the digest of an epoch's voters, or zero if the replica is just entering another epoch.
func (b served) votersDigest(epoch uint64) crypto.Digest {
	known := b.known.Cluster()
	if known.Epoch() != epoch {
		return crypto.Digest{}
	}

	voters := b.digestedVoters.Load()
	if voters == nil || voters.of != known {
		voters = &digestedVoters{of: known, digest: crypto.Digest(signedanswer.VotersDigest(known.Anchor()))}
		b.digestedVoters.Store(voters)
	}
	return voters.digest
}

// Accepts returns nil if the replica accepts requests, and otherwise the reason why it does not. Requests that arrive
// during a view change are accepted, and wait for the new view.
func (b served) Accepts() error {
	if err := b.ordering(); err != nil {
		return err
	}
	return b.checkDisks()
}

// ordering returns nil if admitted requests can be ordered, and otherwise the reason why they cannot.
func (r *Replica) ordering() error {
	switch status, why := r.effectiveStatus(); status {
	case message.Normal:
	case message.Changing:
		p := r.loopState.Load()
		if p == nil || p.changing.IsZero() {
			break // The view change has only just begun.
		}
		if d := time.Since(p.changing); d > r.stallTimeout() {
			return fmt.Errorf("replica %d has been changing views for %s: %s", r.o.Index, round(d), why)
		}
	default:
		if why == "" {
			why = r.startingReason
		}
		err := fmt.Errorf("replica %d has the status %s: %s", r.o.Index, status, why)
		if status == message.Learner || status == message.Halted {
			return api.Permanent(err)
		}
		return err
	}

	connected := r.connected()
	quorum := r.quorum()
	if connected < quorum && !r.isMoving() {
		return fmt.Errorf("replica %d reaches %d of %d replicas, itself included; a quorum is %d",
			r.o.Index, connected, len(r.members()), quorum)
	}
	return nil
}

// Ready returns nil if the replica has caught up and can order requests, and otherwise the reason why it is not ready.
func (b served) Ready() error {
	if b.stopping.Load() {
		return fmt.Errorf("replica %d is stopping", b.o.Index)
	}
	if err := b.ordering(); err != nil {
		return err
	}
	if err := b.stalled(); err != nil {
		return err
	}

	// ordering has only counted links, but a connected member may be a learner, which cannot help to form a quorum.
	voters := b.voters()
	quorum := b.quorum()
	if voters < quorum && !b.isMoving() {
		return fmt.Errorf("replica %d knows of only %d of %d replicas that are voting, including itself, but a quorum "+
			"is %d: run pbft status to see which ones are learners", b.o.Index, voters, len(b.members()), quorum)
	}

	switch p := b.loopState.Load(); {
	case p == nil:
	case p.info.NeedsState:
		return fmt.Errorf("replica %d votes, but can execute nothing until another replica gives it a state", b.o.Index)
	case p.pursuit.behind:
		return fmt.Errorf("replica %d is catching up: it has executed batch %d, but the others have reached batch %d",
			b.o.Index, p.info.LastExecuted, p.pursuit.goal)
	}

	// This comes last, because it is the one reason that leaves the replica ready for reads. The others' disks do not
	// count, since no other replica would serve a client any better.
	return b.checkSpace()
}

// connected returns the number of members that this replica has a link to, plus one for itself.
func (r *Replica) connected() int {
	up := 1
	for _, p := range r.transport.Load().Peers() {
		if p.Connected && slices.Contains(r.members(), p.Index) {
			up++
		}
	}
	return up
}

// Submit queues a client's group for the core, unless the replica's state is in doubt or disk space is short.
func (b served) Submit(g request.GroupView, src consensus.Source, admitted func(consensus.Reason)) consensus.Reason {
	if gateway.RefusesGroup(b.checkDisks(), &g) || b.withheld() != nil {
		b.events.refuse(consensus.NotReady)
		return consensus.NotReady
	}
	return b.submit(g, src, admitted)
}

// minRequestBytes is the least that a request counts for in the inbox. Even an empty one needs memory to be answered.
const minRequestBytes = 128

func (b served) submit(g request.GroupView, src consensus.Source, admitted func(consensus.Reason)) consensus.Reason {
	queued := b.inbox.put(driver.Item{
		From: driver.FromClient, Bytes: max(len(g.Raw), minRequestBytes*g.Count), Decided: admitted,
		Input: consensus.Input{Kind: consensus.InRequest, Group: g, Source: src},
	})
	if !queued {
		b.events.refuse(consensus.Overloaded)
		return consensus.Overloaded
	}
	return consensus.OK
}

// RetryAfter returns how long a client that was refused because of overload should wait before it retries.
func (b served) RetryAfter() time.Duration {
	if p := b.loopState.Load(); p != nil {
		return time.Duration(p.info.RetryHint) * tick
	}
	return 0
}

// RoundTrip returns how long a quorum takes to answer, or 0 if that is unknown.
func (b served) RoundTrip() time.Duration {
	if p := b.loopState.Load(); p != nil {
		return time.Duration(p.info.RoundTrip) * tick
	}
	return 0
}

// RelayAll relays a group to every replica, so that all of them start a timer for it. Although the group was admitted
// earlier, its client's rights are checked again, because the core refuses a group that was last checked before the
// latest revocation.
func (b served) RelayAll(g request.GroupView) {
	if known, err := b.auth.Admits(&g); err == nil {
		b.submit(g, consensus.Source{Alone: true, Retry: true, Known: known}, nil)
	}
}

// FetchReplies asks every replica for the outcome of a request.
func (b served) FetchReplies(client string, session, number uint64) {
	b.transport.Load().Broadcast(&message.FetchReply{Client: client, Session: session, Number: number})
	b.exec.askInBackground(b.o.Index, client, 0, func() { b.answerFetch(b.o.Index, client, session, number) })
}

// Lookup returns this replica's own answer to FetchReplies.
func (b served) Lookup(
	ctx context.Context, client string, session, number uint64,
) (view, realSession uint64, res request.Result, err error) {
	type answer struct {
		res  request.Result
		real uint64
	}

	look := func(e *execution.Engine) (a answer) {
		a.res, a.real = e.Lookup(client, session, number)
		return a
	}

	// Session 0 asks whether the request was executed under any session. The replica catches up before it says no,
	// because it may simply not have reached the request yet.
	a, err := askExecutor(ctx, b.exec, look)
	if err == nil && session == 0 && a.res.Status == request.StatusNotExecuted {
		err = b.CatchUp(ctx)
		if err == nil {
			a, err = askExecutor(ctx, b.exec, look)
		}
	}

	return b.view.Load(), a.real, a.res, err
}

// ClientInfo returns a client's window of request numbers, as this replica knows it.
func (b served) ClientInfo(ctx context.Context, client string) (low, next, lastExecuted uint64, err error) {
	type answer struct{ low, next, last uint64 }
	a, err := askExecutor(ctx, b.exec, func(e *execution.Engine) (a answer) {
		a.low, a.next = e.ClientInfo(client)
		a.last = e.LastExecuted()
		return a
	})
	return a.low, a.next, a.last, err
}

// Proofs returns one page of the proofs for the epochs after the given one.
func (b served) Proofs(after uint64) (proofs [][]byte, more bool) {
	return b.known.Cluster().Chain().After(after).Page()
}

// Log lists executed batches.
func (b served) Log(ctx context.Context, from uint64, limit int) (*pbftv1.ListLogResponse, error) {
	return inspectExecutor(ctx, b.exec, func(e *execution.Engine) *pbftv1.ListLogResponse {
		resp := &pbftv1.ListLogResponse{First: e.HistoryFirst()}
		for _, entry := range e.Log(from, limit) {
			resp.Entries = append(resp.Entries, logEntry(&entry))
		}
		return resp
	})
}

// Dump lists executed requests.
func (b served) Dump(ctx context.Context, from uint64, limitBytes int) (*pbftv1.DumpResponse, error) {
	page, err := b.dumpPage(ctx, from, limitBytes)

	// The last page should include every answered request, so catch up first. A replica that cannot catch up returns what
	// it has.
	if err == nil && page.GetNext() == 0 && b.CatchUp(ctx) == nil {
		return b.dumpPage(ctx, from, limitBytes)
	}
	return page, err
}

func (b served) dumpPage(ctx context.Context, from uint64, limitBytes int) (*pbftv1.DumpResponse, error) {
	return inspectExecutor(ctx, b.exec, func(e *execution.Engine) *pbftv1.DumpResponse {
		page := e.Dump(from, limitBytes)
		resp := &pbftv1.DumpResponse{First: e.HistoryFirst(), Next: page.Next, Begin: page.Begin, End: page.End}
		for i := range page.Entries {
			d := &page.Entries[i]
			resp.Entries = append(resp.Entries, &pbftv1.DumpEntry{Client: d.Client, Number: d.Number, Op: d.Op, N: d.N})
		}
		return resp
	})
}

// Complain passes a client's complaint about the primary to the core.
func (b served) Complain() {
	b.complaints.Add(1)

	// The second item returns the token once the event loop has taken the complaint.
	select {
	case b.inbox.asked <- struct{}{}:
		b.inbox.put(driver.Item{From: driver.FromSelf, Input: consensus.Input{Kind: consensus.InComplaint}})
		b.inbox.put(driver.Item{From: driver.FromSelf, Run: func() { <-b.inbox.asked }})
	default:
	}
}

// maxAsked bounds what callers may add to the event loop's own queue, where it stays even if they hang up. Further
// questions wait, and further complaints are dropped.
const maxAsked = 256

// askLoop runs f on the event loop and returns its result.
func askLoop[T any](ctx context.Context, r *Replica, f func() T) (answer T, err error) {
	select {
	case r.inbox.asked <- struct{}{}:
	case <-ctx.Done():
		return answer, ctx.Err()
	case <-r.halted:
		return answer, errStopping
	}

	// The channel is buffered, because the event loop must not wait for a caller that has given up.
	done := make(chan T, 1)
	run := func() {
		<-r.inbox.asked
		done <- f()
	}
	if !r.inbox.put(driver.Item{From: driver.FromSelf, Run: run}) {
		<-r.inbox.asked
		return answer, errStopping
	}

	return await(ctx, r, done)
}

// askExecutor runs f on the executor and returns its result. While the replica withholds its state, it returns an error
// instead.
func askExecutor[T any](ctx context.Context, x *executor, f func(*execution.Engine) T) (answer T, err error) {
	// The check runs on the executor, because the state may come into doubt while the query waits.
	var withheld error
	answer, err = inspectExecutor(ctx, x, func(e *execution.Engine) (answer T) {
		withheld = x.r.withheld()
		if withheld == nil {
			answer = f(e)
		}
		return answer
	})

	// After an error, the query may still be running, so withheld must not be read.
	if err != nil {
		return answer, err
	}
	return answer, withheld
}

// inspectExecutor is like askExecutor, but also runs f while the state is withheld. It is for the information that an
// operator needs in order to diagnose a halted replica.
func inspectExecutor[T any](ctx context.Context, x *executor, f func(*execution.Engine) T) (answer T, err error) {
	done := make(chan T, 1)
	if !x.askFor(x.Self, api.CallerName(ctx), 0, func() { done <- f(x.Engine) }) {
		return answer, errStopping
	}
	return await(ctx, x.r, done)
}

func await[T any](ctx context.Context, r *Replica, done <-chan T) (answer T, err error) {
	select {
	case answer = <-done:
		return answer, nil
	case <-ctx.Done():
		return answer, ctx.Err()
	case <-r.halted:
		return answer, errStopping
	}
}
