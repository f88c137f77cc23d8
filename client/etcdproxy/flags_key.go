package etcdproxy

import (
	"os"

	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// ReadNextKey is like cli.ReadSigner, for a running proxy. Nobody is at its terminal to type a passphrase.
func ReadNextKey(file string) (key keys.Signer, err error) {
	if os.Getenv("PBFT_PASSPHRASE_FILE") != "" {
		key, _, err = cli.ReadSigner(file)
	} else {
		key, _, err = keys.ReadSigner(file, nil)
	}
	return key, err
}
