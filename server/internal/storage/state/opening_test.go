package state

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// TestDamageFoundWhileOpeningWaitsForTheDatabase simulates Pebble's background work reporting a damaged file before
// there is a database to delete it from.
func TestDamageFoundWhileOpeningWaitsForTheDatabase(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		d := &DB{dead: make(chan struct{}), opened: make(chan struct{}), o: Options{
			Expendable: []byte{'h'},
			Lost:       func(err error) { t.Errorf("a file was abandoned although no database is open: %v", err) },
		}}
		info := pebble.DataCorruptionInfo{Path: "000007.sst", Details: errors.New("checksum mismatch")}
		info.Bounds.Start, info.Bounds.End.Key = []byte("h1"), []byte("h2")
		d.onCorruption(info)
		synctest.Wait()
		close(d.opened) // opening has failed
		d.lost.wg.Wait()
	})
}
