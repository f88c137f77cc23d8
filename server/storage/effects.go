package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/storage/file"
)

const (
	// effectsName is the file that an orderly stop writes beside the write-ahead log.
	effectsName  = "effects"
	effectsMagic = "pbft effects 1\n"
)

// Effects is what the application did in one batch: its writes and its results.
type Effects struct {
	N     uint64
	Batch crypto.Digest // Batch is the digest of the batch.
	Data  []byte        // Data is encoded as docs/log-format.md describes.
}

// WriteEffects durably replaces the saved effects of the directory. An empty list removes them.
func (s *Storage) WriteEffects(list []Effects) error {
	name := filepath.Join(s.o.Dir, logName, effectsName)
	if len(list) == 0 {
		if err := os.Remove(name); errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		return s.disk.SyncDir(filepath.Dir(name))
	}
	size := len(effectsMagic)
	for i := range list {
		size += 48 + len(list[i].Data)
	}
	b := append(make([]byte, 0, size), effectsMagic...)
	for _, e := range list {
		b = appendFrame(b, func(b []byte) []byte {
			return append(append(crypto.AppendU64(b, e.N), e.Batch[:]...), e.Data...)
		})
	}
	return file.WriteFileAtomic(name, b)
}

// ReadEffects returns what WriteEffects wrote. If the file is damaged, it returns the effects that
// come before the damage together with an error.
func (s *Storage) ReadEffects() (list []Effects, err error) {
	name := filepath.Join(s.o.Dir, logName, effectsName)
	b, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	rest, ok := bytes.CutPrefix(b, []byte(effectsMagic))
	for ok && len(rest) > 0 {
		var payload []byte
		payload, rest, ok = cutFrame(rest)
		r := crypto.NewReader(payload)
		e := Effects{N: r.U64(), Batch: r.Digest()}
		if ok = ok && r.Err() == nil; ok {
			e.Data = payload[len(payload)-r.Len():]
			list = append(list, e)
		}
	}
	if !ok {
		return list, fmt.Errorf("%s is damaged after %d intact records", name, len(list))
	}
	return list, nil
}
