package archive

import (
	"math/bits"

	"github.com/pbft-go/pbft/crypto"
)

// The history tree has one leaf for each batch, but the state holds only its peaks. Appending leaf n merges it with as
// many earlier peaks as n has trailing zero bits, and the result is the new last peak, which this package calls node n.
// Node n stays a peak until batch Parent(n) merges it in turn. If every batch remembers the peaks that it merged, which
// is one on average, any leaf can therefore be traced to a current peak through at most log2(size) later batches.

// A Link holds what is needed, besides the batch itself, to compute the batch's node in the history tree.
type Link struct {
	ResultsRoot crypto.Digest
	// Outputs is the result of OutputsDigest, or zero if the batch was executed under rules whose leaves lack it.
	Outputs crypto.Digest
	// Merged holds the peaks that the batch merged, largest first.
	Merged []crypto.Digest
	// Answers holds the results that did not come from the application; see AppendAnswer.
	Answers []byte
}

const tagOutputs crypto.Tag = "pbft1/outputs\x00"

// OutputsDigest returns the digest with which a leaf covers everything that its batch produced.
func OutputsDigest(c crypto.ClusterID, outcomes, results, events, answers []byte) crypto.Digest {
	var buf [24]byte
	sizes := crypto.AppendU64(buf[:0], uint64(len(outcomes)))
	sizes = crypto.AppendU64(crypto.AppendU64(sizes, uint64(len(results))), uint64(len(events)))
	return c.Hash(tagOutputs, sizes, outcomes, results, events, answers)
}

// Leaf returns the leaf of a batch.
func (l *Link) Leaf(c crypto.ClusterID, epoch, n uint64, batch crypto.Digest, timeUS int64) crypto.Digest {
	var buf [128]byte
	b := append(crypto.AppendU64(crypto.AppendU64(buf[:0], epoch), n), batch[:]...)
	b = append(crypto.AppendU64(b, uint64(timeUS)), l.ResultsRoot[:]...)
	if !l.Outputs.IsZero() {
		b = append(b, l.Outputs[:]...)
	}
	return c.Hash(crypto.TagLeaf, b)
}

// Size returns the size of the link's encoding, in bytes.
func (l *Link) Size() int { return (2+len(l.Merged))*len(crypto.Digest{}) + 4 + len(l.Answers) }

// Append appends the link's encoding.
func (l *Link) Append(b []byte) []byte {
	b = append(append(b, l.ResultsRoot[:]...), l.Outputs[:]...)
	return crypto.AppendBytes(appendDigests(b, l.Merged), l.Answers)
}

// ReadLink decodes the link of batch n.
func ReadLink(in *crypto.Reader, n uint64) *Link {
	return &Link{ResultsRoot: in.Digest(), Outputs: in.Digest(), Merged: readDigests(in, Height(n)), Answers: in.Bytes()}
}

func appendDigests(b []byte, list []crypto.Digest) []byte {
	for i := range list {
		b = append(b, list[i][:]...)
	}
	return b
}

func readDigests(in *crypto.Reader, count int) []crypto.Digest {
	list := make([]crypto.Digest, count)
	for i := range list {
		list[i] = in.Digest()
	}
	return list
}

// Height returns the number of peaks that batch n merges.
func Height(n uint64) int { return bits.TrailingZeros64(n) }

// Parent returns the batch that merges node n.
func Parent(n uint64) uint64 { return n + 1<<Height(n) }
