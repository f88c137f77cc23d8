package setup

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// NextKey is the suffix of the file that holds a replica's next key.
const NextKey = ".next"

// FindKey returns the private key that replica i has in configuration c, or nil if c has no keys. If that is not
// current, the key already in use, it tries the next-key file and then the named key file, so a running replica needs
// these files only when its key changes. If the key file holds a key that belongs to no replica in c, FindKey returns
// that key together with an error.
func FindKey(c *config.Config, i int, name string, current ed25519.PrivateKey) (ed25519.PrivateKey, error) {
	own := c.Nodes[i].Key
	if own == "" && !c.Keyed() {
		if name != "" {
			return nil, fmt.Errorf("the key file %s was given, but the configuration has no keys: "+
				"add the public key of every replica to it, such as nodes[%d].key for this one", name, i)
		}
		return nil, nil
	}
	if name == "" {
		return nil, fmt.Errorf("replica %d needs the file with its private key, because the configuration has nodes[%d].key",
			i, i)
	}
	if current != nil && PublicLine(current) == own {
		return current, nil
	}
	if next, err := keys.ReadKey(NextKeyFile(name, i)); err == nil && PublicLine(next) == own {
		return next, nil
	}
	key, err := keys.ReadKey(name)
	if err != nil {
		return nil, err
	}
	line := PublicLine(key)
	switch owner := slices.IndexFunc(c.Nodes, func(n config.Node) bool { return n.Key == line }); owner {
	case i:
		return key, nil
	case -1:
		return key, fmt.Errorf("the key in %s (%s) does not belong to any configured replica; nodes[%d].key is %s; "+
			"if the key has been changed since the configuration file was written, "+
			"use the file that \"pbft member list --file\" prints", name, line, i, own)
	default:
		return nil, fmt.Errorf("the key in %s belongs to replica %d, but this is replica %d", name, owner, i)
	}
}

// NextKeyFile returns the name of the file with the next key. A founder's key file has no index in its name, but the
// instructions for changing a key use one, so both names are accepted.
func NextKeyFile(keyFile string, index int) string {
	if dir, name := filepath.Split(keyFile); name == keys.FounderKey {
		indexed := filepath.Join(dir, keys.ReplicaKey(index)) + NextKey
		if _, err := os.Lstat(indexed); err == nil {
			return indexed
		}
	}
	return keyFile + NextKey
}

// PublicLine returns the public half of a key as it is written in a configuration.
func PublicLine(key ed25519.PrivateKey) string {
	return crypto.FormatPublicKey(key.Public().(ed25519.PublicKey))
}

// Signer returns a signer that uses key, or the replica's development key if key is nil.
func Signer(cluster crypto.ClusterID, index int, key ed25519.PrivateKey) crypto.Signer {
	if key == nil {
		return crypto.DevelopmentSigner(cluster, index)
	}
	return crypto.NewSigner(key)
}
