package gateway

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// api implements the methods of all services except those for following, handovers and rehearsals.
type api struct {
	pbftv1.UnimplementedCompatServiceServer
	pbftv1.UnimplementedClientServiceServer
	pbftv1.UnimplementedAdminServiceServer
	pbftv1.UnimplementedAccessServiceServer
	pbftv1.UnimplementedBackupServiceServer
	pbftv1.UnimplementedConfigurationServiceServer
	pbftv1.UnimplementedProposalServiceServer
	pbftv1.UnimplementedReceiptServiceServer
	pbftv1.UnimplementedReadServiceServer
	pbftv1.UnimplementedTraceServiceServer
	pbftv1.UnimplementedClusterServiceServer
	*Server
	json bool // json is set on the instance that serves JSON callers.
}

var submitFields = fieldNames{number: "number", op: "op", replyURL: "reply_url", clientTime: "client_time"}

// Submit orders one request and waits until f+1 replicas agree on its outcome. The code of an error says what became of
// the request:
//   - After ALREADY_EXISTS, it was not executed and never will be: another request has used or closed the number.
//   - After OUT_OF_RANGE, it may have been executed: the number is closed, and the replicas cannot tell. With
//     the reason RESULT_GONE, it was executed.
//   - After FAILED_PRECONDITION with the reason REFUSED, it was executed, and the application has refused it.
//   - After DEADLINE_EXCEEDED, it may have been executed, or may still be.
//   - Any other code means that this call has not passed it on, though an earlier one may have. A caller cannot rely on
//     that for UNAVAILABLE, which its own library also reports for a broken connection.
func (a api) Submit(ctx context.Context, in *pbftv1.SubmitRequest) (*pbftv1.SubmitResponse, error) {
	if in.GetClient() == "" && len(in.GetOp()) == 0 { // An empty message is a mistake, and must not be executed.
		return nil, invalid("op", "is missing: give the operation to execute")
	}

	ctx, end := a.signing.expectProof(ctx, a.proofsOf(in)...)
	defer end()

	key, err := a.idempotencyKey(ctx, in)
	switch {
	case err != nil:
		return nil, err
	case key != "" && !a.role.relays(in):
		return a.submitKeyed(ctx, in, key)
	}

	unnamed := in.GetClient() == ""
	var out *pbftv1.SubmitResponse
	var result request.Result
	send := func(ctx context.Context) (n uint64, await func() (uint64, error), err error) {
		if in.GetProve() {
			out, err = a.role.submitProved(ctx, in)
		} else {
			out, result, err = a.submitPlain(ctx, in)
		}
		return out.GetN(), nil, err
	}
	if err := a.withIdentity(ctx, in, submitFields, send); err != nil {
		return nil, a.adviseRetry(ctx, err, in, in, unnamed)
	}

	if !in.GetProve() {
		return a.concludeSubmit(ctx, in, out, result)
	}

	out.Warning = a.withRemedy(nil, in.GetOp(), out.GetResult())
	if out.GetTombstone() != nil && in.GetKind() != pbftv1.RequestKind_REQUEST_KIND_READ {
		out.Warning = new(idempotency.ExplainGone)
	}
	return out, nil
}

// concludeSubmit answers for an executed request whose caller has neither a key nor asked for a proof.
func (a api) concludeSubmit(
	ctx context.Context, in *pbftv1.SubmitRequest, out *pbftv1.SubmitResponse, result request.Result,
) (*pbftv1.SubmitResponse, error) {
	if in.GetKind() == pbftv1.RequestKind_REQUEST_KIND_READ {
		if err := openRead(&result); err != nil {
			return nil, err
		}
	}

	e := a.recoverResult(ctx, in.GetClient(), in.GetOp(), result)
	if e.isBlank() {
		return nil, errResultGone(in.GetClient(), &e.result)
	}

	out.Result = e.result.Value
	out.Tombstone = nil
	out.Warning = a.withRemedy(nil, in.GetOp(), out.GetResult())
	if e.refused {
		return nil, a.errRefusedWrite(in.GetOp(), e, in.GetClient(), "", out)
	}
	return out, nil
}

