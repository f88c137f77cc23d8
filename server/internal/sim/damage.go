package sim

import (
	"bytes"
	"slices"

	"github.com/pbft-go/pbft/server/internal/execution"
)

// loseBodies simulates damaged files by deleting a quarter of the batch bodies from the history on disk. Half of those
// batches lose their other parts too. Which batches are hit depends on the replica.
func (d *disk) loseBodies() error {
	s, err := d.db.NewSave()
	if err != nil {
		return err
	}
	bodies := execution.Expendable[1]
	pieces := execution.Expendable[2]
	for _, table := range slices.DeleteFunc(bytes.Clone(execution.Expendable), func(t byte) bool { return t == pieces }) {
		if err := d.db.Scan([]byte{table}, []byte{table + 1}, func(key, _ []byte) error {
			if k := (int(key[len(key)-1])/4 + d.h.id) % 8; k == 0 || (k == 1 && table == bodies) {
				return s.Delete(key)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return s.Commit()
}
