package offline

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
)

// checkRehearsal checks that rehearse predicts the result of perform, without creating dataDir and without voting.
func checkRehearsal(t *testing.T, dataDir string, rehearse, perform func() (*Sealed, error)) {
	t.Helper()
	dry, err := rehearse()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dataDir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the rehearsal has created %s (%v)", dataDir, err)
	}

	done, err := perform()
	if err != nil {
		t.Fatal(err)
	}
	if dry.State != done.State || dry.Dir != done.Dir || dry.Vote != "" {
		t.Errorf("the rehearsal returned %+v, want %+v without the vote", dry, done)
	}

	_, err = rehearse()
	wantError(t, err, "a data_dir of its own")
}

func TestARehearsedSealWritesNothing(t *testing.T) {
	t.Parallel()
	cfg, err := config.Parse("test", []byte("ckpt_interval: 4\nnodes: [{host: a, port: 1}]\n"))
	if err != nil {
		t.Fatal(err)
	}
	next := *cfg
	next.Epoch = 1
	next.Durability = config.Disk
	next.DataDir = filepath.Join(t.TempDir(), "data")

	o := SealOptions{Dir: writeData(t, cfg, 4), Config: &next, StateMachine: noApplication{}}
	checkRehearsal(t, next.DataDir,
		func() (*Sealed, error) { return RehearseSeal(o) },
		func() (*Sealed, error) { return Seal(o) })
}

func TestARehearsedRestoreWritesNothing(t *testing.T) {
	t.Parallel()
	o := restoreOfSample(t)
	o.Rollback = time.Now()
	with := func(restore func(RestoreOptions) (*Restored, error)) func() (*Sealed, error) {
		return func() (*Sealed, error) {
			done, err := restore(rewound(o))
			if err != nil {
				return nil, err
			}
			done.Replicas[0].outcome = nil // Each restore has its own.
			return done.Replicas[0], nil
		}
	}
	checkRehearsal(t, o.Config.DataDir, with(RehearseRestore), with(Restore))
}
