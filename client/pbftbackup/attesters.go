package pbftbackup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/server/backup"
)

const (
	// attestGrace is how long to wait for attestations that cannot change what is confirmed.
	attestGrace = 100 * time.Millisecond

	// A voter may keep a quorum waiting for a total of attestPatience, plus slowdown times as long as all other work has
	// taken. Without a total, it could take almost the whole timeout for every single batch.
	attestPatience = time.Minute
	slowdown       = 4

	// A replica that is unavailable may be restarting or lagging, so it is asked again for retryFor.
	retryFor   = 10 * time.Second
	retryPause = 250 * time.Millisecond
)

// attesters asks the voters of a backup's epoch what their histories hold. It keeps one attestation for each.
type attesters struct {
	*archive.Panel
	view *clusterview.View
	last uint64 // last is the last batch in the backup's state.

	calls   sync.WaitGroup
	answers chan quorum.Answer[*archive.Attestation] // answers has room for one answer from each voter.
	busy    quorum.Set

	began  time.Time       // began is when the work began, moved forward by the time that a quorum was kept waiting.
	delays []time.Duration // delays is how long each voter has kept a quorum waiting.

	suppliers []supplier

	failed   quorum.Set // failed holds the voters that are no longer asked.
	denied   quorum.Set // denied holds those of them that have refused the client's key.
	problems []error
}

func newAttesters(v *clusterview.View, h *backup.Header) *attesters {
	p := h.Panel()
	n := len(p.Keys)
	return &attesters{
		Panel: p, view: v, last: h.State.N, answers: make(chan quorum.Answer[*archive.Attestation], n),
		began: time.Now(), delays: make([]time.Duration, n), suppliers: make([]supplier, n),
		failed: p.Voters.Where(func(i int) bool { return i >= len(v.Conns) || v.Conns[i] == nil }),
	}
}

func (at *attesters) fail(i int, err error) {
	if at.failed.Has(i) {
		return
	}
	at.failed = at.failed.With(i)
	if clusterview.Denied(err) {
		at.denied = at.denied.With(i)
	}
	at.problems = append(at.problems,
		fmt.Errorf("history of replica %d at %s: %s", i, at.view.Addrs[i], clusterview.Describe(err)))
}

// next returns the first batch from n on that f+1 voters may attest.
func (at *attesters) next(n uint64) uint64 {
	next, ok := at.Voters.Earliest(func(i int) (uint64, bool) {
		return at.Latest[i].Next(n).N, !at.failed.Has(i) || at.Latest[i].Covers(n)
	})
	if !ok {
		return at.last + 1
	}
	return next
}

// find returns what the voters attest of batch n. It waits for a quorum, and for any others that could confirm more.
func (at *attesters) find(ctx context.Context, n uint64) (archive.Finding, error) {
	var asked quorum.Set
	var grace <-chan time.Time
	for ctx.Err() == nil {
		heard := at.Voters.Where(func(i int) bool { return at.Latest[i].Covers(n) })
		pending := at.Voters.Where(func(i int) bool { return !(heard | at.failed).Has(i) })
		found := at.Find(n, pending)
		decided := at.Voters.Decide(heard)

		switch {
		case found.Open || (!decided && pending != 0):
			for i := range (pending &^ at.busy).All() {
				asked = asked.With(i)
				at.busy = at.busy.With(i)
				at.calls.Go(func() {
					a, err := at.ask(ctx, i, n)
					at.answers <- quorum.Answer[*archive.Attestation]{Replica: i, Value: a, Err: err}
				})
			}
		case asked&at.busy == 0:
			return found, nil
		case grace == nil:
			grace = time.After(attestGrace)
		}

		began := time.Now()
		select {
		case a := <-at.answers:
			at.busy = at.busy.Without(a.Replica)
			if a.Err != nil {
				at.fail(a.Replica, a.Err)
			} else {
				at.Latest[a.Replica] = a.Value
			}
		case <-grace:
			asked = 0
		}
		if decided && found.Open {
			at.charge(pending, time.Since(began))
		}
	}
	return archive.Finding{}, context.Cause(ctx)
}

// charge records that some voters have kept a quorum waiting.
func (at *attesters) charge(late quorum.Set, d time.Duration) {
	at.began = at.began.Add(d)
	for i := range late.All() {
		at.delays[i] += d
		if at.delays[i] > attestPatience+slowdown*time.Since(at.began) {
			at.fail(i, fmt.Errorf("it has kept the backup waiting for %v", at.delays[i].Round(time.Second)))
		}
	}
}

// ask returns a voter's attestation for a range that begins at batch n. It may be called concurrently.
func (at *attesters) ask(ctx context.Context, i int, n uint64) (*archive.Attestation, error) {
	data, err := insist(ctx, partTimeout, func(ctx context.Context) ([]byte, error) {
		out, err := pbftv1.NewClusterServiceClient(at.view.Conns[i]).AttestHistory(ctx,
			&pbftv1.AttestHistoryRequest{First: n, Last: at.last, State: at.State[:]},
			grpc.MaxCallRecvMsgSize(archive.MaxAttestation))
		return out.GetAttestation(), err
	})
	if err != nil {
		return nil, err
	}
	a, err := at.Parse(data, nil)
	if err == nil && (a.Replica != i || a.First != n || a.Last > at.last) {
		err = errors.New("it sent an attestation that was not asked for")
	}
	return a, err
}

// insist makes a call with a timeout, and repeats it for a while if the replica is unavailable.
func insist(ctx context.Context, timeout time.Duration, call func(context.Context) ([]byte, error)) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for began := time.Now(); ; {
		data, err := call(ctx)
		code := status.Code(err)
		temporary := code == codes.Unavailable || code == codes.ResourceExhausted
		if !temporary || time.Since(began) > retryFor {
			return data, err
		}

		if !wait.Sleep(ctx, retryPause) {
			return nil, err
		}
	}
}
