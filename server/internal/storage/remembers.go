package storage

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// remembersName is the file that records that no client had been evicted when the directory was sealed or restored.
// The file names the configuration of that time, because earlier releases copy it unchanged when they seal a
// directory, even though it may no longer be true.
const remembersName = "remembers"

func remembersText(config crypto.Digest) string {
	return fmt.Sprintf("No client was forgotten before the configuration %s began.\n", config.Hex())
}

// MarkRemembers records that the initial state of a configuration contains every client that the cluster has ever
// had.
func MarkRemembers(dir string, config crypto.Digest) error {
	return file.WriteFileAtomic(filepath.Join(dir, remembersName), []byte(remembersText(config)))
}

// Remembers reports whether MarkRemembers was called for a configuration. If the record is lost or
// damaged it reports false, which is the safe answer.
func Remembers(dir string, config crypto.Digest) bool {
	text, err := os.ReadFile(filepath.Join(dir, remembersName))
	return err == nil && string(text) == remembersText(config)
}
