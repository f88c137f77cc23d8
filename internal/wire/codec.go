package wire

import (
	"fmt"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
)

// Raw receives a message as undecoded protobuf bytes. Data is a new slice that the receiver owns. If Reuse is set, the
// previous slice is overwritten instead, provided that it is large enough and no larger than maxReuse.
type Raw struct {
	Data  []byte
	Reuse bool
}

// maxReuse is the capacity, in bytes, of the largest slice that is reused. Without a limit, a stream would hold on to
// the memory of its largest message for ever.
const maxReuse = 1 << 20

// Segments is a message to send: the concatenation of Parts is its protobuf encoding.
// Parts are sent without a copy, so they must never be modified; several messages may
// share a part.
type Segments struct{ Parts [][]byte }

// Codec returns the codec that all of this project's clients and servers use. It passes *Raw and *Segments through
// unchanged, as well as a mem.BufferSlice to send, which gRPC then frees. It encodes everything else as protobuf. It
// goes by the name of the protobuf codec, so that generated stubs and grpcurl work with the same server.
func Codec() encoding.CodecV2 {
	return codec{encoding.GetCodecV2(proto.Name)}
}

type codec struct{ generated encoding.CodecV2 }

func (codec) Name() string { return proto.Name }

func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case *Segments:
		out := make(mem.BufferSlice, 0, len(m.Parts))
		for _, p := range m.Parts {
			if len(p) > 0 {
				out = append(out, mem.SliceBuffer(p))
			}
		}
		return out, nil
	case *Raw:
		return mem.BufferSlice{mem.SliceBuffer(m.Data)}, nil
	case mem.BufferSlice:
		return m, nil
	}
	return c.generated.Marshal(v)
}

func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	switch m := v.(type) {
	case *Raw:
		size := data.Len()
		canReuse := m.Reuse && size <= cap(m.Data) && cap(m.Data) <= maxReuse
		if !canReuse {
			m.Data = data.Materialize()
			return nil
		}

		m.Data = m.Data[:size]
		data.CopyTo(m.Data)
		return nil
	case *Segments:
		return fmt.Errorf("codec: the destination must be a *wire.Raw, got %T", v)
	}
	return c.generated.Unmarshal(data, v)
}
