package api

import (
	"context"
	"fmt"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file checks the fields of a write, as far as that needs neither keys nor the cluster.

// CheckWrite validates the fields of a write, so that a hopeless one waits for nothing.
func (s *Server) CheckWrite(w *Write) (request.Request, error) {
	if err := s.checkKey(w); err != nil {
		return request.Request{}, err
	}

	hasIdentity := w.GetNumber() != 0 || w.GetSession() != 0 || w.GetSince() != 0 || len(w.GetSignature()) > 0
	var err error
	switch {
	case !w.Unnamed:
		err = CheckClient(w.GetClient())
	case s.o.Signed:
		err = Invalid("client", "is empty, but clients sign their requests in this cluster: "+
			`send the body from "pbft sign", or send this one to the proxy "pbft serve"`)
	case hasIdentity: // The caller may be retrying, and must not get a second execution.
		err = Invalid("client", "is empty, but number, session, since and signature need one; "+
			"to let the server choose, leave all of them out")
	}
	if err != nil {
		return request.Request{}, err
	}

	return s.requestOf(w.SubmitRequest, w.Names)
}

// CheckClient validates the field client.
func CheckClient(client string) error {
	if err := request.CheckClient(client); err != nil {
		return Invalid("client", "%v", err)
	}
	return nil
}

// CheckUnreserved refuses an id that only a caller with the right key may use. inCluster is its form in the cluster.
func CheckUnreserved(client, inCluster string) error {
	if message.Reserved(inCluster) {
		return Invalid("client", "%q is reserved for the cluster's own requests; choose another client id", client)
	}
	return nil
}

// requestOf validates the fields of a write other than its client id and its key.
func (s *Server) requestOf(in *pbftv1.SubmitRequest, names FieldNames) (r request.Request, err error) {
	r = request.Request{
		Number: in.GetNumber(), Kind: request.KindOperation, Op: in.GetOp(),
		ClientTime: request.NoClientTime, ReplyURL: []byte(in.GetReplyUrl()),
	}

	if err := CheckNumber(names.Number, r.Number); err != nil {
		return r, err
	}

	if s.o.Signed && in.GetKind() == pbftv1.RequestKind_REQUEST_KIND_CONFIG {
		r.Kind = request.KindConfig
	} else if err := s.CheckKind("kind", in.GetKind()); err != nil {
		return r, err
	}
	if in.GetKind() == pbftv1.RequestKind_REQUEST_KIND_READ {
		r.Kind = request.KindRead
	}

	if err := s.CheckOp(names.Op, len(r.Op)); err != nil {
		return r, err
	}
	if n := len(in.GetSignature()); !s.o.Signed && n != 0 && n != crypto.SignatureSize {
		return r, Invalid("signature", "has %d bytes, but must be absent or have %d", n, crypto.SignatureSize)
	}

	if in.ClientTime != nil {
		t := in.GetClientTime()
		if math.IsNaN(t) || math.IsInf(t, 0) { // A JSON reply could not echo such a value.
			return r, Invalid(names.ClientTime, "%v cannot be represented in JSON", t)
		}
		r.ClientTime = math.Float64bits(t)
	}
	if len(r.ReplyURL) > 0 {
		err = s.CheckReplyURL(names.ReplyURL, in.GetReplyUrl())
	}
	return r, err
}

// CheckNumber validates a request number in the given field.
func CheckNumber(field string, n uint64) error {
	if n > request.MaxNumber {
		return Invalid(field, "%d is too large; it must be between 0 and %d", n, uint64(request.MaxNumber))
	}
	return nil
}

// CheckKind validates the kind of a request that is not administrative.
func (s *Server) CheckKind(field string, k pbftv1.RequestKind) error {
	switch k {
	case pbftv1.RequestKind_REQUEST_KIND_UNSPECIFIED, pbftv1.RequestKind_REQUEST_KIND_OPERATION:
		return nil
	case pbftv1.RequestKind_REQUEST_KIND_READ:
		if s.backend.RulesVersion() < rules.OrderedReadsSince {
			return Violation(codes.Unimplemented, field, rules.ErrNoOrderedReads.Error())
		}
		return nil
	case pbftv1.RequestKind_REQUEST_KIND_CONFIG, pbftv1.RequestKind_REQUEST_KIND_REJOIN,
		pbftv1.RequestKind_REQUEST_KIND_KEYED:
		return Violation(codes.Unimplemented, field, k.String()+" is not supported; use REQUEST_KIND_OPERATION")
	}
	return Invalid(field, "%d is unknown; use REQUEST_KIND_OPERATION", int32(k))
}

// CheckOp validates the size of an operation.
func (s *Server) CheckOp(field string, size int) error {
	if most := s.backend.Config().MaxOperationBytes(); size > most {
		return Invalid(field, "has %d bytes, but the limit is %d", size, most)
	}
	return nil
}

// CheckEncoding refuses text in a cluster that runs etcd. That application would ignore it, and say so only in a binary
// result, which the sender would take for success.
func (s *Server) CheckEncoding(field string, r *request.Request) error {
	forService := r.Retires() || idempotency.ConcernsRetention(r)
	forApplication := (r.Kind == request.KindOperation || r.Kind == request.KindRead) && !forService
	if s.backend.Application() != "etcd" || !forApplication || op.KindOf(r.Op) != 0 {
		return nil
	}
	return Invalid(field, `is not an operation of the application etcd, which this cluster runs; `+
		`use "pbft put", or etcdctl (see docs/etcd.md)`)
}

// CheckGroup validates a group as far as that needs no key.
func (s *Server) CheckGroup(in *pbftv1.SubmitGroupRequest) (request.GroupView, error) {
	if n := len(in.GetSignature()); n != request.GroupSignatureSize {
		return request.GroupView{}, Invalid("signature", "has %d bytes, but must have the client's public key and its "+
			"signature, %d bytes in all: see docs/reference/signing.md", n, request.GroupSignatureSize)
	}

	group, err := signedanswer.ParseGroup(in)
	if err != nil {
		return group, Invalid("group", "is malformed: %v; see docs/reference/signing.md", err)
	}
	if group.Session == 0 { // In a look-up, 0 would match the requests of every session.
		return group, Invalid("group", "has the session 0, but needs a random one: see docs/internals/answers.md")
	}

	var r, largest request.Request
	for cursor := group.Cursor(); cursor.Next(&r); {
		if r.Kind != request.KindOperation || len(r.ReplyURL) > 0 {
			return group, Invalid("group", "may hold only operations without a reply URL, so send request %d alone", r.Number)
		}
		if len(r.Op) > len(largest.Op) {
			largest = r
		}
	}
	return group, s.CheckOp(fmt.Sprint("the operation of request ", largest.Number), len(largest.Op))
}

// Executing a request closes all of the client's numbers that are at least client_window below the request's number, so
// that they can no longer be used. A number near the maximum would therefore close nearly all of them permanently.
const (
	// leapsEnd is the middle of the range of numbers. Below it, a client may use any number. A client that numbers its
	// requests with microseconds since 1970 reaches it in the year 2112.
	leapsEnd = (request.MaxNumber + 1) / 2
	// MaxLeap is how far a client may skip ahead of its next number once it is beyond leapsEnd. It exceeds any replica's
	// lag and any client's requests in flight.
	MaxLeap = 1 << 20
)

// CheckLeap refuses a number that would close almost all numbers of its client, unless the request asks to retire
// the client id.
func (s *Server) CheckLeap(ctx context.Context, client string, number uint64, op []byte) error {
	if number < leapsEnd {
		return nil
	}

	r := request.Request{Number: number, Kind: request.KindOperation, Op: op}
	if r.Retires() && s.o.Signed && request.CheckRetirable(client) == nil {
		return nil
	}

	_, next, err := s.backend.Window(ctx, client)
	if err != nil {
		return Unavailable(ctx, err)
	}
	if most := max(next+MaxLeap, leapsEnd) - 1; number > most {
		return Invalid("number", "%d would close all lower numbers and leave client %q with too few; the highest number "+
			"allowed now is %d, and its next one is %d", number, client, most, next)
	}
	return nil
}

// OutcomeError returns the error that explains why a request was not executed, or nil if it was. The status
// NOT_EXECUTED stands for a number that was closed without being used.
func (s *Server) OutcomeError(ctx context.Context, r *request.Result, client string) error {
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
			reason = fmt.Sprintf("the number was used at sequence number %d, and this server no longer has the operation", r.N)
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

	low, next, err := s.backend.Window(ctx, client)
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
