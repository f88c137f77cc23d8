package cli

import (
	"crypto/ed25519"
	"errors"
	"os"
	"strings"

	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// MakeReplicaKey is like keys.MakeReplicaKey, but a next key gets the owner and the group of the current one, and is
// readable by that group if the current one is. A service can therefore read a key that root has created for it.
func MakeReplicaKey(name string) (ed25519.PrivateKey, error) {
	key, err := keys.MakeReplicaKey(name)
	current, isNext := strings.CutSuffix(name, keys.Next)
	info, missing := os.Stat(current)
	if err != nil || !isNext || missing != nil {
		return key, err
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	copyOwner(f, info)
	// Only root's keys may be shared with a group, and ReadKey checks that.
	if _, exposed := keys.ReadKey(current); exposed == nil && os.Geteuid() == 0 {
		err = f.Chmod(info.Mode().Perm())
	}
	return key, errors.Join(err, f.Close())
}
