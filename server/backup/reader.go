package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"strconv"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// Reader reads a backup and verifies it as it goes. The header is verified when the Reader is created, but the pieces
// must not be trusted until Next has returned io.EOF. A Reader is not safe for concurrent use.
type Reader struct {
	Header *Header
	Proof  *Proof // explains why Header is trusted

	History *History // set by ReadHistory if the backup has a history

	in     *bufio.Reader
	at     int64 // the offset of the most recent record
	size   int64 // the number of bytes read so far
	record bytes.Buffer
	check  *execution.PieceChecker
	tree   crypto.Frontier // the peaks of the state's history tree

	keys, clients uint64 // the numbers of keys and clients in the pieces read so far
}

// IsFile reports whether name is a regular file that begins like a backup. Commands that expect
// something else use it to give better advice.
func IsFile(name string) bool {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	start := make([]byte, len(magic))
	_, err = io.ReadFull(f, start)
	return err == nil && string(start) == magic
}

// NewReader reads the header, and verifies it against a trusted configuration of the cluster that was backed up.
// Header.Verify describes how old or new that configuration may be.
func NewReader(in io.Reader, trusted *config.Config) (*Reader, error) {
	return NewReaderFunc(in, func(h *Header) (*Proof, error) { return h.Verify(trusted) })
}

// NewReaderFunc is like NewReader, but calls verify to decide whether the header is trusted.
func NewReaderFunc(in io.Reader, verify func(*Header) (*Proof, error)) (*Reader, error) {
	r := &Reader{in: bufio.NewReaderSize(in, 1<<17)}
	if _, err := io.CopyN(&r.record, r.in, int64(startSize)); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if bytes.HasPrefix(r.record.Bytes(), []byte("\x1f\x8b")) {
		return nil, errors.New("it is compressed with gzip: decompress it first")
	}
	version, ok := bytes.CutPrefix(r.record.Bytes(), []byte(magic))
	if !ok || len(version) != 2 {
		return nil, errors.New("it is not a backup: use \"pbft backup\" to make one")
	}
	format := uint32(binary.BigEndian.Uint16(version))
	if format < 1 || format > HistoryFormat {
		return nil, fmt.Errorf("it has format %d, and this release reads formats 1 to %d: use the release that wrote it",
			format, HistoryFormat)
	}
	r.size = int64(startSize)
	kind, _, data, err := r.next()
	if err != nil {
		return nil, err
	}
	if kind != kindHeader {
		return nil, r.fail(errors.New("the header is missing"))
	}
	if r.Header, err = readHeader(format, data); err != nil {
		return nil, r.fail(err)
	}
	if r.Proof, err = verify(r.Header); err != nil {
		return nil, err
	}
	window, err := strconv.Atoi(r.Header.Setting("client_window")) // The client table's layout depends on it.
	if err != nil {
		return nil, r.fail(err)
	}
	r.check, err = execution.NewPieceChecker(r.Header.Cluster, window, &r.Header.State)
	return r, err
}

// Next returns the next piece of the state, which remains valid until the next call. At the end of the state, it
// returns io.EOF if the state is complete and matches its certificate. ReadHistory reads the rest of the file.
func (r *Reader) Next() (*Piece, error) {
	r.record.Reset()
	kind, index, data, err := r.next()
	switch {
	case err != nil:
		return nil, err
	case kind == kindEnd:
		if err := r.check.Done(); err != nil {
			return nil, r.fail(err)
		}
		if index != 0 || len(data) != 0 {
			return nil, r.fail(errors.New("the final record is not empty"))
		}
		if r.Header.Format < HistoryFormat {
			err = r.checkEnd()
		}
		return nil, cmp.Or(err, io.EOF)
	case kind > message.History:
		return nil, r.fail(errors.New("the end of the state is missing"))
	}
	p := &Piece{Component: kind, Index: index, Data: data}
	if err := r.check.Add(p); err != nil {
		return nil, r.fail(err)
	}
	switch kind {
	case message.Application:
		r.keys += p.Keys()
	case message.Clients:
		r.clients++
	case message.History:
		r.tree = readTree(data)
	}
	return p, nil
}

// readTree decodes the piece with the history tree, which has been verified.
func readTree(piece []byte) crypto.Frontier {
	in := crypto.NewReader(piece)
	tree := crypto.Frontier{Size: in.U64()}
	for in.Len() > 0 && in.Err() == nil {
		tree.Peaks = append(tree.Peaks, in.Digest())
	}
	return tree
}

// checkEnd checks that the whole file has been read.
func (r *Reader) checkEnd() error {
	_, err := r.in.ReadByte()
	if errors.Is(err, io.EOF) {
		return nil
	}

	r.at = r.size
	if err != nil {
		return err
	}
	return r.fail(errors.New("there is data after the final record"))
}

// Raw returns the bytes of the file that were read by NewReader or by the most recent call to Next.
func (r *Reader) Raw() []byte { return r.record.Bytes() }

// Size returns the number of bytes read so far.
func (r *Reader) Size() int64 { return r.size }

// DamageError reports that a backup has been altered or damaged, or does not hold the certified state.
type DamageError struct {
	At    int64 // the offset in the file at which the problem was found
	cause error
}

func (d *DamageError) Error() string { return fmt.Sprintf("at byte %d: %v", d.At, d.cause) }

// Unwrap returns the cause.
func (d *DamageError) Unwrap() error { return d.cause }

// fail wraps err in a DamageError for the current offset.
func (r *Reader) fail(err error) error { return &DamageError{At: r.at, cause: err} }

// next reads the next record and appends it to r.record. The buffer grows with the data that is actually read, so a
// record that claims to be huge cannot force a large allocation.
func (r *Reader) next() (kind message.Component, index uint32, data []byte, err error) {
	r.at = r.size
	begin := r.record.Len()
	read := func(n int64) error {
		got, err := io.CopyN(&r.record, r.in, n)
		r.size += got
		if errors.Is(err, io.EOF) {
			r.at = r.size
			err = errors.New("it is cut short here")
		}
		return err
	}

	if err := read(recordHead); err != nil {
		return 0, 0, nil, r.fail(err)
	}
	head := crypto.NewReader(r.record.Bytes()[begin:])
	kind = message.Component(head.U8())
	index = head.U32()
	size := head.U32()

	most := uint32(maxPiece)
	switch kind {
	case kindHeader:
		most = maxHeader
	case kindBatch:
		most = archive.MaxRecord
	}
	unknownKind := (kind > message.History && kind < kindBase) || (kind > kindBatch && kind != kindEnd)
	if unknownKind || size > most {
		return 0, 0, nil, r.fail(fmt.Errorf("a record of kind %d cannot have %d bytes: it was changed or damaged",
			kind, size))
	}

	if err := read(int64(size) + recordSum); err != nil {
		return 0, 0, nil, r.fail(err)
	}
	b := r.record.Bytes()[begin:]
	end := len(b) - recordSum
	if sum := crypto.NewReader(b[end:]); sum.U32() != crc32.Checksum(b[:end], castagnoli) {
		return 0, 0, nil, r.fail(errors.New("the checksum is wrong: it was changed or damaged"))
	}
	return kind, index, b[recordHead:end], nil
}
