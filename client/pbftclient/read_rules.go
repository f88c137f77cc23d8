package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A read is ordered as a request of request.KindRead, which cannot write. If the cluster's rules or its application
// predate that kind, the read can only be submitted like a write. The client then first refuses what is known to write.

// readRules is what the client knows about the way in which one epoch orders reads. It is guarded by the client's
// mutex. If nothing is known, the client tries request.KindRead, which is always safe.
type readRules struct {
	epoch     uint64
	known     bool
	kv        bool // kv is set if the application is kv, whose operations the client understands.
	tooOld    bool // tooOld is set if the rules predate request.KindRead.
	onlyApply bool // onlyApply is set if the application does not tell reads from writes.
}

// noteReadRules records the settings of an epoch that a quorum has confirmed.
func (c *Client) noteReadRules(found membership.Resolution) {
	latest, err := found.Latest()
	if err != nil {
		return
	}

	c.app.Store(new(latest.Config.StateMachine))

	c.mu.Lock()
	defer c.mu.Unlock()
	c.readRules = readRules{
		epoch:  found.Cluster.Epoch(),
		known:  true,
		kv:     latest.Config.StateMachine == "kv",
		tooOld: latest.Config.RulesVersion < rules.OrderedReadsSince,
	}
}

// currentReadRules returns the rules of the client's epoch. A client without a key learns them only now.
func (c *Client) currentReadRules(ctx context.Context) readRules {
	current := func() (readRules, *membership.Cluster) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.readRules.epoch < c.epoch {
			c.readRules = readRules{epoch: c.epoch}
		}
		return c.readRules, c.known.Named(c.cluster)
	}

	r, cluster := current()
	if r.known {
		return r
	}

	// The client may not reach a quorum.
	ctx, cancel := context.WithTimeout(ctx, maxSilence)
	defer cancel()
	if found, err := (membership.Resolver{Dialer: c.dialer(), Grace: confirmGrace}).Resolve(ctx, cluster); err == nil {
		c.noteReadRules(found)
	}
	r, _ = current()
	return r
}

// orderRead has a read ordered by calling submit. It returns errAgain if the read has found no room.
func (s *Session) orderRead(ctx context.Context, op []byte, submit func(request.Kind) (Result, error)) (Result, error) {
	c := s.c
	if err := c.awaitSettled(ctx); err != nil {
		return Result{}, err
	}
	now := c.currentReadRules(ctx)
	if now.kv && kvop.IsWrite(op) {
		return Result{}, ErrNotARead
	}

	if !now.tooOld && !now.onlyApply {
		r, err := submit(request.KindRead)
		answer, verdict := request.ParseReadResult(r.Value)

		// Whatever becomes of the request, it has no effect, so a refusal needs no proof that it was not executed.
		unknown, unanswered := errors.AsType[*UnknownError](err)
		if unanswered && unknown.refusal != nil {
			err = unknown.refusal
			unanswered = false
		}

		switch {
		case unanswered:
			return Result{}, fmt.Errorf("%w: %w (%s)", ErrNotSent, unknown.Cause, unknown.state)
		case request.Lacks(err, request.RightSubmit) && s.isKnownToWrite(ctx, op):
			return Result{}, ErrNotARead
		case refusesKind(err): // The client could not learn the rules, or their epoch has yet to begin.
		case err != nil:
			return Result{}, err
		case r.Gone, verdict == request.Again:
			return Result{}, errAgain
		case verdict == request.Writes:
			return Result{}, ErrNotARead
		case verdict == request.Answered:
			r.Value = answer
			return r, nil
		default:
			now.onlyApply = true
			c.noteOnlyApply(now.epoch)
		}
	}

	if !now.onlyApply && s.isKnownToWrite(ctx, op) {
		return Result{}, ErrNotARead
	}
	r, err := submit(request.KindOperation)
	if err == nil && now.kv && (r.Gone || kvop.IsBatchFull(r.Value)) { // This operation is known not to write.
		return Result{}, errAgain
	}
	return r, err
}

// refusesKind reports whether err may mean that the replicas accept no ordered reads. If it has another cause, the
// replicas refuse an ordinary request too.
func refusesKind(err error) bool {
	refusal, ok := errors.AsType[*RefusedError](err)
	return ok && (refusal.Reason == "INVALID" || strings.Contains(refusal.Message, phrase.NoOrderedReads))
}

func (c *Client) noteOnlyApply(epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readRules.epoch == epoch {
		c.readRules.onlyApply = true
	}
}

// isKnownToWrite reports whether the replicas say that op would change the state. They may be unable to tell.
func (s *Session) isKnownToWrite(ctx context.Context, op []byte) bool {
	r, _ := s.askRead(ctx, request.AskIfWrites(op), readGoal{kind: orFail})
	return request.SaysWrites(r.Value)
}
