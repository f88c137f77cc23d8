package gateway

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Executing a request closes all of the client's numbers that are at least client_window below the request's number, so
// that they can no longer be used. A number near the maximum would therefore close nearly all of them permanently.
const (
	// leapsEnd is the middle of the range of numbers. Below it, a client may use any number. A client that numbers its
	// requests with microseconds since 1970 reaches it in the year 2112.
	leapsEnd = (request.MaxNumber + 1) / 2
	// maxLeap is how far a client may skip ahead of its next number once it is beyond leapsEnd. It exceeds any replica's
	// lag and any client's requests in flight.
	maxLeap = 1 << 20
)

// checkLeap refuses a number that would close almost all numbers of its client, unless the request asks to retire
// the client id.
func (s *Server) checkLeap(ctx context.Context, client string, number uint64, op []byte) error {
	if number < leapsEnd {
		return nil
	}
	r := request.Request{Number: number, Kind: request.KindOperation, Op: op}
	if r.Retires() && s.auth != nil && request.CheckRetirable(client) == nil {
		return nil
	}
	_, next, _, err := s.backend.ClientInfo(ctx, client)
	if err != nil {
		return errUnavailable(ctx, err)
	}
	if most := max(next+maxLeap, leapsEnd) - 1; number > most {
		return invalid("number", "%d would close all lower numbers and leave client %q with too few; the highest number "+
			"allowed now is %d, and its next one is %d", number, client, most, next)
	}
	return nil
}

// outcomeError returns the error that explains why a request was not executed, or nil if it was.
func (s *Server) outcomeError(ctx context.Context, r *request.Result, client string) error {
	switch r.Status {
	case request.StatusOK:
		return nil
	case request.StatusRejected:
		return status.Errorf(codes.AlreadyExists, "request %d of client %q was not executed: "+
			"the number was already used by another request, which was executed at sequence number %d; %s",
			r.Number, client, r.N, s.freeNumbers(ctx, client, r.Number))
	default: // StatusExpired
		return status.Errorf(codes.OutOfRange, "request %d of client %q was not executed now, but may have been executed "+
			"before: the number is below the client's window; %s",
			r.Number, client, s.freeNumbers(ctx, client, r.Number))
	}
}

// freeNumbers describes the numbers that a client can use instead of a used one.
func (s *Server) freeNumbers(ctx context.Context, client string, used uint64) string {
	low, next, _, err := s.backend.ClientInfo(ctx, client)
	switch {
	case err != nil || next <= used: // This replica is lagging.
		return "GetClientInfo (GET /v1/clients/CLIENT) returns the next number"
	case low > request.MaxNumber:
		return "the client id has been retired, so use another one"
	case next > request.MaxNumber:
		return fmt.Sprintf("only unused numbers from %d on are left, and after those you need another client id", low)
	}
	return fmt.Sprintf("use %d or higher, or an unused number from %d on", next, low)
}

// A used number returns its stored outcome under the session that used it, and is refused under any other. Callers that
// submit single requests choose their own numbers, and may reuse one by mistake. To detect that, half of such a
// request's session id is derived from the caller's session, and half from the operation.
//
// Session ids have 64 bits, but many JSON parsers keep only 53 bits of precision, and some refuse larger numbers. JSON
// responses therefore show the low 53 bits of a session id, and both JSON and gRPC callers may use those bits to name
// the session.

// short returns the low 53 bits of a session id.
func short(session uint64) uint64 { return session & request.MaxNumber }

// shown returns a session id as the caller sees it.
func (a api) shown(session uint64) uint64 {
	if a.json {
		return short(session)
	}
	return session
}

// sessionOfCall returns the session under which a single request is ordered. named is the caller's session or 0, and
// ofOp is the session derived from the operation.
func sessionOfCall(named, ofOp uint64) uint64 {
	// The caller has named no session, or repeats the one from an earlier response.
	if named == 0 || named == ofOp || named == short(ofOp) {
		return ofOp
	}
	return half(named) | ofOp&math.MaxUint32
}

// half returns the upper half of a derived session id, which depends only on the caller's session.
func half(named uint64) uint64 { return (named ^ named<<32) &^ math.MaxUint32 }

