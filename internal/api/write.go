package api

import (
	"context"
	"strconv"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A Write is a call of Order or of Submit. The code of its error says what became of the request:
//   - After ALREADY_EXISTS, it was not executed and never will be: another request has used or closed the number.
//   - After OUT_OF_RANGE, it may have been executed: the number is closed, and the replicas cannot tell. With
//     the reason RESULT_GONE, it was executed.
//   - After FAILED_PRECONDITION with the reason REFUSED, it was executed, and the application has refused it.
//   - After DEADLINE_EXCEEDED, it may have been executed, or may still be.
//   - Any other code means that this call has not passed it on, though an earlier one may have. A caller cannot rely on
//     that for UNAVAILABLE, which its own library also reports for a broken connection.
type Write struct {
	// If the caller has named neither a client nor a key, whoever executes the write fills in the identity that it has
	// chosen, so that the caller can retry.
	*pbftv1.SubmitRequest
	InCluster string // InCluster is the client id in the cluster, if that is not the one in the request.

	Names     FieldNames
	Key       string // Key is the idempotency key, or "".
	Unnamed   bool   // Unnamed is set if the caller has named no client.
	MayAccept bool   // MayAccept is set if the call need not wait for the outcome, because that will be posted.
}

// An Execution describes the request that has executed the operation of a write.
type Execution struct {
	Client    string // Client is the request's id as this server's callers know it.
	InCluster string // InCluster is that id in the cluster.
	Session   uint64
	Result    request.Result
	Beginning []byte   // Beginning is set if the result is a tombstone, and an idempotency key has kept its first bytes.
	Repeated  bool     // Repeated is set if an earlier call with the same key has executed the write.
	Replicas  []uint32 // Replicas lists those that have agreed on the outcome, if the server is one itself.
	Unposted  bool     // Unposted is set if the outcome was looked up, so that no reply is posted.

	// These are set if the caller has asked for a proof.
	Receipt *pbftv1.Receipt
	Outcome *pbftv1.Answer
	Next    *uint64

	refused bool // refused is set by judge.
}

// ParseOrder validates the fields that only Order has, and finds the call's idempotency key.
func (s *Server) ParseOrder(ctx context.Context, in *pbftv1.OrderRequest) (*Write, error) {
	submit, err := asSubmit(in)
	if err != nil {
		return nil, err
	}

	w := &Write{SubmitRequest: submit, Names: orderFields, Unnamed: submit.GetClient() == ""}
	w.Key, err = s.idempotencyKey(ctx, submit)
	w.MayAccept = in.ClientUrl != nil && w.Key == "" && !in.GetProve()
	return w, err
}

// ParseSubmit is like ParseOrder, for Submit.
func (s *Server) ParseSubmit(ctx context.Context, in *pbftv1.SubmitRequest) (w *Write, err error) {
	if in.GetClient() == "" && len(in.GetOp()) == 0 { // An empty message is a mistake, and must not be executed.
		return nil, Invalid("op", "is missing: give the operation to execute")
	}

	w = &Write{SubmitRequest: in, Names: SubmitFields, Unnamed: in.GetClient() == ""}
	w.Key, err = s.idempotencyKey(ctx, in)
	return w, err
}

// FieldNames holds the names that an API uses for the fields of a request, for use in errors.
type FieldNames struct{ Number, Op, ReplyURL, ClientTime string }

// SubmitFields are those of Submit.
var SubmitFields = FieldNames{Number: "number", Op: "op", ReplyURL: "reply_url", ClientTime: "client_time"}

var orderFields = FieldNames{Number: "id[1]", Op: "data", ReplyURL: "client_url", ClientTime: "timestamp"}

var errNoData = Invalid("data", "is missing; it must be a string or an object that holds the operation")

// asSubmit validates the fields that only POST /request has, and translates the request.
func asSubmit(in *pbftv1.OrderRequest) (*pbftv1.SubmitRequest, error) {
	out := &pbftv1.SubmitRequest{
		Session: in.GetSession(), Since: in.Since, IdempotencyKey: in.IdempotencyKey,
		Op: []byte(in.GetData()), ClientTime: in.Timestamp, ReplyUrl: in.GetClientUrl(), Prove: in.Prove,
	}

	switch id := in.GetId(); {
	case len(id) == 2:
		if err := CheckNumber("id[0]", id[0]); err != nil {
			return nil, err
		}
		out.Client = strconv.FormatUint(id[0], 10)
		out.Number = id[1]
	case len(id) > 0:
		return nil, Invalid("id", "has %d numbers, but must have exactly two: [client, number]", len(id))
	case in.Session != nil, in.Since != nil:
		return nil, Invalid("id", "is missing, but session and since need one; to let the server choose, leave them out too")
	}

	if in.Data == nil {
		return nil, errNoData
	}
	if in.ClientUrl != nil && in.GetClientUrl() == "" {
		return nil, Invalid("client_url", "is empty; leave it out, or give a URL such as http://localhost:20001/reply")
	}
	return out, nil
}
