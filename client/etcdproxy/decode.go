package etcdproxy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// An empty message takes two bytes to send and over a hundred to decode. The proxy therefore counts the messages in a
// request, and reserves their memory, before it decodes any of them.
const (
	messageCost = 256
	// Each entry and each level of a transaction takes up to two messages. These limits are twice as generous as that, so
	// that a request that is only a little too large gets the precise error.
	maxMessages = 4 * op.MaxTxnEntries
	maxNesting  = 4 * op.MaxTxnDepth
)

// decode reads a call's next message into m, and reserves its memory in held.
func (p *proxy) decode(ctx context.Context, recv func(any) error, m any, held *reservation) error {
	data, err := p.receive(ctx, recv)
	if err != nil {
		return err
	}

	size := len(data)
	messages := 0
	switch m := m.(type) {
	case *pb.TxnRequest:
		if err := p.countMessages(data, m.ProtoReflect().Descriptor(), 0, &messages); err != nil {
			return err
		}
	case *pb.WatchRequest:
		size *= 4 // A filter of one byte becomes an int32.
	}
	if err := held.resize(size + messages*messageCost); err != nil {
		return err
	}

	if err := proto.Unmarshal(data, m.(proto.Message)); err != nil {
		return status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
	}
	return nil
}

// countMessages adds the number of messages inside an encoded message of the given type to total.
func (p *proxy) countMessages(data []byte, of protoreflect.MessageDescriptor, depth int, total *int) error {
	children := 0
	for len(data) > 0 {
		number, kind, n := protowire.ConsumeField(data)
		if n < 0 {
			return nil // Unmarshal will stop here too, and report the error.
		}
		encoded := data[:n]
		data = data[n:]

		field := of.Fields().ByNumber(number)
		isMessage := field != nil && field.Message() != nil && kind == protowire.BytesType
		if !isMessage {
			continue
		}

		children++
		*total++
		if children > 3*p.o.txnOps() { // A transaction has three lists.
			return rpctypes.ErrGRPCTooManyOps
		}
		if *total > p.o.messages() || depth > maxNesting {
			return statusOf(op.ErrTxnTooLarge)
		}

		_, _, tagLen := protowire.ConsumeTag(encoded)
		inner, _ := protowire.ConsumeBytes(encoded[tagLen:])
		if err := p.countMessages(inner, field.Message(), depth+1, total); err != nil {
			return err
		}
	}
	return nil
}

var errBodyTimeout = status.Errorf(codes.DeadlineExceeded, "pbft: a request must arrive within %v", bodyTimeout)

// bodyKey is the context key for a request's *body.
type bodyKey struct{}

// A body is the body of a JSON request. It reserves memory for each message before the decoder sees its bytes.
type body struct {
	io.ReadCloser
	limits  *Options
	held    reservation
	caller  identity
	stream  *http.ResponseController // stream is nil unless the body may have any number of messages.
	cancel  func()                   // cancel ends the call. The generated handlers of streams ignore errors.
	refusal atomic.Pointer[error]
	due     atomic.Pointer[time.Time] // due is the deadline of a stream's current message, or nil.

	size, messages int // These describe the current message.
	largest        int // The decoder keeps the buffer of the largest message, so that remains reserved.
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)

	// A stream may be idle for ever, but not in the middle of a message that takes up shared memory.
	becomesLarge := b.size <= smallBytes && b.size+n > smallBytes
	if b.stream != nil && err == nil && becomesLarge {
		due := time.Now().Add(bodyTimeout)
		b.due.Store(&due)
		_ = b.stream.SetReadDeadline(due) // This fails only if the connection is closed.
	}

	b.size += n
	b.messages += bytes.Count(p[:n], []byte("{")) // Keys and values are in base64.
	b.largest = max(b.largest, b.size+b.messages*messageCost)

	refusal := b.held.resize(b.largest)
	switch {
	case refusal != nil && b.caller.isStranger():
		refusal = b.caller.refusal
	case b.messages > b.limits.messages():
		refusal = rpctypes.ErrGRPCTooManyOps
	case errors.As(err, new(*http.MaxBytesError)), int64(b.size) > b.limits.bodyBytes():
		refusal = rpctypes.ErrGRPCRequestTooLarge
	case errors.Is(err, os.ErrDeadlineExceeded):
		refusal = errBodyTimeout
	case refusal == nil:
		return n, err
	}

	b.refusal.Store(&refusal)
	b.cancel()
	return 0, refusal
}

// next prepares for the next message of a stream, for which there is no deadline yet.
func (b *body) next() {
	if b.stream == nil {
		return
	}

	b.size = 0
	b.messages = 0
	b.due.Store(nil)
	_ = b.stream.SetReadDeadline(time.Time{}) // This fails only if the connection is closed.
}

// bodyMarshaler tells a body where its messages begin.
type bodyMarshaler struct{ *runtime.JSONPb }

func (m bodyMarshaler) NewDecoder(r io.Reader) runtime.Decoder {
	d := m.JSONPb.NewDecoder(r)
	return runtime.DecoderFunc(func(v any) error {
		r.(*body).next()
		return d.Decode(v)
	})
}

// streamError returns the status with which a stream ends. A refused message would otherwise look like a cancellation.
func streamError(ctx context.Context, err error) *status.Status {
	b := ctx.Value(bodyKey{}).(*body)
	if refusal := b.refusal.Load(); refusal != nil {
		err = *refusal
	} else if due := b.due.Load(); due != nil && !time.Now().Before(*due) {
		err = errBodyTimeout // The HTTP server cancels the call before Read learns of the timeout.
	}
	return status.Convert(withCause(ctx, err))
}

// withCause replaces the error of a call that was cancelled by the reason, which only the request's context has.
func withCause(ctx context.Context, err error) error {
	if status.Code(err) == codes.Canceled && ctx.Err() != nil {
		return endedBy(ctx)
	}
	return err
}

// writeCallError responds with a call's error. The generated handlers would report a refused body as invalid JSON.
func writeCallError(
	ctx context.Context, mux *runtime.ServeMux, m runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error,
) {
	b := r.Body.(*body)
	if refusal := b.refusal.Load(); refusal != nil {
		err = *refusal
	}

	if isAuthError(err) && !b.limits.Strict {
		writeAuthError(w, err)
		return
	}
	runtime.DefaultHTTPErrorHandler(ctx, mux, m, w, r, withCause(ctx, err))
}
