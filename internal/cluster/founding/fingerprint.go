package founding

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// OfOneHost lists the only settings that a fingerprint leaves out, because they differ between hosts.
var OfOneHost = []string{"data_dir", "listen"}

// Fingerprint returns a digest of a configuration's meaning, which does not depend on how its file is formatted. It
// covers the local settings as well as the members and the agreed values. Otherwise, whoever writes a file for others
// could make their replicas forget votes or connect to other hosts.
func Fingerprint(c *config.Config) (string, error) {
	settings, err := Settings(c)
	if err != nil {
		return "", err
	}
	settings = slices.DeleteFunc(settings, func(v config.Value) bool { return slices.Contains(OfOneHost, v.Name) })
	for _, key := range c.Joining { // These comments decide whose signatures count on a receipt.
		settings = append(settings, config.Value{Name: "no vote yet", Value: key})
	}
	digest := c.ClusterID.Hash(tagFingerprint, config.EncodeValues(c.Shared()), config.EncodeValues(settings))
	var groups []string
	for group := range slices.Chunk([]byte(digest.Hex()), 8) {
		groups = append(groups, string(group))
	}
	return strings.Join(groups, "-"), nil
}

// CheckCertificates returns nil if file, the text of a cluster.crt, holds certificates of c's replicas and
// nothing else. Anyone who manages to add a certificate to that file can pose as any replica.
func CheckCertificates(c *config.Config, file []byte) error {
	blocks := keys.Blocks(file)
	if n := c.NumReplicas(); len(blocks) == 0 || len(blocks) > 2*n || len(blocks)%2 != 0 {
		return fmt.Errorf("it has %d certificates, but %d replicas need %d", len(blocks), n, 2*n)
	}

	// A newcomer's certificates can be fetched only once it runs. Their absence gives nobody any authority.
	absent := c.NumReplicas() - len(blocks)/2
	var checked []byte
	for i, n := range c.Nodes {
		if n.Removed || len(blocks) == 0 {
			continue
		}

		stored, err := checkPair(n, blocks[:2])
		switch {
		case err == nil:
			checked = append(checked, stored.PEM()...)
			blocks = blocks[2:]
		case absent > 0:
			absent--
		default:
			return fmt.Errorf("replica %d: %w", i, err)
		}
	}

	// Other programs may find a certificate in text that Blocks has skipped.
	if !slices.Equal(strings.Fields(string(checked)), strings.Fields(strings.TrimPrefix(string(file), "\ufeff"))) {
		return errors.New("it contains text other than the certificates")
	}
	return nil
}

// FindCertificates returns a replica's valid certificates in the text of a cluster.crt, or nil if it has none.
func FindCertificates(n config.Node, file []byte) []byte {
	for pair := range slices.Chunk(keys.Blocks(file), 2) {
		if stored, err := checkPair(n, pair); err == nil {
			return stored.PEM()
		}
	}
	return nil
}

func checkPair(n config.Node, blocks []keys.Block) (stored keys.Stored, err error) {
	key, err := crypto.ParsePublicKey(n.Key)
	if err != nil {
		return nil, fmt.Errorf("its key is %w", err)
	}
	for _, b := range blocks {
		der, err := b.Bytes()
		if err != nil {
			return nil, fmt.Errorf("its certificate is damaged: %w", err)
		}
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("its certificate is damaged: %w", err)
		}
		stored = append(stored, c)
	}
	return stored, stored.Check(key, n.Host)
}