// isUnder reports whether a request that was ordered under the session id real belongs to the session id named, which
// the caller has supplied. The request may have arrived in a single call or on a stream.
func isUnder(real, named uint64) bool {
	return named == 0 || real == named || short(real) == named || real&^math.MaxUint32 == half(named)
}

// outcome queries all replicas for the outcome of a number until f+1 agree. If the
// request belongs to another session, the outcome is REJECTED.
func (s *Server) outcome(ctx context.Context, client string, named, number uint64) (agreement, error) {
	a, err := s.anyOutcome(ctx, client, number)
	if err == nil && a.result.Status == request.StatusOK && !isUnder(a.session, named) {
		a.result = request.Result{N: a.result.N, Number: number, Status: request.StatusRejected}
	}
	return a, err
}

// anyOutcome returns the outcome of a number under any session.
func (s *Server) anyOutcome(ctx context.Context, client string, number uint64) (agreement, error) {
	// A stand-in's answer is already confirmed, and its error carries the cause.
	if s.standIn != nil {
		_, session, r, err := s.backend.Lookup(ctx, client, 0, number)
		if err != nil {
			return agreement{}, errUnavailable(ctx, err)
		}
		return agreement{session: session, result: r, replicas: []uint32{uint32(s.index)}}, nil
	}
	ask := func() { s.backend.FetchReplies(client, 0, number) }
	return s.collect(ctx, waitKey{client, number}, 0, func() error { ask(); return nil }, ask)
}

// asOnStream handles a single call that was refused for reusing a number. The call may be the retry of a request that
// was first sent on a session stream, because a stream uses its session id unchanged, whereas a single call derives
// one. asOnStream returns the stored outcome if the operation is the same, and otherwise the original error, refused.
func (s *Server) asOnStream(ctx context.Context, o *order, refused error) (agreement, error) {
	ctx, cancel := withWait(ctx)
	defer cancel()
	a, err := s.outcome(ctx, o.client, 0, o.number)
	switch {
	case err != nil:
		return agreement{}, err
	case a.result.Status == request.StatusOK && s.wasFormer(o, a.session):
		return a, nil
	case a.result.Status != request.StatusOK || o.named != 0 && a.session != o.named:
		return agreement{}, refused
	}
	batch, err := s.backend.Log(ctx, a.result.N, 1)
	if err != nil {
		return agreement{}, errUnavailable(ctx, err)
	}
	logged := s.idInCluster(o.client)
	for _, e := range batch.GetEntries() {
		for _, r := range e.GetRequests() {
			if e.GetHeader().GetN() != a.result.N || !r.GetExecuted() || r.GetClient() != logged || r.GetNumber() != o.number {
				continue
			}
			if bytes.Equal(r.GetOp(), o.op) {
				return a, nil
			}
			return agreement{}, refused
		}
	}
	return agreement{}, status.Errorf(codes.OutOfRange, "request %d of client %q may have been executed: the number was "+
		"used at sequence number %d, and this replica no longer has the operation; GetOutcome (GET "+
		"/v1/clients/CLIENT/outcomes/NUMBER) returns its result",
		o.number, o.client, a.result.N)
}

// idInCluster returns the id under which the log lists a caller's client id. They differ only at a proxy.
func (s *Server) idInCluster(client string) string {
	if s.standIn != nil {
		return s.standIn.ClientID(client)
	}
	return client
}

// listedAs returns a client id as ListLog shows it. That is the cluster's id, except in the gRPC call for one batch,
// with which released Go clients look for a reused number under the id that they gave to a proxy.
func (a api) listedAs(client string, limit int) string {
	if a.json || limit > 1 {
		return client
	}
	return strings.TrimPrefix(client, a.idInCluster(""))
}

// wasFormer reports whether session is the one that o would have had in an earlier cluster, from whose backup this one
// was created. A derived session id depends on the cluster's id.
func (s *Server) wasFormer(o *order, session uint64) bool {
	return slices.ContainsFunc(s.config().FormerIDs, func(id crypto.ClusterID) bool {
		return session == sessionOfCall(o.named, request.SessionOfData(id, o.op))
	})
}
