// Package forge alters the data of a stopped replica as a faulty member could: it recomputes every checksum and digest
// that needs no private key.
package forge

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/storage/state"
)

// Entry changes the last byte of the first operation in the saved history that contains text, and returns its batch.
func Entry(dir, text string) (n uint64, err error) {
	forged, err := alterRecord(dir, text)
	if err != nil {
		return 0, err
	}

	db, err := state.Open(state.Options{Dir: filepath.Join(dir, "state"), MustExist: true})
	if err != nil {
		return 0, err
	}
	err = store(db, forged)
	return forged.Header.N, errors.Join(err, db.Close())
}

// alterRecord returns the altered batch.
func alterRecord(dir, text string) (_ *message.Batch, err error) {
	i, err := storage.Inspect(dir, execution.Expendable)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, i.Close()) }()

	records, err := execution.SavedRecords(setup.Engine(i.Config, i.Replica), i.State, true)
	if err != nil {
		return nil, err
	}
	for r := range records {
		if batch := Batch(r, text); batch != nil {
			return batch, nil
		}
	}
	return nil, fmt.Errorf("the saved history in %s has no operation that contains %q", dir, text)
}

// Batch changes the last byte of a record's first operation that contains text, and gives the record a matching header.
// It returns the new batch, or nil if there is no such operation.
func Batch(r *archive.Record, text string) *message.Batch {
	r.Body = bytes.Clone(r.Body)
	batch, _ := r.Parse() // A record that does not parse has no items.
	for it := range r.Items(batch) {
		if !it.Applied() || len(it.Op) == 0 || !bytes.Contains(it.Op, []byte(text)) {
			continue
		}

		it.Op[len(it.Op)-1] ^= 1
		batch = message.NewBatch(r.Cluster, r.Header, batch.Groups)
		r.Header = batch.Header
		r.Body = batch.Body
		return batch
	}
	return nil
}

// store replaces a batch of the history. server/internal/execution/disk_layout.go describes the tables.
func store(db *state.DB, b *message.Batch) error {
	key := func(table byte) []byte { return crypto.AppendU64([]byte{table}, b.Header.N) }
	values := map[byte][]byte{'i': b.Body}
	for _, table := range []byte("hlr") {
		value, _, err := db.Get(key(table))
		if err != nil {
			return err
		}
		values[table] = bytes.Clone(value)
	}

	// An entry begins with the view and the time, which the digest and the header follow.
	copy(values['h'][16:], b.Header.Append(bytes.Clone(b.Digest[:])))

	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	for _, table := range []byte("lr") {
		if value := values[table]; len(value) > crc32.Size {
			sum := crc32.Update(crc32.Checksum(b.Digest[:], castagnoli), castagnoli, value[crc32.Size:])
			binary.BigEndian.PutUint32(value, sum)
		}
	}

	save, err := db.NewSave()
	if err != nil {
		return err
	}
	for table, value := range values {
		if len(value) > 0 {
			_ = save.Put(key(table), value) // Commit returns the error.
		}
	}
	return save.Commit()
}
