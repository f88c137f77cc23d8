package gateway

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// handlers implements the methods of all services.
type handlers struct {
	pbftv1.UnimplementedCompatServiceServer
	pbftv1.UnimplementedClientServiceServer
	pbftv1.UnimplementedAdminServiceServer
	pbftv1.UnimplementedAccessServiceServer
	pbftv1.UnimplementedBackupServiceServer
	pbftv1.UnimplementedConfigurationServiceServer
	pbftv1.UnimplementedProposalServiceServer
	pbftv1.UnimplementedReceiptServiceServer
	pbftv1.UnimplementedTraceServiceServer
	*Server
	api.Queries
	*handoverService
	rehearsalService
}

// Submit orders one request and waits until f+1 replicas agree on its outcome. [api.Write] describes its errors.
func (a handlers) Submit(ctx context.Context, in *pbftv1.SubmitRequest) (*pbftv1.SubmitResponse, error) {
	w, err := a.port.ParseSubmit(ctx, in)
	if err != nil {
		return nil, err
	}

	e, err := a.execute(ctx, w)
	return a.port.AnswerSubmit(ctx, w, e, err)
}

// Order is like Submit, for callers without a library.
func (a handlers) Order(ctx context.Context, in *pbftv1.OrderRequest) (*pbftv1.OrderResponse, error) {
	w, err := a.port.ParseOrder(ctx, in)
	if err != nil {
		return nil, err
	}

	e, err := a.execute(ctx, w)
	return a.port.AnswerOrder(ctx, in, w, e, err)
}

// RequestViewChange passes a client's complaint about the primary on to the core.
func (a handlers) RequestViewChange(
	ctx context.Context, in *pbftv1.RequestViewChangeRequest,
) (*pbftv1.RequestViewChangeResponse, error) {
	return a.port.AnswerComplaint(ctx, in, a.backend.Complain)
}

// GetClientInfo returns a client's window as this replica sees it.
func (a handlers) GetClientInfo(ctx context.Context,
	in *pbftv1.GetClientInfoRequest) (*pbftv1.GetClientInfoResponse, error) {
	if err := a.mayCount(ctx, in.GetClient()); err != nil {
		return nil, err
	}

	ctx, cancel := api.WithWait(ctx)
	defer cancel()
	low, next, last, err := a.backend.ClientInfo(ctx, in.GetClient())
	if err != nil {
		return nil, api.Unavailable(ctx, err)
	}

	out := &pbftv1.GetClientInfoResponse{Client: in.GetClient(), Low: low, Next: next, LastExecuted: last}
	if in.GetSession() != 0 {
		own, others := a.sessions.areOpen(sessionKey{client: in.GetClient(), session: in.GetSession()})
		out.SessionOpen = &own
		out.OthersOpen = &others
	}
	if a.collector.busy(in.GetClient()) {
		out.Busy = new(true)
	}
	if err := a.listIDs(ctx, in, out); err != nil {
		return nil, err
	}

	a.reserveNumber(ctx, in.GetClient(), next)
	a.reportAllowance(ctx, in.GetClient())
	return out, nil
}

// GetOutcome asks all replicas for a request's outcome until f+1 agree.
func (a handlers) GetOutcome(ctx context.Context, in *pbftv1.GetOutcomeRequest) (*pbftv1.GetOutcomeResponse, error) {
	if err := api.CheckNumber("number", in.GetNumber()); err != nil {
		return nil, err
	}
	if err := a.maySee(ctx, in.GetClient()); err != nil {
		return nil, err
	}

	ctx, cancel := api.WithWait(ctx)
	defer cancel()
	q := inquiry{
		client: in.GetClient(), number: in.GetNumber(), named: in.GetSession(), since: in.GetSince(),
		op: in.GetOp(), hasOp: in.Op != nil,
	}
	found, err := a.decide(ctx, &q, request.StatusNotExecuted)
	if err != nil {
		return nil, errUndecided(ctx, err)
	}

	// The key may have been revoked during the wait.
	if err := a.maySeeNow(ctx, in.GetClient()); err != nil {
		return nil, err
	}

	return a.port.AnswerOutcome(in, api.Verdict{
		Session: found.session, Result: found.result, Replicas: found.replicas, Closed: found.closed,
	}), nil
}

// GetConfiguration returns the configurations of the current epoch and the next one, and any proofs that the caller
// asks for.
func (a handlers) GetConfiguration(ctx context.Context,
	in *pbftv1.GetConfigurationRequest) (*pbftv1.GetConfigurationResponse, error) {
	if err := a.mayFollow(ctx); err != nil {
		return nil, err
	}

	out, err := api.Ask(ctx, a.backend.Configuration)
	if err == nil && in.ProofsAfter != nil {
		out.Proofs, out.MoreProofs = a.backend.Proofs(in.GetProofsAfter())
	}
	return out, err
}

// These are the limits of Dump. The proto file documents them.
const (
	defaultDump = 1 << 20
	maxDump     = 4 << 20
	// maxDumpBytes bounds the entries of a dump, so that the whole response fits into maxDump bytes.
	maxDumpBytes = maxDump - 1<<10
)

// GetStatus returns the replica's status.
func (a handlers) GetStatus(ctx context.Context, _ *pbftv1.GetStatusRequest) (*pbftv1.GetStatusResponse, error) {
	if err := a.mayWatch(ctx, statusRights); err != nil {
		return nil, err
	}
	return api.Ask(ctx, a.backend.Status)
}

// ListLog returns executed batches.
func (a handlers) ListLog(ctx context.Context, in *pbftv1.ListLogRequest) (*pbftv1.ListLogResponse, error) {
	return a.port.AnswerLog(ctx, in, a.backend.Log)
}

// Dump returns executed requests.
func (a handlers) Dump(ctx context.Context, in *pbftv1.DumpRequest) (*pbftv1.DumpResponse, error) {
	limit, err := a.port.MayList(ctx, request.RightHistory, "limit_bytes", in.GetLimitBytes(), defaultDump, maxDump)
	if err != nil {
		return nil, err
	}
	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.DumpResponse, error) {
		return a.backend.Dump(ctx, in.GetFrom(), min(limit, maxDumpBytes))
	})
}

// GetTrace returns parts of the replica's trace.
func (a handlers) GetTrace(ctx context.Context, in *pbftv1.GetTraceRequest) (*pbftv1.GetTraceResponse, error) {
	if err := a.mayRead(ctx); err != nil {
		return nil, err
	}
	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.GetTraceResponse, error) { return a.backend.Trace(ctx, in) })
}
