package wire

import "github.com/pbft-go/pbft/internal/wire/protobuf"

// Reads and vouchers have a hand-written codec, because they occur in every message of a client that uses a single
// stream.

func (q *ReadQuery) append(b []byte) []byte {
	b, start := protobuf.Begin(b, fieldReads)
	b = protobuf.AppendVarint(b, fieldQueryHandle, uint64(q.Handle))
	b = protobuf.AppendVarint(b, fieldQueryID, q.ID)
	b = protobuf.AppendBytes(b, fieldQueryOp, q.Op)
	b = protobuf.AppendBool(b, fieldQueryDigest, q.Digest)
	b = protobuf.AppendBool(b, fieldQueryVouched, q.Vouched)
	b = protobuf.AppendBool(b, fieldQueryPinned, q.Pinned)
	b = protobuf.AppendVarint(b, fieldQueryAt, q.At)
	return protobuf.End(b, start, 0)
}

func (q *ReadQuery) parse(b []byte) error {
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case fieldQueryHandle<<3 | protobuf.Varint:
			q.Handle = uint32(f.Num)
		case fieldQueryID<<3 | protobuf.Varint:
			q.ID = f.Num
		case fieldQueryOp<<3 | protobuf.Bytes:
			q.Op = f.Data()
		case fieldQueryDigest<<3 | protobuf.Varint:
			q.Digest = f.Num != 0
		case fieldQueryVouched<<3 | protobuf.Varint:
			q.Vouched = f.Num != 0
		case fieldQueryPinned<<3 | protobuf.Varint:
			q.Pinned = f.Num != 0
		case fieldQueryAt<<3 | protobuf.Varint:
			q.At = f.Num
		}
	}
	return f.Err
}

func (a *ReadAnswer) append(b []byte) []byte {
	b, start := protobuf.Begin(b, fieldReads)
	b = protobuf.AppendVarint(b, fieldAnswerHandle, uint64(a.Handle))
	b = protobuf.AppendVarint(b, fieldAnswerID, a.ID)
	b = protobuf.AppendVarint(b, fieldAnswerEpoch, a.Epoch)
	if !a.Digest.IsZero() {
		b = protobuf.AppendBytes(b, fieldAnswerDigest, a.Digest[:])
	}
	b = protobuf.AppendBytes(b, fieldAnswerResult, a.Result)
	b = protobuf.AppendBool(b, fieldAnswerOrder, a.Order)
	b = protobuf.AppendVarint(b, fieldAnswerN, a.N)
	b = protobuf.AppendBool(b, fieldAnswerPinned, a.Pinned)
	b = protobuf.AppendBool(b, fieldAnswerUnknown, a.Unknown)
	b = protobuf.AppendBool(b, fieldAnswerDenied, a.Denied)
	b = protobuf.AppendBool(b, fieldAnswerBusy, a.Busy)
	return protobuf.End(b, start, 0)
}

func (a *ReadAnswer) parse(b []byte) error {
	var digest []byte
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case fieldAnswerHandle<<3 | protobuf.Varint:
			a.Handle = uint32(f.Num)
		case fieldAnswerID<<3 | protobuf.Varint:
			a.ID = f.Num
		case fieldAnswerEpoch<<3 | protobuf.Varint:
			a.Epoch = f.Num
		case fieldAnswerDigest<<3 | protobuf.Bytes:
			digest = f.Data()
		case fieldAnswerResult<<3 | protobuf.Bytes:
			a.Result = f.Data()
		case fieldAnswerOrder<<3 | protobuf.Varint:
			a.Order = f.Num != 0
		case fieldAnswerN<<3 | protobuf.Varint:
			a.N = f.Num
		case fieldAnswerPinned<<3 | protobuf.Varint:
			a.Pinned = f.Num != 0
		case fieldAnswerUnknown<<3 | protobuf.Varint:
			a.Unknown = f.Num != 0
		case fieldAnswerDenied<<3 | protobuf.Varint:
			a.Denied = f.Num != 0
		case fieldAnswerBusy<<3 | protobuf.Varint:
			a.Busy = f.Num != 0
		}
	}

	// The length is checked only now, because a field may occur more than once and only its last value counts.
	if len(digest) > 0 {
		copyExactly(&f, "digest", a.Digest[:], digest)
	}
	return f.Err
}

func (v *Voucher) append(b []byte) []byte {
	b, start := protobuf.Begin(b, fieldVouchers)
	b = protobuf.AppendVarint(b, fieldVoucherHandle, uint64(v.Handle))
	b = protobuf.AppendVarint(b, fieldVoucherReplica, uint64(v.Replica))
	b = protobuf.AppendVarint(b, fieldVoucherN, v.N)
	b = protobuf.AppendVarint(b, fieldVoucherRead, v.Read)
	b = protobuf.AppendVarint(b, fieldVoucherEpoch, v.Epoch)
	b = protobuf.AppendBytes(b, fieldVoucherDigest, v.Digest[:])
	b = protobuf.AppendBytes(b, fieldVoucherMAC, v.MAC[:])
	b = protobuf.AppendVarint(b, fieldVoucherView, v.View)
	return protobuf.End(b, start, 0)
}

func (v *Voucher) parse(b []byte) error {
	var digest, mac []byte
	var replica uint32
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case fieldVoucherHandle<<3 | protobuf.Varint:
			v.Handle = uint32(f.Num)
		case fieldVoucherReplica<<3 | protobuf.Varint:
			replica = uint32(f.Num)
		case fieldVoucherN<<3 | protobuf.Varint:
			v.N = f.Num
		case fieldVoucherRead<<3 | protobuf.Varint:
			v.Read = f.Num
		case fieldVoucherEpoch<<3 | protobuf.Varint:
			v.Epoch = f.Num
		case fieldVoucherDigest<<3 | protobuf.Bytes:
			digest = f.Data()
		case fieldVoucherMAC<<3 | protobuf.Bytes:
			mac = f.Data()
		case fieldVoucherView<<3 | protobuf.Varint:
			v.View = f.Num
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
