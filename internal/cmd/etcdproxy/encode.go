package etcdproxy

import (
	"runtime"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// A bulkCodec encodes large responses in chunks, and lets other goroutines run in between. The bytes are the same as
// usual, because protobuf encodes a message one field after another, and a list one element after another.
type bulkCodec struct {
	encoding.CodecV2
	bulk bulkWork
	// huge is a semaphore for the huge watch responses that are being encoded. A response counts towards the limit on
	// unread bytes only once it is complete, so hundreds of them must not advance side by side.
	huge chan struct{}
	// hugePairs does the same for key-value responses, which should not wait for the watchers of a large deletion.
	hugePairs chan struct{}
}

// codec returns a bulkCodec that leaves small messages to base.
func (b bulkWork) codec(base encoding.CodecV2) encoding.CodecV2 {
	return bulkCodec{base, b, make(chan struct{}, cap(b)), make(chan struct{}, cap(b))}
}

func (c bulkCodec) Marshal(v any) (mem.BufferSlice, error) {
	var e chunkEncoder
	if r, ok := v.(*pb.WatchResponse); ok && len(r.Events) >= bulkEvents {
		c.encodeEvents(&e, r)
	} else if m, ok := v.(proto.Message); ok && countPairs(m) > chunkSize {
		if countPairs(m) >= hugeEvents {
			c.hugePairs <- struct{}{}
			defer func() { <-c.hugePairs }()
		}
		e.addResponse(m)
	} else {
		return c.CodecV2.Marshal(v)
	}
	return e.out, e.err
}

// encodeEvents encodes a watch response in chunks, which take turns with those of other streams.
func (c bulkCodec) encodeEvents(e *chunkEncoder, r *pb.WatchResponse) {
	if len(r.Events) >= hugeEvents {
		c.huge <- struct{}{}
		defer func() { <-c.huge }()
	}
	// A response with events sets no other fields than these.
	e.add(&pb.WatchResponse{Header: r.Header, WatchId: r.WatchId, Fragment: r.Fragment})
	for chunk := range slices.Chunk(r.Events, bulkEvents) {
		c.bulk.do(len(chunk), func() { e.add(&pb.WatchResponse{Events: chunk}) })
	}
}

// countPairs returns the number of pairs that the ranges and deletions in a response return.
func countPairs(m proto.Message) (n int) {
	switch r := m.(type) {
	case *pb.RangeResponse:
		return len(r.GetKvs())
	case *pb.DeleteRangeResponse:
		return len(r.GetPrevKvs())
	case *pb.ResponseOp:
		return countPairs(r.GetResponseRange()) + countPairs(r.GetResponseDeleteRange()) + countPairs(r.GetResponseTxn())
	case *pb.TxnResponse:
		for _, inner := range r.GetResponses() {
			n += countPairs(inner)
		}
	}
	return n
}

// A chunkEncoder concatenates the encodings of the parts of a message, and remembers the first error.
type chunkEncoder struct {
	out   mem.BufferSlice
	err   error
	pairs int // pairs is the number of pairs that have been encoded since the goroutine last yielded.
}

// add encodes m in one piece.
func (e *chunkEncoder) add(m proto.Message) {
	if e.err != nil {
		return
	}
	var data []byte
	if data, e.err = proto.Marshal(m); len(data) > 0 {
		e.out = append(e.out, mem.SliceBuffer(data))
	}
	if e.pairs += countPairs(m); e.pairs >= chunkSize {
		e.pairs = 0
		runtime.Gosched()
	}
}

// addResponse encodes a key-value response in chunks.
func (e *chunkEncoder) addResponse(m proto.Message) {
	if countPairs(m) <= chunkSize {
		e.add(m)
		return
	}
	switch r := m.(type) {
	case *pb.RangeResponse:
		e.add(&pb.RangeResponse{Header: r.Header})
		for chunk := range slices.Chunk(r.Kvs, chunkSize) {
			e.add(&pb.RangeResponse{Kvs: chunk})
		}
		e.add(&pb.RangeResponse{More: r.More, Count: r.Count})
	case *pb.DeleteRangeResponse:
		e.add(&pb.DeleteRangeResponse{Header: r.Header, Deleted: r.Deleted})
		for chunk := range slices.Chunk(r.PrevKvs, chunkSize) {
			e.add(&pb.DeleteRangeResponse{PrevKvs: chunk})
		}
	case *pb.TxnResponse:
		e.add(&pb.TxnResponse{Header: r.Header, Succeeded: r.Succeeded})
		field := r.ProtoReflect().Descriptor().Fields().ByName("responses")
		for _, inner := range r.Responses {
			e.addField(field, inner)
		}
	case *pb.ResponseOp:
		for field, inner := range r.ProtoReflect().Range { // Exactly one field is set.
			e.addField(field, inner.Message().Interface())
		}
	}
}

// addField encodes a response as a field of the enclosing message. Its length prefix is filled in last.
func (e *chunkEncoder) addField(field protoreflect.FieldDescriptor, m proto.Message) {
	prefix := len(e.out)
	e.out = append(e.out, nil)
	e.addResponse(m)
	tag := protowire.AppendTag(nil, field.Number(), protowire.BytesType)
	e.out[prefix] = mem.SliceBuffer(protowire.AppendVarint(tag, uint64(e.out[prefix+1:].Len())))
}
