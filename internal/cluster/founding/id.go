package founding

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// A cluster's id is a digest of its founders' descriptions. One description with a new nonce therefore makes the id
// new, whatever the other founders do. The configuration file lists the digests of the descriptions in comments, so
// that a founder can also check the id in a file that somebody else has assembled.

// originLine matches the comment with the digest of one description.
var originLine = regexp.MustCompile(`(?m)^# description_digest: ([0-9a-f]{64})\b`)

// digest returns the description's contribution to the id.
func (d *Description) digest() []byte {
	digest := noCluster.Hash(tagFounder, d.fields())
	return digest[:]
}

// anyNonce reports whether any of the descriptions has a nonce.
func anyNonce(all []*Description) bool {
	return slices.ContainsFunc(all, func(d *Description) bool { return d.Nonce != "" })
}

// idOf returns the id that follows from the sorted descriptions, and the comments that let a founder check it.
func idOf(all []*Description) (id crypto.ClusterID, comments []byte) {
	var fields, digests [][]byte
	for _, d := range all {
		fields = append(fields, d.fields())
		digests = append(digests, d.digest())
		comments = fmt.Appendf(comments, "# description_digest: %x (%s)\n", d.digest(), d.Node.Addr())
	}

	// The descriptions of an existing cluster must keep yielding its id.
	if !anyNonce(all) {
		return crypto.ClusterID(noCluster.Hash(tagFounders, fields...)), nil
	}
	return idOfDigests(digests), comments
}

func idOfDigests(digests [][]byte) crypto.ClusterID {
	return crypto.ClusterID(noCluster.Hash(tagFounderDigests, digests...))
}

// IsOriginOf reports whether a cluster's id follows from the description, which shows that the id is no older than the
// description. file is the text of that cluster's first configuration.
func (d *Description) IsOriginOf(id crypto.ClusterID, file []byte) bool {
	var digests [][]byte
	for _, m := range originLine.FindAllSubmatch(file, -1) {
		digest, _ := hex.AppendDecode(nil, m[1]) // originLine admits only hexadecimal digits.
		digests = append(digests, digest)
	}

	isListed := slices.ContainsFunc(digests, func(digest []byte) bool { return bytes.Equal(digest, d.digest()) })
	derived := idOfDigests(digests)
	return isListed && (id == derived || id == Guard(derived))
}
