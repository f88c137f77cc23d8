package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

const (
	// effectsName is the file that a graceful stop writes beside the write-ahead log.
	effectsName  = "effects"
	effectsMagic = "pbft effects 1\n"

	// effectsPerWrite is the approximate size, in bytes, of each write to that file. Encoding all the effects in
	// one buffer could take a stopping replica over its memory limit.
	effectsPerWrite = 1 << 20
)

// Effects records what the application did in one batch: its writes and its results.
type Effects struct {
	N     uint64
	Batch crypto.Digest // Batch is the digest of the batch.
	Data  []byte        // Data is encoded as docs/internals/log-format.md describes.
}

// WriteEffects durably replaces the saved effects of the directory. An empty list removes them.
func (s *Storage) WriteEffects(list []Effects) error {
	return s.writeEffects(filepath.Join(s.o.Dir, logName, effectsName), list)
}

func (s *Storage) writeEffects(name string, list []Effects) error {
	if len(list) == 0 {
		err := os.Remove(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		return s.disk.SyncDir(filepath.Dir(name))
	}

	return file.WriteAtomic(name, func(out io.Writer) error {
		b := []byte(effectsMagic)
		for i, e := range list {
			b = appendFrame(b, func(b []byte) []byte {
				b = crypto.AppendU64(b, e.N)
				b = append(b, e.Batch[:]...)
				return append(b, e.Data...)
			})
			if len(b) < effectsPerWrite && i < len(list)-1 {
				continue
			}

			if _, err := out.Write(b); err != nil {
				return err
			}
			b = b[:0]
		}
		return nil
	})
}

// EffectsFileSize returns the size of the effects file for the given number of batches, whose Data amounts to
// the given number of bytes in total.
func EffectsFileSize(batches, bytes int) int { return len(effectsMagic) + 48*batches + bytes }

// ReadEffects returns what WriteEffects wrote. If the file is damaged, it returns the effects that
// come before the damage together with an error.
func (s *Storage) ReadEffects() (list []Effects, err error) {
	return readEffects(filepath.Join(s.o.Dir, logName, effectsName))
}

func readEffects(name string) (list []Effects, err error) {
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
		ok = ok && r.Err() == nil
		if ok {
			e.Data = payload[len(payload)-r.Len():]
			list = append(list, e)
		}
	}

	if !ok {
		return list, fmt.Errorf("%s is damaged after %d intact records", name, len(list))
	}
	return list, nil
}
