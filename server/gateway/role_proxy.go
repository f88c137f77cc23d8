package gateway

import (
	"cmp"
	"context"
	"errors"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

const (
	// lastAnswerTime is how long before the end of a stop a proxy gives up its calls, so that their errors still reach the
	// callers. Such an error holds the identity with which a write can be retried.
	lastAnswerTime = 2 * time.Second
	// finishInterval is how often a stopping proxy checks whether its work is done.
	finishInterval = 10 * time.Millisecond
)

// proxyRole is the role of the gateway in "pbft serve".
type proxyRole struct {
	s       *Server
	cluster StandIn
	front   doorKeeper
}

// isVerbatim reports whether an error is a status that a stand-in has worded for its caller, and wants left as it is.
func isVerbatim(err error) bool {
	return errors.As(err, new(interface{ Verbatim() }))
}

func (p proxyRole) idInCluster(client string) string { return p.cluster.ClientID(client) }
func (p proxyRole) asCaller(client string) string    { return p.cluster.CallerID(client) }

// rulesInForce ignores the proxy's configuration, which does not follow the cluster's.
func (p proxyRole) rulesInForce() (version, epoch uint64) { return p.cluster.Rules() }

// application prefers the cluster's word, because a client's file need not name the application.
func (p proxyRole) application() string {
	return cmp.Or(p.cluster.Application(), p.s.config().StateMachine)
}

// learnRules waits for the cluster if the proxy has not heard from it yet. The proxy would otherwise refuse keys.
func (p proxyRole) learnRules(ctx context.Context) error {
	if p.s.honoursKeys() || p.cluster.RecentBatch() != 0 {
		return nil
	}

	ctx, cancel := withHeadStart(ctx)
	defer cancel()
	if err := p.cluster.Consult(ctx); err != nil {
		return errNotSent(ctx, err)
	}
	return nil
}

func (p proxyRole) newDispenser() *dispenser {
	d := newDispenser(p.s.config().ClientWindow)
	d.open = p.cluster.OpenCounter
	p.front.OnNewKey(d.restart)
	return d
}

func (p proxyRole) awaitReplicas(ctx context.Context) { p.cluster.AwaitReplicas(ctx) }

func (p proxyRole) recentBatch(context.Context) (uint64, error) { return p.cluster.RecentBatch(), nil }

func (p proxyRole) prospects(ctx context.Context, client string) (unused uint64, refused bool) {
	return p.cluster.Prospects(ctx, client)
}

func (p proxyRole) submitGroup(g request.GroupView, _ consensus.Source, decided func(error)) consensus.Reason {
	return p.cluster.Forward(g, decided)
}

func (p proxyRole) offerGroup(
	ctx context.Context, g request.GroupView, _ consensus.Source, refuse func(coreRefusal),
) consensus.Reason {
	return p.front.ForwardFromStream(ctx, g, func(err error) {
		if err != nil {
			refuse(forwardedRefusal(err))
		}
	})
}

// accept does not wait for the cluster's decision, which a proxy learns only together with the result.
func (p proxyRole) accept(ctx context.Context, o *order) error {
	if err := p.s.checkLeap(ctx, o.client, o.number, o.op); err != nil {
		return err
	}

	p.s.noteOrder(ctx, o)
	if reason := p.cluster.Forward(o.group, func(error) {}); reason != consensus.OK {
		return p.s.refusalFor(reason).err()
	}
	return nil
}

// isSettled relies on the proxy's client, which has compared the operations of a request without a session.
func (proxyRole) isSettled(o *order, refusal *request.Result) bool {
	return refusal.Status == request.StatusRejected && o.named == 0
}

func (p proxyRole) anyOutcome(ctx context.Context, client string, number uint64) (agreement, error) {
	_, session, r, err := p.s.backend.Lookup(ctx, client, 0, number)
	if err != nil {
		return agreement{}, errUnavailable(ctx, err)
	}
	return agreement{session: session, result: r}, nil
}

// operationIn asks for the receipt, because a proxy's key may lack the right to read the log.
func (p proxyRole) operationIn(ctx context.Context, q *inquiry, _ uint64) ([]byte, error) {
	receipt, err := p.s.provenReceipt(ctx, q)
	return receipt.GetOp(), err
}

// fetchResult has nothing to add to what the proxy's client has found.
func (proxyRole) fetchResult(context.Context, string, *executedWrite) error { return nil }

// agreeing lists none, because a proxy would only name itself.
func (proxyRole) agreeing(*agreement) []uint32 { return nil }

func (p proxyRole) readQuorum(ctx context.Context, op []byte) ([]byte, error) {
	if result, ok := p.cluster.TryRead(ctx, op); ok {
		return result, nil
	}
	return nil, cmp.Or(ctx.Err(), errNoAgreement)
}

func (proxyRole) canProve() bool { return true }

func (p proxyRole) proveQuestion(ctx context.Context, q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	return p.cluster.Relay(ctx, q, nil)
}

func (proxyRole) relays(in *pbftv1.SubmitRequest) bool {
	return in.GetProve() && len(in.GetSignature()) > 0
}

func (p proxyRole) submitProved(ctx context.Context, in *pbftv1.SubmitRequest) (*pbftv1.SubmitResponse, error) {
	if !p.relays(in) {
		return api{Server: p.s}.submitWithReceipt(ctx, in)
	}

	ctx, cancel := withWait(ctx)
	defer cancel()
	proof, err := p.cluster.Relay(ctx, receiptQuestion(in, in.GetClient(), in.GetNumber()), in)
	r := proof.GetReceipt()
	return &pbftv1.SubmitResponse{
		Client: r.GetClient(), Session: in.GetSession(), Number: r.GetNumber(), Status: pbftv1.ReplyStatus_REPLY_STATUS_OK,
		N: r.GetN(), Result: r.GetResult(), Tombstone: r.GetTombstone(), Receipt: r, Outcome: proof.GetAnswer(),
		IdempotencyKey: in.IdempotencyKey,
	}, err
}

func (p proxyRole) proveReceipt(
	ctx context.Context, q *pbftv1.ProveRequest, _ *pbftv1.SubmitRequest, _ *pbftv1.SubmitResponse,
) (*pbftv1.ProveResponse, error) {
	return p.cluster.Relay(ctx, q, nil)
}

func (p proxyRole) askForFollower(ctx context.Context, q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	return p.cluster.Relay(ctx, q, nil)
}

func (p proxyRole) resume(ctx context.Context, s feed.Selection, from feed.Cursor, send func(*feed.Page) error) error {
	return p.cluster.Resume(ctx, s, from, send)
}

func (p proxyRole) checkServed(what string) error { return p.cluster.Unserved(what) }

func (p proxyRole) indexPage() indexPage {
	page := p.s.newIndexPage()
	page.About = "This is a proxy (pbft serve) for a Byzantine-fault-tolerant replication service."
	page.Access = "Callers need no key, because the proxy signs their requests with its own."
	if p.front.ChecksPasswords() {
		page.Access += ` They need a password: use "curl -u NAME:PASSWORD", or "authorization: Bearer NAME:PASSWORD".`
	}
	return page
}

func (p proxyRole) door() frontDoor { return p.front }

func (p proxyRole) dismisser() *ingress.Dismisser { return p.cluster.Dismisser() }

func (p proxyRole) sendsAway() bool { return p.cluster.Stopping() || p.dismisser().CutOff() != nil }

// limitCalls gives the calls as long as it can, because nobody else would finish their requests.
func (p proxyRole) limitCalls(ctx context.Context) (cancel func()) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return func() {}
	}

	giveUp := time.AfterFunc(time.Until(deadline)-lastAnswerTime, p.s.endCalls)
	return func() { giveUp.Stop() }
}

func (p proxyRole) finishOrders(ctx context.Context, delivered func() bool) {
	for p.cluster.Busy() || !delivered() {
		select {
		case <-time.After(finishInterval):
		case <-p.s.stopping:
			return
		case <-ctx.Done():
			return
		}
	}
}
