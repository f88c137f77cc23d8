package replica

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/identity"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/storage"
)

// NextKey is the suffix of the file that holds a replica's next key. It is appended to the name of the current key
// file.
const NextKey = ".next"

// A keyring holds what a replica needs in order to sign: its place in its cluster, its current key, and the files in
// which it finds other keys. In a running replica, only the event loop may use key, which changes with the epoch.
type keyring struct {
	cluster crypto.ClusterID
	index   int
	keyFile string // keyFile is empty if the replicas have no keys.
	// key signs checkpoints and view changes, and authenticates links. If it is nil, the development key is used.
	key ed25519.PrivateKey
}

// keyFor returns this replica's private key for configuration c. If that is not the key already in use, it tries the
// next-key file and then the key file, so a running replica needs these files only when its key changes. If the key
// file holds a key that belongs to no replica in c, keyFor returns that key together with an error.
func (k *keyring) keyFor(c *config.Config) (ed25519.PrivateKey, error) {
	i, name := k.index, k.keyFile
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
	if k.key != nil && publicLine(k.key) == own {
		return k.key, nil
	}
	if next, err := identity.ReadKey(k.nextKeyFile()); err == nil && publicLine(next) == own {
		return next, nil
	}
	key, err := identity.ReadKey(name)
	if err != nil {
		return nil, err
	}
	line := publicLine(key)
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

// nextKeyFile returns the name of the file with the next key. A founder's key file has no index in its name, but the
// instructions for changing a key use one, so both names are accepted.
func (k *keyring) nextKeyFile() string {
	if dir, name := filepath.Split(k.keyFile); name == identity.FounderKey {
		indexed := filepath.Join(dir, identity.ReplicaKey(k.index)) + NextKey
		if _, err := os.Lstat(indexed); err == nil {
			return indexed
		}
	}
	return k.keyFile + NextKey
}

// nextKey returns the public half of the next key, or the reason why it cannot be read. Both are empty if there is no
// next-key file.
func (k *keyring) nextKey() (line, problem string) {
	if k.keyFile == "" {
		return "", ""
	}
	name := k.nextKeyFile()
	if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
		return "", ""
	}
	key, err := identity.ReadKey(name)
	if err != nil {
		return "", err.Error()
	}
	return publicLine(key), ""
}

// publicLine returns the public half of a key as it is written in a configuration.
func publicLine(key ed25519.PrivateKey) string {
	return crypto.FormatPublicKey(key.Public().(ed25519.PublicKey))
}

// signer returns a signer that uses the current key.
func (k *keyring) signer() crypto.Signer { return k.signerWith(k.key) }

// signerWith returns a signer that uses key, or this replica's development key if key is nil.
func (k *keyring) signerWith(key ed25519.PrivateKey) crypto.Signer {
	if key == nil {
		return crypto.DevelopmentSigner(k.cluster, k.index)
	}
	return crypto.NewSigner(key)
}

// useKey makes a core sign with a key, or with the development key if key is nil.
func (k *keyring) useKey(c *consensus.Config, key ed25519.PrivateKey) {
	signer := k.signerWith(key)
	c.Sign = func(tag crypto.Tag, b []byte) [crypto.SignatureSize]byte { return signer.Sign(k.cluster, tag, b) }
	c.SignGroup = func(signed []byte) []byte {
		sig := request.SignGroup(signer, k.cluster, signed)
		return sig[:]
	}
}

// identity returns the identity of this replica's data directory, given the configuration that the data begins with.
func (k *keyring) identity(first *config.Config) *storage.Identity {
	return &storage.Identity{Cluster: k.cluster, Replica: k.index, Incarnation: incarnation, Agreed: first.Agreed()}
}
