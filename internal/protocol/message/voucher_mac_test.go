package message

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

func TestAVoucherIsValidForOnlyOneAnswer(t *testing.T) {
	k, other, d := &Key{1}, &Key{2}, crypto.Digest{1}
	seen := map[MAC]int{}
	for i, mac := range []MAC{
		k.Block(1, 2, "a", 3, d), other.Block(1, 2, "a", 3, d), k.Block(9, 2, "a", 3, d), k.Block(1, 9, "a", 3, d),
		k.Block(1, 2, "b", 3, d), k.Block(1, 2, "a", 9, d), k.Block(1, 2, "a", 3, crypto.Digest{9}),
		k.Read(1, 2, append(crypto.AppendU64(nil, 3), 'a'), d), // the same bytes as the first Block call, apart from the tag
		k.Read(1, 2, []byte("x"), d), k.Read(9, 2, []byte("x"), d), k.Read(1, 9, []byte("x"), d),
		k.Read(1, 2, []byte("y"), d), k.Read(1, 2, []byte("x"), crypto.Digest{9}),
		k.Read(1, 2, crypto.AppendU64(nil, 3), crypto.Digest{}), // the same bytes as the next call, apart from the tag
		k.RollCall(1, 3, 2), k.RollCall(9, 3, 2), k.RollCall(1, 9, 2), k.RollCall(1, 3, 9), other.RollCall(1, 3, 2),
	} {
		if first, twice := seen[mac]; twice {
			t.Errorf("answers %d and %d have the same MAC", first, i)
		}
		seen[mac] = i
	}
}

func TestBatchedMACsEqualIndividualMACs(t *testing.T) {
	var b VoucherBatch
	for count := range 3 * batchSize {
		got, want := make([]MAC, count), make([]MAC, count)
		for i := range count {
			k, op, d := Key{byte(i), byte(count)}, bytes.Repeat([]byte{byte(i)}, i*count%300), crypto.Digest{byte(i)}
			b.Read(&got[i], k, uint64(count), uint64(i), op, d)
			want[i] = k.Read(uint64(count), uint64(i), op, d)
		}
		b.Flush()
		if !slices.Equal(got, want) {
			t.Fatalf("%d vouchers: %x, want %x", count, got, want)
		}
	}
}

func TestTheSumIsHMACWithoutAllocations(t *testing.T) {
	k := Key(sha256.Sum256([]byte("a key")))
	for size := range 600 {
		text := bytes.Repeat([]byte{byte(size), 1, 2}, size)[:size]
		h := hmac.New(sha256.New, k[:])
		_, _ = h.Write(text)
		if got := k.sum(text[:size/3], text[size/3:]); !bytes.Equal(got[:], h.Sum(nil)) {
			t.Fatalf("%d bytes: %x, want %x", size, got, h.Sum(nil))
		}
	}
	if n := testing.AllocsPerRun(10, func() { k.Block(1, 2, "alice", 3, crypto.Digest{}) }); n > 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}
