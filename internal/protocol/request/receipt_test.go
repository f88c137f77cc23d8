package request

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

// Two of four replicas sign the receipt, which is just enough.
func TestNoBitOfAReceiptCanChange(t *testing.T) {
	cluster := crypto.ClusterID{1}
	var keys []crypto.PublicKey
	for i := range 4 {
		keys = append(keys, crypto.DevelopmentSigner(cluster, i).Public())
	}
	r := Receipt{Epoch: 3, Client: "alice", Number: 17, Kind: KindOperation, Op: []byte("pay 5"), N: 400,
		Result: cluster.ValueDigest([]byte("OK"))}
	var list []ReceiptSignature
	for _, i := range []int{1, 3} {
		sig := r.Sign(crypto.DevelopmentSigner(cluster, i), cluster)
		list = append(list, ReceiptSignature{i, sig[:]})
	}
	if signers, err := r.Verify(cluster, keys, list); err != nil || !slices.Equal(signers, []int{1, 3}) {
		t.Fatalf("Verify = %v, %v; want replicas 1 and 3", signers, err)
	}
	if _, err := r.Verify(cluster, keys, []ReceiptSignature{list[0], list[0]}); err == nil {
		t.Error("Verify counted one replica's signature twice")
	}
	if _, err := r.Verify(cluster, []crypto.PublicKey{keys[0], nil, keys[2], keys[3], keys[1]}, list); err == nil {
		t.Error("Verify counted the signature of a removed replica")
	}
	refused := func(what string, bit int, r Receipt, list []ReceiptSignature) {
		t.Helper()
		if _, err := r.Verify(cluster, keys, list); err == nil {
			t.Errorf("%s: the receipt is still valid with bit %d flipped", what, bit)
		}
	}
	for bit := range 64 {
		x := r
		x.Epoch ^= 1 << bit
		refused("epoch", bit, x, list)
		x = r
		x.Number ^= 1 << bit
		refused("number", bit, x, list)
		x = r
		x.N ^= 1 << bit
		refused("n", bit, x, list)
	}
	for bit := range 8 {
		x := r
		x.Kind ^= 1 << bit
		refused("kind", bit, x, list)
	}
	flip := func(b []byte, bit int) []byte {
		b = slices.Clone(b)
		b[bit/8] ^= 1 << (bit % 8)
		return b
	}
	for bit := range 8 * len(r.Client) {
		x := r
		x.Client = string(flip([]byte(r.Client), bit))
		refused("client", bit, x, list)
	}
	for bit := range 8 * len(r.Op) {
		x := r
		x.Op = flip(r.Op, bit)
		refused("op", bit, x, list)
	}
	for bit := range 8 * len(r.Result) {
		x := r
		x.Result = crypto.Digest(flip(r.Result[:], bit))
		refused("result", bit, x, list)
	}
	for bit := range 8 * crypto.SignatureSize {
		refused("signature", bit, r, []ReceiptSignature{list[0], {3, flip(list[1].Signature, bit)}})
	}
}
