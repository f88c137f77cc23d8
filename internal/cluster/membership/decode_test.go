package membership

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// verbatim is a server's codec that sends bytes as they are.
type verbatim struct{ encoding.CodecV2 }

func (verbatim) Name() string { return "proto" }

func (verbatim) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

// receive makes a call on a link to a replica that responds with the given bytes.
func receive(t *testing.T, response []byte, out proto.Message) error {
	t.Helper()
	respond := func(_ any, s grpc.ServerStream) error { return s.SendMsg(response) }
	link := linkTo(t, grpc.NewServer(grpc.UnknownServiceHandler(respond), grpc.ForceServerCodecV2(verbatim{})))
	return link.Invoke(t.Context(), "/any/Call", new(pbftv1.GetStatusRequest), out, grpc.MaxCallRecvMsgSize(8<<20))
}

func field(number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), value)
}

func encoded(t *testing.T, m proto.Message) []byte {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestAResponseWithTooManyItemsIsNotDecoded(t *testing.T) {
	const tooMany = "items, which no correct replica sends"
	signatures := slices.Repeat([]*pbftv1.AnswerSignature{{}}, maxRoutineItems)
	requests := slices.Repeat([]*pbftv1.LoggedRequest{{Number: 1, Client: "c"}}, 2*maxRoutineItems)

	for _, c := range []struct {
		name     string
		response []byte
		out      proto.Message
		want     string
	}{
		{"nested messages", encoded(t, &pbftv1.ProveResponse{Answer: &pbftv1.Answer{Signatures: signatures}}),
			new(pbftv1.ProveResponse), tooMany},
		{"packed numbers", encoded(t, &pbftv1.SubmitResponse{Replicas: make([]uint32, maxRoutineItems+1)}),
			new(pbftv1.SubmitResponse), tooMany},
		{"empty proofs", bytes.Repeat(field(4, nil), maxRoutineItems+1), new(pbftv1.GetConfigurationResponse), tooMany},
		{"unknown fields", bytes.Repeat(field(99, nil), maxRoutineItems+1), new(pbftv1.GetReceiptResponse), tooMany},
		{"entries of the log", bytes.Repeat(field(2, nil), maxItems+1), new(pbftv1.ListLogResponse), tooMany},
		{"a huge proof", field(4, make([]byte, maxConfigurationBytes)), new(pbftv1.GetConfigurationResponse), "larger than"},
		{"a large batch", encoded(t, &pbftv1.ListLogResponse{Entries: []*pbftv1.LogEntry{{Requests: requests}}}),
			new(pbftv1.ListLogResponse), ""},
		{"a large result", encoded(t, &pbftv1.ProveResponse{Answer: &pbftv1.Answer{Result: make([]byte, 1<<20)}}),
			new(pbftv1.ProveResponse), ""},
	} {
		err := receive(t, c.response, c.out)
		if c.want == "" && (err != nil || proto.Size(c.out) != len(c.response)) {
			t.Errorf("%s: %d of %d bytes were decoded (%v)", c.name, proto.Size(c.out), len(c.response), err)
		}
		if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || proto.Size(c.out) > 0) {
			t.Errorf("%s: got the error %v, want %q before anything is decoded", c.name, err, c.want)
		}
	}
}

func TestAProofLosesItsPadding(t *testing.T) {
	var out pbftv1.GetReceiptResponse
	if err := receive(t, field(1, field(99, make([]byte, 1<<20))), &out); err != nil || proto.Size(&out) > 2 {
		t.Errorf("the receipt has %d bytes (%v), want none", proto.Size(&out), err)
	}
}

// Whatever passes the count must decode to a message of about as many items, however it is encoded.
func FuzzItemsLeft(f *testing.F) {
	f.Add(field(1, bytes.Repeat(field(10, nil), 5)))
	f.Add([]byte{0x0b, 0x0c, 0x0a, 0x02, 0x52, 0x00})

	f.Fuzz(func(t *testing.T, b []byte) {
		var out pbftv1.GetReceiptResponse
		counted := len(b) - itemsLeft(b, out.ProtoReflect().Descriptor(), len(b))
		_ = proto.Unmarshal(b, &out) // The decoder has done its work even if it fails in the end.
		if decoded := len(out.GetReceipt().GetSignatures()); decoded > counted {
			t.Errorf("%d signatures were decoded, but only %d items were counted", decoded, counted)
		}
	})
}
