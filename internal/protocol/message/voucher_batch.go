package message

import (
	"crypto/sha256"

	"github.com/pbft-go/pbft/crypto"
)

const batchSize = crypto.HashesAtOnce

// A VoucherBatch collects vouchers in order to compute them together, because the processor can hash several messages
// in parallel. The zero value is an empty batch.
type VoucherBatch struct {
	count int
	keys  [batchSize]Key
	texts [batchSize][]byte
	macs  [batchSize]*MAC
}

// Read arranges for *mac to be set to the result of k.Read, no later than the next call to Flush.
func (b *VoucherBatch) Read(mac *MAC, k Key, epoch, nonce uint64, op []byte, result crypto.Digest) {
	text := appendHead(make([]byte, 0, headSize+len(op)), crypto.TagReadVoucher, epoch, nonce, result)
	b.keys[b.count] = k
	b.texts[b.count] = append(text, op...)
	b.macs[b.count] = mac
	b.count++
	if b.count == batchSize {
		b.Flush()
	}
}

// Flush computes all pending MACs.
func (b *VoucherBatch) Flush() {
	var (
		blocks       [batchSize][sha256.BlockSize]byte
		heads, texts [batchSize][]byte
		inner, outer [batchSize][sha256.Size]byte
	)
	n := b.count

	for i := range n {
		heads[i] = b.keys[i].padded(blocks[i][:], innerPad)
	}
	crypto.SumAll(inner[:], heads[:n], b.texts[:n])

	for i := range n {
		heads[i] = b.keys[i].padded(blocks[i][:], outerPad)
		texts[i] = inner[i][:]
	}
	crypto.SumAll(outer[:], heads[:n], texts[:n])

	for i, mac := range b.macs[:n] {
		*mac = MAC(outer[i][:])
	}
	b.count = 0
}
