package storage

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

const (
	// proofsName is the file that holds the proofs of the epochs that changed the settings or the voters; the log keeps
	// only the latest proof. The file stays in place when damaged data is set aside, because it determines which keys
	// the replica trusts.
	proofsName  = "proofs"
	proofsMagic = "pbft proofs 1\n"

	// retiredName is a file that a replica creates after leaving its cluster, once it knows that the others have
	// the proof of its departure.
	retiredName = "RETIRED"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// WriteProofs replaces the encoded chain of proofs in a data directory.
func WriteProofs(dir string, chain []byte) error {
	b := append([]byte(proofsMagic), chain...)
	b = crypto.AppendU32(b, crc32.Checksum(b, castagnoli))
	return file.WriteFileAtomic(filepath.Join(dir, proofsName), b)
}

// ReadProofs returns what WriteProofs wrote, or nil if it was never called.
func ReadProofs(dir string) ([]byte, error) {
	name := filepath.Join(dir, proofsName)
	b, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	end := max(len(b)-crc32.Size, 0)
	chain, ok := bytes.CutPrefix(b[:end], []byte(proofsMagic))
	checksum := crypto.AppendU32(nil, crc32.Checksum(b[:end], castagnoli))
	if !ok || !bytes.Equal(b[end:], checksum) {
		return nil, fmt.Errorf("%s is damaged: its checksum does not match", name)
	}
	return chain, nil
}

// MarkRetired records that the replica of a data directory has left its cluster, and has
// nothing more to hand over up to the given epoch.
func MarkRetired(dir string, epoch uint64) error {
	return file.WriteFileAtomic(filepath.Join(dir, retiredName), fmt.Appendf(nil, phrase.RetiredNote, epoch))
}

// Retired reports whether MarkRetired was called for the given epoch or a later one. An earlier mark does not
// count, because the replica may since have returned with a new key.
func Retired(dir string, epoch uint64) bool {
	b, err := os.ReadFile(filepath.Join(dir, retiredName))
	if err != nil {
		return false
	}

	var marked uint64
	_, err = fmt.Sscanf(string(b), phrase.RetiredNote, &marked)
	return err == nil && marked >= epoch
}
