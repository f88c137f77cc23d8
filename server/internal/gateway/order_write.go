package gateway

import (
	"cmp"
	"context"

	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file has the write of a unary or JSON caller executed.

// execute returns the execution of a write, or nil if it has merely accepted the write. If only the proof is missing,
// it returns both the execution and an error.
func (s *Server) execute(ctx context.Context, w *api.Write) (*api.Execution, error) {
	if w.GetProve() && !s.config().Keyed() {
		return nil, errNoKeys
	}

	r, err := s.port.CheckWrite(w)
	if err == nil && s.auth == nil {
		err = api.CheckUnreserved(w.GetClient(), w.GetClient())
	}
	if err != nil {
		return nil, err
	}

	ctx, end := s.signing.expectProof(ctx, s.proofsOf(w.SubmitRequest)...)
	defer end()

	c := &writeCall{Server: s, w: w, request: r}
	if w.Key != "" {
		return c.executeKeyed(ctx)
	}
	return c.executeUnkeyed(ctx)
}

// A writeCall is a write whose fields have been checked.
type writeCall struct {
	*Server

	w       *api.Write
	request request.Request // request is w as it is ordered, apart from its number and its key.

	recorded bool // recorded is set once the outcome has been taken from the key's record.
}

// executeUnkeyed is the part of execute for a write without an idempotency key.
func (c *writeCall) executeUnkeyed(ctx context.Context) (*api.Execution, error) {
	// All attempts and the proof share one deadline. Unless the caller has chosen the number, it needs the error, which
	// says how to retry.
	waiting := ctx
	if c.w.Unnamed || c.w.GetProve() {
		var cancel context.CancelFunc
		waiting, cancel = context.WithDeadline(ctx, api.Deadline(ctx, c.w.Unnamed))
		defer cancel()
	}

	e, err := c.orderUnderIdentity(waiting)
	switch {
	case e == nil || err != nil:
		return nil, err
	case c.w.GetProve():
		return e, c.addReceipt(waiting, c.w.SubmitRequest, e)
	case c.request.Kind == request.KindRead:
		return e, api.OpenRead(&e.Result)
	case e.Result.Tombstone:
		// The history may have a result that the client table has dropped. If not, the caller is told that it is gone.
		ctx, cancel := api.WithWait(ctx)
		defer cancel()
		_ = c.fetchResult(ctx, e)
	}
	return e, nil
}

// orderUnderIdentity orders a write without an idempotency key, and leaves its result as it was agreed.
func (c *writeCall) orderUnderIdentity(ctx context.Context) (e *api.Execution, err error) {
	err = c.withIdentity(ctx, func(ctx context.Context) (await func() error, err error) {
		e, await, err = c.orderOnce(ctx)
		return await, err
	})
	return e, err
}

// orderOnce sends a request that has an identity. If it merely accepts the request, there is no execution yet. It then
// returns a function that waits for the outcome, provided that this server has chosen the identity.
func (c *writeCall) orderOnce(ctx context.Context) (e *api.Execution, await func() error, err error) {
	o, err := c.newOrder(ctx, c.w.SubmitRequest, nil)
	if err != nil {
		return nil, nil, err
	}

	if c.w.MayAccept && c.expectsReplies(ctx, o) {
		if c.w.Unnamed {
			await, err = c.acceptAndFollow(ctx, o)
		} else {
			err = c.accept(ctx, o)
		}
		return nil, await, err
	}

	agreed, err := c.submit(ctx, o)
	if err != nil {
		return nil, nil, err
	}
	return o.execution(&agreed), nil, nil
}

// execution describes an order on whose outcome the replicas have agreed.
func (o *order) execution(a *agreement) *api.Execution {
	return &api.Execution{
		Client: o.client, InCluster: o.client, Session: cmp.Or(o.named, request.ShortSession(a.session)),
		Result: a.result, Replicas: a.replicas,
	}
}

// expectsReplies reports whether a request can be expected to cause replies to its URL. That is no verdict on it: if
// there is any doubt, the caller simply waits for the outcome, as if it had named no URL.
func (s *Server) expectsReplies(ctx context.Context, o *order) bool {
	ctx, cancel := api.WithWait(ctx)
	defer cancel()

	_, _, result, err := s.backend.Lookup(ctx, o.client, o.group.Session, o.number)
	return err == nil && (result.Status == request.StatusOK || result.Status == request.StatusNotExecuted)
}

// accept passes a request on, without waiting for its execution.
func (s *Server) accept(ctx context.Context, o *order) error {
	ctx, cancel := api.WithWait(ctx)
	defer cancel()
	return s.admit(ctx, o)
}

// acceptAndFollow is like accept, but also returns a function that waits for the outcome. The dispenser needs that, or
// it would let later requests close this one's number.
func (s *Server) acceptAndFollow(ctx context.Context, o *order) (await func() error, err error) {
	var agreed agreement
	var failure error
	accepted := make(chan struct{})
	ended := make(chan struct{})

	begin := func() error {
		err := s.accept(ctx, o)
		if err == nil {
			accepted <- struct{}{}
		}
		return err
	}
	ask := func() { s.backend.FetchReplies(o.client, o.group.Session, o.number) }

	s.port.Go(func() {
		defer close(ended)
		following, cancel := context.WithTimeout(context.Background(), api.MaxWait)
		defer cancel()

		agreed, failure = s.collect(following, waitKey{client: o.client, number: o.number}, o.group.Session, begin, ask)
		if failure == nil {
			failure = s.port.OutcomeError(following, &agreed.result, o.client)
		}
	})

	select {
	case <-ended:
		return nil, failure
	case <-accepted:
	}
	return func() error {
		<-ended
		return failure
	}, nil
}
