package crypto

import (
	"crypto/sha256"
	"strings"
	"testing"
)

func TestHashIsOverTagClusterAndParts(t *testing.T) {
	for _, size := range []int{0, 1, 400, 500, 5000} { // sizes both below and above smallHash
		text := strings.Repeat("x", size)
		want := Digest(sha256.Sum256([]byte("pbft1/batch\x00" + string(testCluster[:]) + text)))
		for _, cut := range []int{0, size / 2, size} {
			if got := testCluster.Hash(TagBatch, []byte(text[:cut]), nil, []byte(text[cut:])); got != want {
				t.Errorf("%d bytes split at %d: Hash = %s, want %s", size, cut, got.Hex(), want.Hex())
			}
		}
	}
}

func TestNoTagIsAPrefixOfAnother(t *testing.T) {
	for i, a := range allTags {
		if !strings.HasPrefix(string(a), "pbft1/") || strings.IndexByte(string(a), 0) != len(a)-1 {
			t.Errorf("tag %q must consist of pbft1/, a name and a single NUL", a)
		}
		for j, b := range allTags {
			if i != j && strings.HasPrefix(string(b), string(a)) {
				t.Errorf("%q begins with %q", b, a)
			}
		}
	}
}

func TestShortInputsAreHashedWithoutAllocating(t *testing.T) {
	input := make([]byte, 400)
	if n := testing.AllocsPerRun(10, func() { testCluster.Hash(TagNode, input) }); n > 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}

func TestManyAtOnceHashAsEachAlone(t *testing.T) {
	heads, bodies := [][]byte{{1, 2}, nil, {3}}, [][]byte{make([]byte, 700), []byte("y"), nil}
	var sums [3]Digest
	if n := testing.AllocsPerRun(1, func() { testCluster.HashAll(TagBucket, sums[:], heads, bodies) }); n > 0 {
		t.Errorf("got %v allocations, want none", n)
	}
	for i, got := range sums {
		if want := testCluster.Hash(TagBucket, heads[i], bodies[i]); got != want {
			t.Errorf("message %d: %s, want %s", i, got, want)
		}
	}
}

func TestDigestText(t *testing.T) {
	d := Digest{0x01, 0x23, 0x45, 0x67, 0x89}
	if d.String() != "01234567" || d.Hex() != "0123456789"+strings.Repeat("0", 54) || ClusterID(d).String() != "01234567" {
		t.Errorf("String = %s, Hex = %s, ClusterID.String = %s; want 8, 64 and 8 digits", d, d.Hex(), ClusterID(d))
	}
	if d.IsZero() || !(Digest{}).IsZero() {
		t.Error("IsZero must be true only for the zero digest")
	}
	if !d.Less(Digest{0x01, 0x24}) || d.Less(d) || d.Less(Digest{}) {
		t.Error("digests must be ordered by their bytes")
	}
}

func TestNullBatchesDifferByEpochAndNumber(t *testing.T) {
	seen := make(map[Digest]bool)
	for epoch := range uint64(3) {
		for n := range uint64(3) {
			seen[testCluster.NullDigest(epoch, n)] = true
		}
	}
	if len(seen) != 9 {
		t.Errorf("got %d distinct digests, want 9", len(seen))
	}
}
