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
// alias piece.
func entriesOf(c crypto.ClusterID, piece []byte) (data []byte, large [][]byte, err error) {
	data = make([]byte, 0, len(piece))
	err = Entries(piece, func(key, value []byte) error {
		data = crypto.AppendBytes(data, key)
		if len(value) > MaxInline {
			d := c.ValueDigest(value)
			data = append(crypto.AppendU32(data, uint32(len(value))), d[:]...)
			large = append(large, value)
		} else {
			data = crypto.AppendBytes(data, value)
		}
		return nil
	})
	return data, large, err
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
