package crypto

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/pbft-go/pbft/crypto/internal/sha256pair"
)

// Digest is a SHA-256 digest. The zero digest means "none": no known input hashes to
// it.
type Digest [sha256.Size]byte

// IsZero reports whether d is the zero digest.
func (d Digest) IsZero() bool { return d == Digest{} }

// String returns the first eight hexadecimal digits, for logs.
func (d Digest) String() string { return hex.EncodeToString(d[:4]) }

// Hex returns the whole digest in hexadecimal.
func (d Digest) Hex() string { return hex.EncodeToString(d[:]) }

// Less reports whether d sorts before o, comparing them bytewise.
func (d Digest) Less(o Digest) bool { return string(d[:]) < string(o[:]) }

// A Tag provides domain separation for digests and signatures. Every tag ends in NUL, so that none is a prefix
// of another.
type Tag string

// The tags of version 1.
const (
	TagRequest    Tag = "pbft1/request\x00"    // one request, for signed replies
	TagBatch      Tag = "pbft1/batch\x00"      // a batch's header
	TagNull       Tag = "pbft1/null\x00"       // the null batch at one sequence number
	TagGroup      Tag = "pbft1/group\x00"      // leaf of groups_root; also what a client signs
	TagBlock      Tag = "pbft1/block\x00"      // a reply block
	TagResult     Tag = "pbft1/result\x00"     // leaf of results_root
	TagValue      Tag = "pbft1/value\x00"      // one result's bytes
	TagLeaf       Tag = "pbft1/leaf\x00"       // leaf of the history tree
	TagNode       Tag = "pbft1/node\x00"       // inner node of every tree
	TagBucket     Tag = "pbft1/bucket\x00"     // bucket of the application's state
	TagClient     Tag = "pbft1/client\x00"     // client in the client table
	TagClientPage Tag = "pbft1/clientpage\x00" // a run of replies to one client
	TagCheckpoint Tag = "pbft1/ckpt\x00"       // checkpoint digest and vote
	TagViewChange Tag = "pbft1/vc\x00"         // view change
	TagNewView    Tag = "pbft1/nv\x00"         // new view and its decision
	TagReply      Tag = "pbft1/reply\x00"      // signed reply
	TagConfig     Tag = "pbft1/config\x00"     // epoch configuration
	TagRejoin     Tag = "pbft1/rejoin\x00"     // rejoin operation
	TagOpen       Tag = "pbft1/open\x00"       // opening of a session

	TagBlockVoucher Tag = "pbft1/vouch\x00"     // MAC of a reply block
	TagReadVoucher  Tag = "pbft1/vouchread\x00" // MAC of a read's result
)

// ClusterID identifies a cluster. It is part of every digest and signature, so that they are not valid in any
// other cluster.
type ClusterID [sha256.Size]byte

// String returns the first eight hexadecimal digits.
func (c ClusterID) String() string { return Digest(c).String() }

// smallHash is the input size, in bytes, up to which Hash assembles its input on the stack to avoid allocating.
const smallHash = 640

// AppendPrefix appends tag || c, the prefix of everything that is hashed or signed with this tag.
func (c ClusterID) AppendPrefix(b []byte, tag Tag) []byte { return append(append(b, tag...), c[:]...) }

// Hash returns SHA-256(tag || c || parts...).
func (c ClusterID) Hash(tag Tag, parts ...[]byte) Digest {
	size := len(tag) + len(c)
	for _, p := range parts {
		size += len(p)
	}
	if size <= smallHash {
		var buf [smallHash]byte
		b := c.AppendPrefix(buf[:0], tag)
		for _, p := range parts {
			b = append(b, p...)
		}
		return sha256.Sum256(b)
	}
	h := sha256.New()
	h.Write([]byte(tag))
	h.Write(c[:])
	for _, p := range parts {
		h.Write(p)
	}
	var d Digest
	h.Sum(d[:0])
	return d
}

// HashAll sets each sums[i] to SHA-256(tag || c || heads[i] || bodies[i]). heads may be nil. The tag and any
// one head must not exceed 32 bytes in total. With hardware support, HashAll is several times as fast as
// calling Hash for each message.
func (c ClusterID) HashAll(tag Tag, sums []Digest, heads, bodies [][]byte) {
	var buf [64]byte
	sha256pair.SumAll(sums, c.AppendPrefix(buf[:0], tag), heads, bodies)
}

// SumAll sets each sums[i] to SHA-256(heads[i] || bodies[i]), without a tag or a cluster. It is otherwise like
// [ClusterID.HashAll].
func SumAll[D ~[32]byte](sums []D, heads, bodies [][]byte) {
	sha256pair.SumAll(sums, nil, heads, bodies)
}

// HashesAtOnce is a good number of messages to pass to HashAll: enough to keep the hardware busy, but few
// enough to fit on the stack.
const HashesAtOnce = 32

// ValueDigest returns the digest of one result.
func (c ClusterID) ValueDigest(value []byte) Digest { return c.Hash(TagValue, value) }

// NullDigest returns the digest of the null batch at sequence number n of an epoch.
func (c ClusterID) NullDigest(epoch, n uint64) Digest {
	var b [16]byte
	return c.Hash(TagNull, AppendU64(AppendU64(b[:0], epoch), n))
}
