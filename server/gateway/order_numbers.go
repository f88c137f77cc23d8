package gateway

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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

// outcomeError returns the error that explains why a request was not executed, or nil if it was. The status
// NOT_EXECUTED stands for a number that was closed without being used.
func (s *Server) outcomeError(ctx context.Context, r *request.Result, client string) error {
	switch r.Status {
	case request.StatusOK:
		return nil
	case request.StatusRejected:
		return status.Errorf(codes.AlreadyExists, "request %d of client %q was not executed: "+
			"the number was already used by another request, which was executed at sequence number %d; %s",
			r.Number, client, r.N, s.freeNumbers(ctx, client, r.Number))
	case request.StatusNotExecuted:
		return status.Errorf(codes.AlreadyExists, "request %d of client %q was not executed, and never will be: "+
			"later requests have closed the number; %s", r.Number, client, s.freeNumbers(ctx, client, r.Number))
	default: // StatusExpired
		reason := "the number is below the client's window"
		if r.N != 0 {
			reason = fmt.Sprintf("the number was used at sequence number %d, and this replica no longer has the operation", r.N)
		}
		return status.Errorf(codes.OutOfRange, "request %d of client %q was not executed now, but may have been executed "+
			"before: %s; check the application's state before you repeat the operation; for a new request, %s",
			r.Number, client, reason, s.freeNumbers(ctx, client, r.Number))
	}
}

// freeNumbers describes the numbers that a client can use instead of a used one.
func (s *Server) freeNumbers(ctx context.Context, client string, used uint64) string {
	if request.IsAutomatic(client) {
		return "send only the operation, and the server will choose another number"
	}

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

// loggedSession returns a session as ListLog shows it. gRPC callers get all of it, because they compare the entries of
// several replicas, which may run different releases.
func (a api) loggedSession(session uint64) uint64 {
	if a.json {
		return request.ShortSession(session)
	}
	return session
}

// listedAs returns a client id as ListLog shows it. That is the cluster's id, except in the gRPC call for one batch,
// with which released Go clients look for a reused number under the id that they gave to a proxy.
func (a api) listedAs(client string, limit int) string {
	if a.json || limit > 1 {
		return client
	}
	return strings.TrimPrefix(client, a.role.idInCluster(""))
}
