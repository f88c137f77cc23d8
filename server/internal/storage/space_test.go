package storage

import (
	"path/filepath"
	"testing"

	"github.com/pbft-go/pbft/server/internal/storage/state"
)

func TestTheSpaceThatAReplicaNeedsDependsOnItsData(t *testing.T) {
	const mib = 1 << 20
	for _, tt := range []struct{ total, application, segment, want uint64 }{
		{1 << 40, 0, 16 * mib, 352 * mib},
		{1 << 40, 1000 * mib, 16 * mib, 1352 * mib},
		{1 << 40, 0, 128 * mib, 800 * mib},
		{64 * mib, 3 * mib, 16 * mib, 19 * mib},
	} {
		if got := requiredSpace(tt.total, tt.application, tt.segment); got != tt.want {
			t.Errorf("%+v: got %d MiB", tt, got/mib)
		}
	}
}

func TestADirectorysFreeSpaceIsThatOfItsFileSystem(t *testing.T) {
	db, err := state.Open(state.Options{Dir: filepath.Join(t.TempDir(), "state"), Small: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = db.Close() }()
	s := &Storage{State: db}
	r, err := s.Space(1 << 50)
	if err != nil || r.Free == 0 || r.Free >= 1<<50 || r.Required < 1<<50 {
		t.Errorf("Space = %+v, %v, want some free space, but less than is required", r, err)
	}
}
