package merkle

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
)

// Entries calls f for each key and value in piece, a bucket in wire format. It stops at the first error.
func Entries(piece []byte, f func(key, value []byte) error) error {
	r := crypto.NewReader(piece)
	for r.Len() > 0 {
		key := r.Bytes()
		value := r.Bytes()
		if err := r.Err(); err != nil {
			return err
		}
		if err := f(key, value); err != nil {
			return err
		}
	}
	return nil
}

// entriesOf converts a bucket from wire format to the in-memory encoding. It also returns the long values, which
// alias piece. If there are none, the two encodings are the same, and data is piece itself.
func entriesOf(c crypto.ClusterID, piece []byte) (data []byte, large [][]byte, err error) {
	size := len(piece)
	err = Entries(piece, func(_, value []byte) error {
		if len(value) > MaxInline {
			large = append(large, value)
			size -= len(value) - len(noDigest)
		}
		return nil
	})
	if err != nil || len(large) == 0 {
		return piece, nil, err
	}

	// The capacity is exact, so data never moves, and the digests can be filled in together afterwards.
	data = make([]byte, 0, size)
	missing := make([]unhashed, 0, len(large))
	for len(piece) > 0 {
		var entry []byte
		entry, piece = nextEntry(piece)
		head := EntryOverhead + len(entryKey(entry))
		if len(entry)-head <= MaxInline {
			data = append(data, entry...)
			continue
		}

		data = append(data, entry[:head]...)
		data = append(data, noDigest[:]...)
		missing = append(missing, unhashed{entry: data[len(data)-len(noDigest):], value: entry[head:]})
	}

	digestValues(c, missing)
	return data, large, nil
}

// PieceDigest returns the digest of bucket i, given its wire format.
func PieceDigest(c crypto.ClusterID, i int, piece []byte) (d crypto.Digest, err error) {
	data, _, err := entriesOf(c, piece)
	if err != nil {
		return d, fmt.Errorf("bucket %d: %w", i, err)
	}

	if len(data) == 0 {
		return d, nil
	}
	return c.Hash(crypto.TagBucket, crypto.AppendU16(nil, uint16(i)), data), nil
}