// submitPlain orders a request that has an identity, and adds no receipt. It also returns the result as it was agreed.
func (a api) submitPlain(
	ctx context.Context, in *pbftv1.SubmitRequest,
) (*pbftv1.SubmitResponse, request.Result, error) {
	order, err := a.newOrder(ctx, in, submitFields)
	if err != nil {
		return nil, request.Result{}, err
	}

	// The signature has been verified, so the request can now be charged to its signer, even if a stranger brought it.
	if a.auth != nil {
		if err := a.signedBy(ctx, a.holderOf(order.group.Signer())); err != nil {
			return nil, request.Result{}, err
		}
	}

	agreed, err := a.submit(ctx, order)
	if err != nil {
		return nil, request.Result{}, err
	}

	out := &pbftv1.SubmitResponse{
		Client: order.client, Session: cmp.Or(order.named, request.ShortSession(agreed.session)), Number: order.number,
		Status: pbftv1.ReplyStatus(agreed.result.Status), N: agreed.result.N,
		View: a.backend.Info().View, Replicas: a.role.agreeing(&agreed),
		Result: agreed.result.Value, Tombstone: tombstoneOf(&agreed.result),
	}
	return out, agreed.result, nil
}

// tombstoneOf returns the tombstone of a result of which only the digest is left, and otherwise nil.
func tombstoneOf(r *request.Result) *pbftv1.Tombstone {
	if !r.Tombstone {
		return nil
	}
	return &pbftv1.Tombstone{Digest: r.Digest[:], Size: r.Size}
}

