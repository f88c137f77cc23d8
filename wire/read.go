package wire

import (
	"slices"

	"github.com/pbft-go/pbft/wire/protobuf"
)

// Reads and vouchers have a hand-written codec, because they occur in every message of a client that uses a single
// stream.

const (
	fieldReads    = 5 // fieldReads is the field number of reads in SessionRequest and SessionResponse.
	fieldVouchers = 6 // fieldVouchers is the field number of vouchers in SessionResponse.
)

// maxReusedItems is the capacity of the largest list whose memory Parse keeps for the next message.
const maxReusedItems = 8

func (q *ReadQuery) append(b []byte) []byte {
	b, start := protobuf.Begin(b, fieldReads)
	b = protobuf.AppendVarint(b, 1, uint64(q.Handle))
	b = protobuf.AppendVarint(b, 2, q.ID)
	b = protobuf.AppendBytes(b, 3, q.Op)
	b = protobuf.AppendBool(b, 4, q.Digest)
	b = protobuf.AppendBool(b, 5, q.Vouched)
	b = protobuf.AppendBool(b, 6, q.Pinned)
	return protobuf.End(protobuf.AppendVarint(b, 7, q.At), start, 0)
}

func (q *ReadQuery) parse(b []byte) error {
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case 1<<3 | protobuf.Varint:
			q.Handle = uint32(f.Num)
		case 2<<3 | protobuf.Varint:
			q.ID = f.Num
		case 3<<3 | protobuf.Bytes:
			q.Op = f.Data()
		case 4<<3 | protobuf.Varint:
			q.Digest = f.Num != 0
		case 5<<3 | protobuf.Varint:
			q.Vouched = f.Num != 0
		case 6<<3 | protobuf.Varint:
			q.Pinned = f.Num != 0
		case 7<<3 | protobuf.Varint:
			q.At = f.Num
		}
	}
	return f.Err
}

func (a *ReadAnswer) append(b []byte) []byte {
	b, start := protobuf.Begin(b, fieldReads)
	b = protobuf.AppendVarint(b, 1, uint64(a.Handle))
	b = protobuf.AppendVarint(b, 2, a.ID)
	b = protobuf.AppendVarint(b, 3, a.Epoch)
	if !a.Digest.IsZero() {
		b = protobuf.AppendBytes(b, 4, a.Digest[:])
	}
	b = protobuf.AppendBytes(b, 5, a.Result)
	b = protobuf.AppendBool(b, 6, a.Order)
	b = protobuf.AppendVarint(b, 7, a.N)
	b = protobuf.AppendBool(b, 8, a.Pinned)
	b = protobuf.AppendBool(b, 9, a.Unknown)
	return protobuf.End(protobuf.AppendBool(b, 10, a.Denied), start, 0)
}

func (a *ReadAnswer) parse(b []byte) error {
	var digest []byte
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case 1<<3 | protobuf.Varint:
			a.Handle = uint32(f.Num)
		case 2<<3 | protobuf.Varint:
			a.ID = f.Num
		case 3<<3 | protobuf.Varint:
			a.Epoch = f.Num
		case 4<<3 | protobuf.Bytes:
			digest = f.Data()
		case 5<<3 | protobuf.Bytes:
			a.Result = f.Data()
		case 6<<3 | protobuf.Varint:
			a.Order = f.Num != 0
		case 7<<3 | protobuf.Varint:
			a.N = f.Num
		case 8<<3 | protobuf.Varint:
			a.Pinned = f.Num != 0
		case 9<<3 | protobuf.Varint:
			a.Unknown = f.Num != 0
		case 10<<3 | protobuf.Varint:
			a.Denied = f.Num != 0
		}
	}
	if len(digest) > 0 {
		copyExactly(&f, "digest", a.Digest[:], digest)
	}
	return f.Err
}

func (v *Voucher) append(b []byte) []byte {
	b, start := protobuf.Begin(b, fieldVouchers)
	b = protobuf.AppendVarint(b, 1, uint64(v.Handle))
	b = protobuf.AppendVarint(b, 2, uint64(v.Replica))
	b = protobuf.AppendVarint(b, 3, v.N)
	b = protobuf.AppendVarint(b, 4, v.Read)
	b = protobuf.AppendVarint(b, 5, v.Epoch)
	b = protobuf.AppendBytes(b, 6, v.Digest[:])
	return protobuf.End(protobuf.AppendBytes(b, 7, v.MAC[:]), start, 0)
}

func (v *Voucher) parse(b []byte) error {
	var digest, mac []byte
	var replica uint32
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case 1<<3 | protobuf.Varint:
			v.Handle = uint32(f.Num)
		case 2<<3 | protobuf.Varint:
			replica = uint32(f.Num)
		case 3<<3 | protobuf.Varint:
			v.N = f.Num
		case 4<<3 | protobuf.Varint:
			v.Read = f.Num
		case 5<<3 | protobuf.Varint:
			v.Epoch = f.Num
		case 6<<3 | protobuf.Bytes:
			digest = f.Data()
		case 7<<3 | protobuf.Bytes:
			mac = f.Data()
		}
	}
	v.Replica = int(replica)
	if replica > maxIndex {
		f.Fail("replica is %d, but must be between 0 and %d", replica, maxIndex)
	}
	copyExactly(&f, "digest", v.Digest[:], digest)
	copyExactly(&f, "mac", v.MAC[:], mac)
	return f.Err
}

// copyExactly copies a fixed-length field, and records an error in f if its length is wrong.
func copyExactly(f *protobuf.Fields, name string, to, from []byte) {
	if len(from) != len(to) {
		f.Fail("%s has %d bytes, but must have %d", name, len(from), len(to))
	}
	copy(to, from)
}

// reusable empties list for reuse by the next message, and clears its items so that they keep nothing alive. It returns
// nil if the list is too large to keep.
func reusable[T any](list []T) []T {
	if cap(list) > maxReusedItems {
		return nil
	}
	clear(list)
	return list[:0]
}

// parseItems parses the n messages in field num of b, and appends them to list, which must be empty.
func parseItems[T any](list []T, b []byte, num int, name string, n int, parse func(*T, []byte) error) ([]T, error) {
	if err := atMost(name, n, MaxItems); err != nil {
		return nil, err
	}
	list = slices.Grow(list, n)
	for f := protobuf.Read(b); len(list) < n && f.Next(); {
		if f.Key == num<<3|protobuf.Bytes {
			list = append(list, *new(T))
			if err := parse(&list[len(list)-1], f.Data()); err != nil {
				return nil, at(name, len(list)-1, err)
			}
		}
	}
	return list, nil
}
