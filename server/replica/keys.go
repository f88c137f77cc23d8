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
	"github.com/pbft-go/pbft/server/auth"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
)

// readKey reads this replica's private key, if the configuration lists a public key for it.
func (r *Replica) readKey() (err error) {
	r.key, err = r.keyFor(r.cfg)
	return err
}

// NextKey is the suffix that is appended to the name of a replica's key file to name the file with its next key.
const NextKey = ".next"

// nextKeyFile returns the name of the file with the next key. A founder's key file has no index in its
// name, but the instructions for changing a key use one, so both names are accepted.
func (r *Replica) nextKeyFile() string {
	if dir, name := filepath.Split(r.o.KeyFile); name == identity.FounderKey {
		indexed := filepath.Join(dir, identity.ReplicaKey(r.o.Index)) + NextKey
		if _, err := os.Lstat(indexed); err == nil {
			return indexed
		}
	}
	return r.o.KeyFile + NextKey
}

// keyFor returns this replica's private key for configuration c. If that is not the key already in use, it tries the
// next-key file and then the key file, so a running replica needs these files only when its key changes. If the key
// file holds a key that belongs to no replica in c, keyFor returns that key together with an error.
func (r *Replica) keyFor(c *config.Config) (ed25519.PrivateKey, error) {
	i, name := r.o.Index, r.o.KeyFile
	own := c.Nodes[i].Key
	if own == "" && !c.Keyed() {
		if name != "" {
			return nil, fmt.Errorf("key file %s: the configuration has no keys: "+
				"put the public one of every replica there, as nodes[%d].key", name, i)
		}
		return nil, nil
	}
	if name == "" {
		return nil, fmt.Errorf("replica %d needs the file with its private key: the configuration has nodes[%d].key", i, i)
	}
	if r.key != nil && publicLine(r.key) == own {
		return r.key, nil
	}
	if next, err := identity.ReadKey(r.nextKeyFile()); err == nil && publicLine(next) == own {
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
		return key, fmt.Errorf("key file %s belongs to %s, which is the key of no replica; nodes[%d].key is %s; "+
			"if the key was changed since the configuration file was written, "+
			"use the one that \"pbft member list --file\" prints", name, line, i, own)
	default:
		return nil, fmt.Errorf("key file %s is that of replica %d, this is replica %d", name, owner, i)
	}
}

// isRetired reports whether a key once belonged to a replica of the cluster, and no longer does.
func (r *Replica) isRetired(key ed25519.PrivateKey) bool {
	if key == nil {
		return false
	}
	_, retired := r.known.Cluster().FormerIndex(publicLine(key))
	return retired
}

// mayBeLaterKey reports whether a key that keyFor did not recognise could be this replica's key in an epoch that its
// data has not reached yet.
func (r *Replica) mayBeLaterKey(key ed25519.PrivateKey) bool { return key != nil && r.cfg.Signed() }

// chooseFirstKey reads the key with which the replica starts. A replica without data must have the key that the
// configuration file lists. For a replica with data, adoptEpoch checks the key later, against the data's epoch.
func (r *Replica) chooseFirstKey(hasData bool) (err error) {
	if r.key, err = r.keyFor(r.cfg); hasData && (r.key != nil || r.cfg != r.file) {
		return nil
	}
	return err
}

func publicLine(key ed25519.PrivateKey) string {
	return crypto.FormatPublicKey(key.Public().(ed25519.PublicKey))
}

// nextKey returns the public half of the next key, or the reason why it cannot be read. Both are empty if there is no
// next-key file.
func (r *Replica) nextKey() (line, problem string) {
	if r.o.KeyFile == "" {
		return "", ""
	}
	name := r.nextKeyFile()
	if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
		return "", ""
	}
	key, err := identity.ReadKey(name)
	if err != nil {
		return "", err.Error()
	}
	return publicLine(key), ""
}

// signer returns a signer that uses this replica's key.
func (r *Replica) signer() crypto.Signer { return r.signerWith(r.key) }

// signerWith returns a signer that uses key, or this replica's development key if key is nil.
func (r *Replica) signerWith(key ed25519.PrivateKey) crypto.Signer {
	if key == nil {
		return crypto.DevelopmentSigner(r.cluster, r.o.Index)
	}
	return crypto.NewSigner(key)
}

// sign returns the function with which the core signs its messages.
func (r *Replica) sign() consensus.SignFunc {
	signer := r.signer()
	return func(tag crypto.Tag, b []byte) [crypto.SignatureSize]byte { return signer.Sign(r.cluster, tag, b) }
}

// verifier returns a verifier for the epoch that the data began with.
func (r *Replica) verifier() *message.Verifier {
	p := params(r.cfg)
	return message.NewVerifier(&p)
}

// memberKeys returns the public keys of all replicas by index, with nil for removed ones.
func memberKeys(c *config.Config) (keys []crypto.PublicKey, err error) {
	for i, node := range c.Nodes {
		if node.Removed {
			keys = append(keys, nil)
			continue
		}
		key := crypto.DevelopmentSigner(c.ClusterID, i).Public()
		if node.Key != "" {
			if key, err = crypto.ParsePublicKey(node.Key); err != nil {
				return nil, fmt.Errorf("nodes[%d].key is %w", i, err)
			}
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// newAuth returns the table of clients' access rights, or nil if clients have no keys.
func newAuth(c *config.Config) (*auth.Auth, error) {
	if !c.Signed() {
		return nil, nil
	}
	admins, err := admins(c)
	return auth.New(c.ClusterID, admins, execution.AdminIDs), err
}

func admins(c *config.Config) (all []crypto.PublicKey, err error) {
	for i, line := range c.Admins {
		key, err := crypto.ParsePublicKey(line)
		if err != nil {
			return nil, fmt.Errorf("admins[%d] is %w", i, err)
		}
		all = append(all, key)
	}
	return all, nil
}

// replaceGrants loads the access rights from the engine's state.
func (x *executor) replaceGrants() {
	if x.r.auth != nil {
		x.r.auth.SetAdministration(x.Engine.Administration())
		x.r.auth.Replace(x.Engine.LastExecuted(), x.Engine.Grants(), x.Engine.IDs())
	}
}
