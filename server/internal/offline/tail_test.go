package offline

import (
	"bytes"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

// tailOf returns a tail with one letter for the digest of each batch from 1 onwards. A dash is a batch that it omits.
func tailOf(view, committed uint64, digests string) *Tail {
	t := &Tail{View: view, Committed: committed}
	for i, letter := range []byte(digests) {
		if letter != '-' {
			t.Batches = append(t.Batches, TailBatch{N: uint64(i + 1), Digest: crypto.Digest{letter}})
		}
	}
	return t
}

func TestWhichBatchesOfAnotherLogATailLacks(t *testing.T) {
	kept := tailOf(1, 1, "abc")
	for name, test := range map[string]struct {
		other *Tail
		want  []uint64
	}{
		"a shorter log":                  {other: tailOf(1, 1, "ab")},
		"the same batches, committed":    {other: tailOf(2, 3, "abc")},
		"a rival of a committed batch":   {other: tailOf(1, 0, "x")},
		"a longer log of an older view":  {other: tailOf(0, 1, "axyz")},
		"a longer log":                   {other: tailOf(1, 1, "abcd"), want: []uint64{4}},
		"a batch after a gap":            {other: tailOf(1, 1, "ab--e"), want: []uint64{5}},
		"a rival in the same view":       {other: tailOf(1, 1, "ax"), want: []uint64{2}},
		"a shorter log of a later view":  {other: tailOf(2, 1, "ax"), want: []uint64{2}},
		"a commit seen in an older view": {other: tailOf(0, 2, "ax"), want: []uint64{2}},
		"a commit without its digest":    {other: tailOf(1, 2, ""), want: []uint64{2}},
		"another history":                {other: tailOf(1, 1, "x"), want: []uint64{1}},
	} {
		var got []uint64
		for _, b := range kept.LacksOwn(3, test.other) {
			got = append(got, b.N)
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: the tail lacks the batches %v, want %v", name, got, test.want)
		}
	}
}

func TestALaterViewDoesNotExcuseABatchThatItHasSelected(t *testing.T) {
	if got := tailOf(2, 0, "ab").Lacks(1, tailOf(1, 0, "ab")); len(got) != 1 || got[0].N != 2 {
		t.Errorf("a state that ends with batch 1 lacks %v, want batch 2", got)
	}
}

func FuzzParseTail(f *testing.F) {
	f.Add(tailOf(1, 1, "ab-d").Append(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		tail, err := ParseTail(data)
		if err != nil {
			return
		}
		if !bytes.Equal(tail.Append(nil), data) || len(tail.Lacks(tail.Last(), tail)) > 0 {
			t.Errorf("the tail %x differs from itself", data)
		}
	})
}
