package protobuf_test

import (
	"bytes"
	"errors"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/pbft-go/pbft/internal/wire/protobuf"
)

type inner struct{ n uint64 }

type outer struct {
	one  inner
	list []inner
	nums []uint32
}

func innerFields(c *protobuf.Coder, m *inner) { protobuf.Int(c, 1, &m.n) }

func outerFields(c *protobuf.Coder, m *outer) {
	protobuf.Message(c, 1, "one", &m.one, innerFields)
	protobuf.Messages(c, 2, "list", &m.list, 3, innerFields)
	protobuf.Numbers(c, 3, protobuf.Varint, "nums", &m.nums, 3)
}

func TestAListAboveItsLimitIsRefusedAndNotHeld(t *testing.T) {
	for name, b := range map[string][]byte{
		"list": bytes.Repeat([]byte{2<<3 | protobuf.Bytes, 0}, 1<<20),
		"nums": bytes.Repeat([]byte{3 << 3, 1}, 1<<20),
	} {
		var m outer
		err := protobuf.Decode(b, &m, outerFields)
		var limit *protobuf.LimitError
		if !errors.As(err, &limit) || err.Error() != name+": 1048576 exceeds the limit of 3" || len(m.list) > 3 ||
			len(m.nums) > 3 {
			t.Errorf("%s: got error %v with %d and %d elements, want a LimitError and at most 3",
				name, err, len(m.list), len(m.nums))
		}
	}
}

// The key of this field does not fit into a 32-bit int.
func TestAnUnknownFieldWithTheHighestNumberIsSkipped(t *testing.T) {
	b := protowire.AppendTag(nil, protowire.MaxValidNumber, protowire.BytesType)
	b = protowire.AppendBytes(b, []byte("unknown"))
	b = protobuf.AppendVarint(b, 1, 7)

	var m inner
	if err := protobuf.Decode(b, &m, innerFields); err != nil || m.n != 7 {
		t.Errorf("got %+v, %v; want n = 7", m, err)
	}
}

// This test would take minutes if merging copied the accumulated message for every occurrence.
func TestRepeatedMessagesMerge(t *testing.T) {
	var m outer
	b := append(bytes.Repeat([]byte{1<<3 | protobuf.Bytes, 2, 1 << 3, 7}, 1<<20), 1<<3|protobuf.Bytes, 0)
	if err := protobuf.Decode(b, &m, outerFields); err != nil || m.one.n != 7 {
		t.Errorf("got %+v, %v; want n = 7", m.one, err)
	}
}
