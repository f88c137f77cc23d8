package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Open returns a client for one process of a service, given the paths of the cluster's configuration and of the key
// file that "pbft grant" has written. keyFile is empty if clients have no keys in the cluster. Any number of processes
// may open the same key file; see [Options.Service].
//
// Like [New], Open connects in the background, so it does not fail if the cluster is unreachable.
func Open(configFile, keyFile string) (*Client, error) {
	cfg, err := config.Load(configFile)
	if err != nil {
		return nil, err
	}

	o := FromConfig(cfg)
	o.Service = true
	if keyFile == "" && o.Signed {
		return nil, fmt.Errorf("pbftclient: clients sign their requests in the cluster of %s, so Open needs a key file: "+
			`an administrator creates one with "pbft grant NAME --key-file FILE"`, configFile)
	}
	if keyFile == "" {
		return New(o)
	}

	if o.Signer, o.ClientID, err = ReadSigner(keyFile, nil); err != nil {
		return nil, err
	}
	if o.ClientID == "" {
		return nil, fmt.Errorf("pbftclient: %s does not say to which name its key was granted: "+
			"use New, and set Options.ClientID and Options.Service", keyFile)
	}
	return New(o)
}

// A writer chooses the client ids and the numbers of new requests. A Session keeps to its own id, and a service does
// not.
type writer interface {
	// prepare begins whatever the first request would have to wait for.
	prepare()
	// submit is Submit, but does not check the result.
	submit(ctx context.Context, op []byte) (Result, error)
	// attemptKeyed sends a new request with an idempotency key. It calls dated once it has done all other waiting.
	attemptKeyed(ctx context.Context, dated func() draft) attempt
	// moveOn prepares for the next attempt after one has lost its number, or returns why there can be none.
	moveOn(ctx context.Context, lost error, expiries int) error
}

// writer returns what numbers the requests of the client's own methods.
func (c *Client) writer() writer {
	if c.service != nil {
		return c.service
	}
	return c.first
}

// prepare implements writer.
func (v *service) prepare() {
	v.c.mu.Lock()
	defer v.c.mu.Unlock()
	if v.current == nil && !v.c.closed {
		v.beginSearch()
	}
}

// submit implements writer.
func (v *service) submit(ctx context.Context, op []byte) (Result, error) {
	for {
		// After any other error, the operation may have been executed, or may still be.
		r, err := v.submitUnmoved(ctx, op, nil)
		if !errors.Is(err, ErrNumberReused) {
			return r, err
		}
	}
}

// submitUnmoved orders op under a single id and number, which it passes to announce unless that is nil. The result
// names them even if there is an error.
func (v *service) submitUnmoved(ctx context.Context, op []byte, announce func(RequestID)) (Result, error) {
	t, err := v.hold(ctx)
	if err != nil {
		return Result{}, err
	}
	defer t.release()

	// An expired number may have executed the operation before it was closed.
	a := v.attempt(ctx, t, draft{op: op}, announce)
	if errors.Is(a.err, ErrExpired) {
		a.result, a.err = t.settleRequest(ctx, a.id, op, a.err)
	}

	a.result.Client = a.id.Client
	a.result.Number = a.id.Number
	a.result.Session = a.id.Session
	return a.result, a.err
}

// SubmitAnnounced implements privateapi.Client.
func (p privateClient) SubmitAnnounced(
	ctx context.Context, op []byte, announce func(privateapi.RequestID),
) (privateapi.Result, error) {
	r, err := p.c.service.submitUnmoved(ctx, op, func(id RequestID) { announce(privateapi.RequestID(id)) })
	return privateapi.Result(r), err
}

// attemptKeyed implements writer.
func (v *service) attemptKeyed(ctx context.Context, dated func() draft) attempt {
	t, err := v.hold(ctx)
	if err != nil {
		return attempt{err: err}
	}
	defer t.release()

	v.c.learnBatch(ctx, t.id)
	return v.attempt(ctx, t, dated(), nil)
}

// moveOn implements writer. The attempt has given its id up already.
func (*service) moveOn(context.Context, error, int) error { return nil }

// submitRead is like Session.submitRead.
func (v *service) submitRead(ctx context.Context, op []byte, kind request.Kind) (Result, error) {
	if kind == request.KindOperation {
		return v.submit(ctx, op)
	}

	t, err := v.hold(ctx)
	if err != nil {
		return Result{}, err
	}
	defer t.release()

	a := v.attempt(ctx, t, draft{op: op, kind: kind}, nil)
	if lostNumber(a.err) {
		return Result{}, errAgain
	}
	return a.result, a.err
}

// attempt sends a new request during a tenure, and ends the tenure if its id has turned out to be unusable.
func (v *service) attempt(ctx context.Context, t *tenure, d draft, announce func(RequestID)) (a attempt) {
	if t.isClaimed() && announce == nil {
		a = t.attemptNext(ctx, d)
	} else {
		a = t.attemptAlone(ctx, d, announce)
	}

	refused, _ := errors.AsType[*RefusedError](a.err)
	if t.isClaimed() && (lostNumber(a.err) || (refused != nil && refused.Reason == "UNAUTHENTICATED")) {
		v.giveUp(t, a.err)
	}
	return a
}

// attemptAlone sends a request that does not share its signature with others, so that its id is known in advance.
func (t *tenure) attemptAlone(ctx context.Context, d draft, announce func(RequestID)) attempt {
	number, done, err := t.takeNumber(ctx)
	if err != nil {
		return attempt{err: err}
	}
	defer done()

	id := t.newID(number)
	if announce != nil {
		announce(id)
	}
	return t.attemptInTemporary(ctx, id, d)
}

// takeNumber returns a number that none of the client's later requests closes before done is called.
func (t *tenure) takeNumber(ctx context.Context) (number uint64, done func(), err error) {
	if t.isClaimed() {
		place, err := t.reserve(ctx, nil)
		if err != nil {
			return 0, nil, err
		}
		return place.Number, func() { t.free(place) }, nil
	}

	done = func() {}
	if !privateapi.IsRenewal(ctx) {
		if wait.Send(ctx, t.places, struct{}{}) != nil {
			return 0, nil, t.c.notAsked(ctx)
		}
		done = func() { <-t.places }
	}

	if number, err = t.c.reserveNumber(ctx, t.id, request.ToStore, math.MaxUint32); err != nil {
		done()
		return 0, nil, err
	}
	return number, done, nil
}
