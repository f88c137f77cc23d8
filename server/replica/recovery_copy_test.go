package replica_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// The application has changed since the stop, so the state shows whether the last batches were executed again.
func TestABorrowerBelievesTheEffectsOfACustomApplicationOnlyIfToldTo(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, shortEpochs+"rules_version: 3\n")
		l.app = steps(1)
		l.start(everyone...)
		l.awaitVotes(0, everyone...)
		l.count(0, 6) // a stable checkpoint, and batches after it
		l.stop(everyone...)

		for _, acceptLoss := range []bool{false, true} {
			next := *l.present
			next.Epoch = 1
			next.DataDir = t.TempDir()
			s, _, err := offline.Sealing{
				SealOptions: offline.SealOptions{
					Dir: l.file.ReplicaDir(0), Config: &next, Current: l.file, Index: 1, KeyFile: l.keys[1],
					StateMachine: &adder{step: 10},
				},
				Live:       filepath.Join(t.TempDir(), "lost"),
				AcceptLoss: acceptLoss,
			}.Seal()
			if err != nil {
				t.Fatal(err)
			}

			if executed := s.ChangedAt > 0; executed == acceptLoss || strings.Contains(s.Warnings, "saved effects") == executed {
				t.Errorf("with AcceptLoss %v, the first changed answer is in batch %d, and the warnings are:\n%s",
					acceptLoss, s.ChangedAt, s.Warnings)
			}
		}
	})
}
