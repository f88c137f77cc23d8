package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// answersNames are the two files of an AnswerLog. They live beside the segments of the write-ahead log, and
// are set aside or removed together with it.
var answersNames = [2]string{"answers.0", "answers.1"}

// Answers holds fingerprints of the results of one batch.
type Answers struct {
	N, View uint64
	Batch   crypto.Digest // Batch is the digest of the batch.
	// Blocks has one fingerprint for each client session in the batch.
	Blocks []uint64
}

// An AnswerLog records the Answers of the batches above the saved state, so that a replay can be checked against
// them. It appends to one of two files. Once a saved state covers all batches in the other file, it empties that file
// and switches to it. Only Sync may be called concurrently with the other methods.
type AnswerLog struct {
	files [2]*os.File
	// last holds the highest batch number in each file.
	last [2]uint64
	// current is the index of the file that is being appended to.
	current int
	// buf holds the records that Flush has not written yet.
	buf []byte
	// added is the number of the batch that was added last.
	added uint64
	// dirty records, for each file, whether it has changed since it was last synced.
	dirty [2]atomic.Bool
}

// appendFrame appends a frame to b: a length, the bytes that payload appends, and a checksum.
func appendFrame(b []byte, payload func([]byte) []byte) []byte {
	// The length is not known yet, so reserve its place and fill it in afterwards.
	start := len(b)
	b = payload(crypto.AppendU32(b, 0))
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	return crypto.AppendU32(b, crc32.Checksum(b[start:], castagnoli))
}

// cutFrame returns the payload of the first frame in b, and the bytes after that frame. It reports false if b
// does not start with an intact frame.
func cutFrame(b []byte) (payload, rest []byte, ok bool) {
	if len(b) < 8 || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-8) {
		return nil, b, false
	}

	end := 4 + int(binary.BigEndian.Uint32(b))
	if crc32.Checksum(b[:end], castagnoli) != binary.BigEndian.Uint32(b[end:]) {
		return nil, b, false
	}
	return b[4:end], b[end+4:], true
}

// readAnswers passes the intact records at the start of a file to take, until take returns false. It returns
// the total size in bytes of the records that were taken, and the highest batch number among them.
func readAnswers(name string, take func(Answers) bool) (size int, last uint64, err error) {
	b, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, 0, nil
	}

	for payload, rest, ok := cutFrame(b); ok; payload, rest, ok = cutFrame(rest) {
		r := crypto.NewReader(payload)
		a := Answers{N: r.U64(), View: r.U64(), Batch: r.Digest()}
		for r.Len() > 0 && r.Err() == nil {
			a.Blocks = append(a.Blocks, r.U64())
		}
		if r.Err() != nil || !take(a) {
			break
		}

		size = len(b) - len(rest)
		last = max(last, a.N)
	}
	return size, last, err
}

// OpenAnswers opens the directory's AnswerLog, and returns its records keyed by batch number. Replay must have been
// called first. A record that was torn by a power failure is dropped, along with all later ones in its file.
func (s *Storage) OpenAnswers() (*AnswerLog, map[uint64]Answers, error) {
	l := &AnswerLog{}
	all := make(map[uint64]Answers)
	dir := filepath.Join(s.o.Dir, logName)
	for i, name := range answersNames {
		name = filepath.Join(dir, name)
		size, last, err := readAnswers(name, func(a Answers) bool {
			all[a.N] = a
			return true
		})
		if err == nil {
			l.files[i], err = os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		}
		if err == nil {
			// Cut off a torn record. Reading stops there, so anything appended behind it could never be read.
			err = platform.Truncate(l.files[i], int64(size))
		}
		if err != nil {
			return nil, nil, errors.Join(fmt.Errorf("record of answers: %w", err), l.Close())
		}

		l.last[i] = last
		if last > l.last[l.current] {
			l.current = i
		}
	}

	// The files may have just been created, and syncing their contents would not make their names durable.
	if err := file.OS().SyncDir(dir); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("record of answers: %w", err), l.Close())
	}

	return l, all, nil
}

// Add buffers a record in memory. It does not retain a.
func (l *AnswerLog) Add(a *Answers) {
	l.added = a.N
	l.buf = appendFrame(l.buf, func(b []byte) []byte {
		b = crypto.AppendU64(b, a.N)
		b = crypto.AppendU64(b, a.View)
		b = append(b, a.Batch[:]...)
		for _, fingerprint := range a.Blocks {
			b = crypto.AppendU64(b, fingerprint)
		}
		return b
	})
}

// Flush hands the added records to the operating system, so that they outlive the process. It does
// not wait for the disk.
func (l *AnswerLog) Flush() error {
	if len(l.buf) == 0 {
		return nil
	}

	_, err := l.files[l.current].Write(l.buf)
	l.buf = l.buf[:0]
	l.last[l.current] = max(l.last[l.current], l.added)
	l.dirty[l.current].Store(true)
	return err
}

// Sync makes the flushed records durable.
func (l *AnswerLog) Sync() (err error) {
	for i, f := range l.files {
		// The flag is cleared before the sync, so that a concurrent Flush leaves it set for the next one.
		if l.dirty[i].Swap(false) {
			err = errors.Join(err, f.Sync())
		}
	}
	return err
}

// Release allows the log to drop the records up to batch n, which a saved state contains.
func (l *AnswerLog) Release(n uint64) error {
	other := 1 - l.current
	if l.last[other] > n {
		return nil
	}

	l.current = other
	l.last[other] = 0
	return platform.Truncate(l.files[other], 0)
}

// DropAbove drops the records of the batches above n, as well as any records that have not been flushed.
func (l *AnswerLog) DropAbove(n uint64) error {
	l.buf = l.buf[:0]
	for i, f := range l.files {
		size, last, err := readAnswers(f.Name(), func(a Answers) bool { return a.N <= n })
		if err == nil {
			err = platform.Truncate(f, int64(size))
		}
		if err != nil {
			return err
		}

		l.last[i] = last
		l.dirty[i].Store(true)
	}
	return nil
}

// Close syncs and closes the files. Records that were not flushed are dropped.
func (l *AnswerLog) Close() error {
	err := l.Sync()
	for _, f := range l.files {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}
