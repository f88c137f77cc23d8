package gateway

import (
	"cmp"
	"context"
	"encoding/base64"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/identity"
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

// Submit orders one request and waits until f+1 replicas agree on its outcome. The code of an error says what became of
// the request:
//   - It was not executed after INVALID_ARGUMENT, PERMISSION_DENIED (the reply host is not allowed), ALREADY_EXISTS
//     (another request used or closed the number), RESOURCE_EXHAUSTED or UNAVAILABLE. The last two carry RetryInfo.
//   - It may have been executed after OUT_OF_RANGE (the number is closed, and the replicas cannot tell).
//   - It may have been executed, or may still be, after DEADLINE_EXCEEDED (the outcome is unknown).
func (a api) Submit(ctx context.Context, in *pbftv1.SubmitRequest) (*pbftv1.SubmitResponse, error) {
	if in.GetProve() {
		return a.submitProved(ctx, in)
	}
	return a.submitPlain(ctx, in)
}

// submitPlain is like Submit, but never adds a receipt.
func (a api) submitPlain(ctx context.Context, in *pbftv1.SubmitRequest) (*pbftv1.SubmitResponse, error) {
	order, err := a.newOrder(ctx, in, fieldNames{
		number:     "number",
		op:         "op",
		replyURL:   "reply_url",
		clientTime: "client_time",
	})
	if err != nil {
		return nil, err
	}

	// The signature has been verified, so the request can now be charged to its signer, even if a stranger brought it.
	if a.auth != nil {
		if err := a.signedBy(ctx, a.holderOf(order.group.Signer())); err != nil {
			return nil, err
		}
	}

	agreed, err := a.submit(ctx, order)
	if err != nil {
		return nil, err
	}

	out := &pbftv1.SubmitResponse{
		Client: order.client, Session: cmp.Or(order.named, identity.Short(order.group.Session)), Number: order.number,
		Status: pbftv1.ReplyStatus(agreed.result.Status), N: agreed.result.N,
		View: a.backend.Info().View, Replicas: a.witnesses(&agreed),
	}
	out.Result, out.Tombstone = outcomeOf(&agreed.result)
	return out, nil
}

// outcomeOf returns the result, or its tombstone if only the digest is left.
func outcomeOf(r *request.Result) ([]byte, *pbftv1.Tombstone) {
	if r.Tombstone {
		return nil, &pbftv1.Tombstone{Digest: r.Digest[:], Size: r.Size}
	}
	return r.Value, nil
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
	agreed, err := a.outcome(ctx, in.GetClient(), in.GetSession(), in.GetNumber())
	if err != nil {
		return nil, err
	}

	// The key may have been revoked during the wait.
	if err := a.maySeeNow(ctx, in.GetClient()); err != nil {
		return nil, err
	}

	out := &pbftv1.GetOutcomeResponse{
		Client: in.GetClient(), Session: cmp.Or(in.GetSession(), identity.Short(agreed.session)), Number: in.GetNumber(),
		Status: pbftv1.ReplyStatus(agreed.result.Status), N: agreed.result.N, Replicas: a.witnesses(&agreed),
	}
	out.Result, out.Tombstone = outcomeOf(&agreed.result)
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

// ListGrants lists the grants that this replica knows, sorted by name.
func (a api) ListGrants(ctx context.Context, in *pbftv1.ListGrantsRequest) (*pbftv1.ListGrantsResponse, error) {
	limit, err := a.mayList(ctx, request.RightRead, "limit", in.GetLimit(), maxGrants, maxGrants)
	if err != nil {
		return nil, err
	}
	if err := a.serves("grants"); err != nil {
		return nil, err
	}

	a.refresh(ctx)
	out := &pbftv1.ListGrantsResponse{}
	for _, g := range a.auth.Grants(in.GetAfter(), limit) {
		listed := &pbftv1.Grant{Name: g.Name, ClientIds: g.IDs}
		if g.Rights != 0 {
			listed.Key = crypto.FormatPublicKey(g.Key[:])
			listed.Rights = rightNames(g.Rights &^ request.NarrowRights)
			listed.NarrowRights = rightNames(g.Rights & request.NarrowRights)
		}
		out.Grants = append(out.Grants, listed)
	}
	return a.withManagers(ctx, out)
}

// rightNames returns the name of each of the rights.
func rightNames(r request.Rights) []string {
	if r == 0 {
		return nil
	}
	return strings.Split(r.String(), ",")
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

// Order orders one request. Its errors map to HTTP statuses as follows:
//   - INVALID_ARGUMENT is 400.
//   - PERMISSION_DENIED (the reply host is not allowed) is 403.
//   - ALREADY_EXISTS (another request used the number) is 409.
//   - OUT_OF_RANGE (the number is closed) is 410.
//   - RESOURCE_EXHAUSTED is 429 and UNAVAILABLE is 503, both with Retry-After.
//   - DEADLINE_EXCEEDED (the outcome is unknown) is 504.
func (a api) Order(ctx context.Context, in *pbftv1.OrderRequest) (*pbftv1.OrderResponse, error) {
	o, err := a.order(ctx, in)
	if err != nil {
		return nil, err
	}
	if in.GetClientUrl() != "" {
		return a.accept(ctx, in, o)
	}

	agreed, err := a.submit(ctx, o)
	if err != nil {
		return nil, err
	}

	out := &pbftv1.OrderResponse{
		Id: in.GetId(), Status: agreed.result.Status.String(),
		Seq: proto.Uint64(agreed.result.N), View: proto.Uint64(a.backend.Info().View),
	}
	if !agreed.result.Tombstone { // A tombstone means that the result is no longer kept.
		var binary []byte
		out.Result, binary = textOrBytes(agreed.result.Value)
		if binary != nil {
			out.ResultBase64 = proto.String(base64.StdEncoding.EncodeToString(binary))
		}
	}
	return out, nil
}

// accept responds as soon as the request is admitted; the replicas POST their replies.
// If this replica knows that the number is closed or used, accept returns the error at
// once, because no replica would call the URL.
func (a api) accept(ctx context.Context, in *pbftv1.OrderRequest, o *order) (*pbftv1.OrderResponse, error) {
	ctx, cancel := withWait(ctx)
	defer cancel()
	_, _, result, err := a.backend.Lookup(ctx, o.client, o.group.Session, o.number)
	if err != nil {
		return nil, errUnavailable(ctx, err)
	}

	// The client table has forgotten an expired number. If the history shows that it was never used, the caller gets a
	// definite refusal instead of "may have been executed".
	if result.Status == request.StatusExpired {
		if found, _ := a.closedOutcome(ctx, o.client, o.number, o.since); found.result.Status == request.StatusNotExecuted {
			return nil, a.outcomeError(ctx, &found.result, o.client)
		}
	}
	if result.Status == request.StatusRejected || result.Status == request.StatusExpired {
		return nil, a.outcomeError(ctx, &result, o.client)
	}

	if err := a.admit(ctx, o); err != nil {
		return nil, err
	}
	return &pbftv1.OrderResponse{Id: in.GetId(), Status: "ACCEPTED", Index: proto.Uint32(uint32(a.index))}, nil
}

// order validates a request and builds its group.
func (a api) order(ctx context.Context, in *pbftv1.OrderRequest) (*order, error) {
	if n := len(in.GetId()); n != 2 {
		return nil, invalid("id", "has %d numbers, but must have exactly two: [client, number]", n)
	}
	if err := checkNumber("id[0]", in.GetId()[0]); err != nil {
		return nil, err
	}
	if in.Data == nil {
		return nil, invalid("data", "is missing; it must be a string that holds the operation")
	}
	if in.ClientUrl != nil && in.GetClientUrl() == "" {
		return nil, invalid("client_url", "is empty; leave it out, or give a URL such as http://localhost:20001/reply")
	}

	return a.newOrder(ctx, &pbftv1.SubmitRequest{
		Client: strconv.FormatUint(in.GetId()[0], 10), Number: in.GetId()[1], Op: []byte(in.GetData()),
		ClientTime: in.Timestamp, ReplyUrl: in.GetClientUrl(),
	}, fieldNames{number: "id[1]", op: "data", replyURL: "client_url", clientTime: "timestamp"})
}

// RequestViewChange passes a client's complaint about the primary on to the core.
func (a api) RequestViewChange(ctx context.Context,
	in *pbftv1.RequestViewChangeRequest) (*pbftv1.RequestViewChangeResponse, error) {
	const action = "view change"
	if in.GetAction() != action {
		return nil, invalid("action", "is %q, but must be %q", in.GetAction(), action)
	}
	if err := a.may(ctx, request.RightSubmit); err != nil {
		return nil, err
	}

	a.backend.Complain()
	return &pbftv1.RequestViewChangeResponse{Status: "ACCEPTED", View: a.backend.Info().View}, nil
}
