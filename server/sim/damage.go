package sim

import (
	"bytes"

	"github.com/pbft-go/pbft/server/execution"
)

// loseBodies simulates a damaged file by deleting about a third of the batch bodies from the history on disk.
func (d *disk) loseBodies() error {
	var keys [][]byte
	bodies := execution.Expendable[1]
	if err := d.db.Scan([]byte{bodies}, []byte{bodies + 1}, func(key, _ []byte) error {
		if key[len(key)-1]%3 == 0 {
			keys = append(keys, bytes.Clone(key))
		}
		return nil
	}); err != nil {
		return err
	}
	s, err := d.db.NewSave()
	if err != nil {
		return err
	}
	for _, k := range keys {
		if err := s.Delete(k); err != nil {
			return err
		}
	}
	return s.Commit()
}

// refilled counts the lost batches that the replica has recovered.
func (d *disk) refilled(r execution.Refilled) {
	if r.Found {
		d.h.w.cover["batches refilled"] += r.Batches
	}
}
