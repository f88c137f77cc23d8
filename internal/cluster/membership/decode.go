package membership

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// Two bytes on the wire can become a message of a hundred in memory, so a faulty replica could turn one response into
// gigabytes and many seconds of work. A client therefore counts a response's items before it decodes them. An item is
// an element of a list, a nested message, or an unknown field.
const (
	// maxItems is twice the highest max_batch, because a page of the log holds at least one whole batch.
	maxItems = 1 << 21

	// maxRoutineItems applies to the calls that a client makes all the time, or without being asked. Their longest lists
	// have about a thousand elements.
	maxRoutineItems = 1 << 13

	// maxConfigurationBytes has room for a page of proofs and two configurations, several times over.
	maxConfigurationBytes = 2 << 20
)

// decodeCarefully is an interceptor that applies those limits to a unary call.
func decodeCarefully(
	ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	codec := carefulCodec{items: maxItems}
	options = slices.Clip(options)

	switch out.(type) {
	case *pbftv1.GetConfigurationResponse:
		codec.items = maxRoutineItems
		options = append(options, grpc.MaxCallRecvMsgSize(maxConfigurationBytes))
	case *pbftv1.ProveResponse, *pbftv1.SubmitResponse, *pbftv1.GetReceiptResponse, *pbftv1.GetClientInfoResponse:
		// No signature covers an unknown field, so it must not be passed on as part of a proof.
		codec.items = maxRoutineItems
		codec.options.DiscardUnknown = true
	}
	return invoke(ctx, method, in, out, conn, append(options, grpc.ForceCodecV2(codec))...)
}

// A carefulCodec is a protobuf codec that refuses to decode a message with too many items.
type carefulCodec struct {
	items   int
	options proto.UnmarshalOptions
}

func (carefulCodec) Name() string { return "proto" }

func (carefulCodec) Marshal(v any) (mem.BufferSlice, error) {
	return encoding.GetCodecV2("proto").Marshal(v)
}

func (c carefulCodec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("the response to a unary call must be a protobuf message, got %T", v)
	}
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()

	// Every item takes at least one byte, so most responses are too small to need counting.
	b := buffer.ReadOnlyData()
	if len(b) > c.items && itemsLeft(b, m.ProtoReflect().Descriptor(), c.items) < 0 {
		return fmt.Errorf("the response has more than %d items, which no correct replica sends", c.items)
	}
	return c.options.Unmarshal(b, m)
}

// itemsLeft subtracts the items in an encoded message from left. It stops once that is negative, or at a malformed
// field, which the decoder then reports. The scalar fields that a message may have anyway are free.
func itemsLeft(b []byte, message protoreflect.MessageDescriptor, left int) int {
	for scalars := message.Fields().Len(); len(b) > 0 && left >= 0; {
		number, kind, tagSize := protowire.ConsumeTag(b)
		if tagSize < 0 {
			break
		}
		size := protowire.ConsumeFieldValue(number, kind, b[tagSize:])
		if size < 0 {
			break
		}
		value := b[tagSize : tagSize+size]
		b = b[tagSize+size:]

		switch field := message.Fields().ByNumber(number); {
		case field == nil:
			left--
		case field.Message() != nil && kind == protowire.BytesType:
			nested, _ := protowire.ConsumeBytes(value)
			left = itemsLeft(nested, field.Message(), left-1)
		case field.IsPacked():
			left -= len(value)
		case field.IsList(), scalars == 0:
			left--
		default:
			scalars--
		}
	}
	return left
}
