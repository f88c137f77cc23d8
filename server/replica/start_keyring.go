package replica

import (
	"crypto/ed25519"
	"errors"
	"io/fs"
	"os"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// NextKey is the suffix of the file that holds a replica's next key. It is appended to the name of the current key
// file.
const NextKey = setup.NextKey

// A keyring holds what a replica needs in order to sign: its place in its cluster, its current key, and the files in
// which it finds other keys. In a running replica, only the event loop may use key, which changes with the epoch.
type keyring struct {
	cluster crypto.ClusterID
	index   int
	keyFile string // keyFile is empty if the replicas have no keys.
	// key signs checkpoints and view changes, and authenticates links. If it is nil, the development key is used.
	key ed25519.PrivateKey
}

// keyFor returns this replica's private key for configuration c, as setup.FindKey does.
func (k *keyring) keyFor(c *config.Config) (ed25519.PrivateKey, error) {
	return setup.FindKey(c, k.index, k.keyFile, k.key)
}

// nextKey returns the public half of the next key, or the reason why it cannot be read. Both are empty if there is no
// next-key file.
func (k *keyring) nextKey() (line, problem string) {
	if k.keyFile == "" {
		return "", ""
	}

	name := setup.NextKeyFile(k.keyFile, k.index)
	if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
		return "", ""
	}

	key, err := keys.ReadKey(name)
	if err != nil {
		return "", err.Error()
	}
	return setup.PublicLine(key), ""
}

// signer returns a signer that uses the current key.
func (k *keyring) signer() crypto.Signer { return setup.Signer(k.cluster, k.index, k.key) }

// useKey makes a core sign with a key, or with the development key if key is nil.
func (k *keyring) useKey(c *consensus.Config, key ed25519.PrivateKey) {
	signer := setup.Signer(k.cluster, k.index, key)
	c.Sign = func(tag crypto.Tag, b []byte) [crypto.SignatureSize]byte { return signer.Sign(k.cluster, tag, b) }
	c.SignGroup = func(signed []byte) []byte {
		sig := request.SignGroup(signer, k.cluster, signed)
		return sig[:]
	}
}

// identity returns the identity of this replica's data directory, given the configuration that the data begins with.
func (k *keyring) identity(first *config.Config) *storage.Identity {
	return setup.Identity(k.cluster, k.index, first)
}