// GetClientInfo returns a client's window as this replica sees it.
func (a api) GetClientInfo(ctx context.Context,
	in *pbftv1.GetClientInfoRequest) (*pbftv1.GetClientInfoResponse, error) {
	if err := a.mayCount(ctx, in.GetClient()); err != nil {
		return nil, err
	}

	ctx, cancel := withWait(ctx)
	defer cancel()
	low, next, last, err := a.backend.ClientInfo(ctx, in.GetClient())
	if err != nil {
		return nil, errUnavailable(ctx, err)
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
func (a api) GetOutcome(ctx context.Context, in *pbftv1.GetOutcomeRequest) (*pbftv1.GetOutcomeResponse, error) {
	if err := checkNumber("number", in.GetNumber()); err != nil {
		return nil, err
	}
	if err := a.maySee(ctx, in.GetClient()); err != nil {
		return nil, err
	}

	ctx, cancel := withWait(ctx)
	defer cancel()
	q := inquiry{
		client: in.GetClient(), number: in.GetNumber(), named: in.GetSession(), since: in.GetSince(),
		op: in.GetOp(), hasOp: in.Op != nil,
	}
	found, err := a.decide(ctx, &q, request.StatusNotExecuted)
	if err == nil && found.result.Status == request.StatusNotExecuted {
		err = a.checkCallersForm(ctx, in.GetClient(), in.GetNumber())
	}
	if err != nil {
		return nil, errUndecided(ctx, err)
	}

	// The key may have been revoked during the wait.
	if err := a.maySeeNow(ctx, in.GetClient()); err != nil {
		return nil, err
	}

	// NOT_EXECUTED leaves a request's fate open, so one that has missed its number is reported as rejected.
	numberOnly := q.named == 0 && !q.hasOp
	if found.result.Status == request.StatusNotExecuted && found.closed && !numberOnly {
		found.result.Status = request.StatusRejected
	}

	out := &pbftv1.GetOutcomeResponse{
		Client: in.GetClient(), Session: cmp.Or(in.GetSession(), request.ShortSession(found.session)), Number: in.GetNumber(),
		Status: pbftv1.ReplyStatus(found.result.Status), N: found.result.N, Replicas: a.role.agreeing(&found.agreement),
		Final: new(found.isFinal()), NumberOnly: &numberOnly,
		Result: found.result.Value, Tombstone: tombstoneOf(&found.result),
	}
	if found.result.Status == request.StatusOK && found.result.Tombstone {
		out.Warning = new(idempotency.ExplainGone)
	}

	// The look-up itself has succeeded. Only the operation tells a refusal from a stored value.
	if found.result.Status == request.StatusOK && !found.result.Tombstone && q.hasOp {
		out.Refused = new(a.refuses(q.op, found.result.Value))
	}
	return out, nil
}

// GetConfiguration returns the configurations of the current epoch and the next one, and any proofs that the caller
// asks for.
func (a api) GetConfiguration(ctx context.Context,
	in *pbftv1.GetConfigurationRequest) (*pbftv1.GetConfigurationResponse, error) {
	if err := a.mayFollow(ctx); err != nil {
		return nil, err
	}

	out, err := answer(ctx, a.backend.Configuration)
	if err == nil && in.ProofsAfter != nil {
		out.Proofs, out.MoreProofs = a.backend.Proofs(in.GetProofsAfter())
	}
	return out, err
}

// These are the limits of the admin service. The proto file documents them.
const (
	defaultLogLimit = 16
	maxLogLimit     = 256
	// maxLogBytes bounds a ListLog response, because gRPC clients accept only 4 MiB by default.
	maxLogBytes = 3 << 20
	defaultDump = 1 << 20
	maxDump     = 4 << 20
	maxGrants   = 1000
	// maxDumpBytes bounds the entries of a dump, so that the whole response fits into maxDump bytes.
	maxDumpBytes = maxDump - 1<<10
)

// GetStatus returns the replica's status.
func (a api) GetStatus(ctx context.Context, _ *pbftv1.GetStatusRequest) (*pbftv1.GetStatusResponse, error) {
	if err := a.mayWatch(ctx, statusRights); err != nil {
		return nil, err
	}
	return answer(ctx, a.backend.Status)
}

// ListLog returns executed batches.
func (a api) ListLog(ctx context.Context, in *pbftv1.ListLogRequest) (*pbftv1.ListLogResponse, error) {
	limit, err := a.mayList(ctx, request.RightHistory, "limit", in.GetLimit(), defaultLogLimit, maxLogLimit)
	if err != nil {
		return nil, err
	}

	out, err := answer(ctx, func(ctx context.Context) (*pbftv1.ListLogResponse, error) {
		return a.backend.Log(ctx, in.GetFrom(), limit)
	})
	if err != nil {
		return nil, err
	}

	// Truncate the response at maxLogBytes, but keep at least one entry. The caller continues after the last entry that
	// it gets.
	size := 0
	for i, entry := range out.GetEntries() {
		size += proto.Size(entry)
		if size > maxLogBytes && i > 0 {
			out.Entries = out.Entries[:i]
			break
		}

		// Released Go clients ask for a single batch, and then expect ids without the proxy's prefix.
		for _, r := range entry.GetRequests() {
			r.Client = a.listedAs(r.GetClient(), limit)
			r.Session = a.loggedSession(r.GetSession())
		}
	}
	return out, nil
}

// Dump returns executed requests.
func (a api) Dump(ctx context.Context, in *pbftv1.DumpRequest) (*pbftv1.DumpResponse, error) {
	limit, err := a.mayList(ctx, request.RightHistory, "limit_bytes", in.GetLimitBytes(), defaultDump, maxDump)
	if err != nil {
		return nil, err
	}
	return answer(ctx, func(ctx context.Context) (*pbftv1.DumpResponse, error) {
		return a.backend.Dump(ctx, in.GetFrom(), min(limit, maxDumpBytes))
	})
}

// mayList checks that the caller has the given right, and returns the limit to apply to a list. The requested limit
// must not exceed most. If it is 0, mayList returns usual.
func (a api) mayList(
	ctx context.Context, right request.Rights, field string, requested uint32, usual, most int,
) (int, error) {
	if err := a.may(ctx, right); err != nil {
		return 0, err
	}

	if requested > uint32(most) {
		return 0, invalid(field, "is %d, but must be between 1 and %d, or 0 for the default of %d", requested, most, usual)
	}
	return cmp.Or(int(requested), usual), nil
}

// answer queries the backend within the call's deadline.
func answer[T any](ctx context.Context, ask func(context.Context) (*T, error)) (*T, error) {
	ctx, cancel := withWait(ctx)
	defer cancel()

	out, err := ask(ctx)
	if err != nil {
		return nil, errUnavailable(ctx, err)
	}
	return out, nil
}
