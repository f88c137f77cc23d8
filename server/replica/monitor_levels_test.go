package replica_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// warnings collects the warnings and errors of all replicas.
type warnings struct {
	mu    sync.Mutex
	lines []string
}

func (w *warnings) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, string(line))
	return len(line), nil
}

// take gives any lasting problem time to show, and returns the lines since the last call.
func (w *warnings) take() []string {
	time.Sleep(wait.GracePeriod + 3*time.Second)
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := w.lines
	w.lines = nil
	return lines
}

func (l *epochLab) wantWarnings(after string, want int) {
	l.t.Helper()
	l.wantAnswer("put a 2")
	if got := l.warnings.take(); len(got) != want {
		l.t.Errorf("%s logged %d warnings, want %d:\n%s", after, len(got), want, strings.Join(got, ""))
	}
}

func (l *epochLab) wantWarning(text string) {
	l.t.Helper()
	if got := strings.Join(l.warnings.take(), ""); !strings.Contains(got, text) {
		l.t.Errorf("no warning says %q:\n%s", text, got)
	}
}

func TestFoundingAHandoverAndARestartAreQuiet(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, shortEpochs)
		l.start(3)
		time.Sleep(2 * wait.GracePeriod)
		l.start(1, 2)
		l.wantAnswer("put a 1") // The first primary has yet to start.
		l.start(0)
		l.awaitVotes(0, 0)
		l.wantWarnings("the founding", 0)

		l.replicas[1].Drain()
		l.await("replica 2 is the primary", func() bool { return l.info(1).Primary == 2 })
		l.stop(1)
		l.wantWarnings("a handover and a stop", 0)
		l.start(1)
		l.awaitVotes(0, 1)
		l.wantWarnings("a restart", 0)
	})
}

func TestPlannedChangesAreQuiet(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		// The replica that moves is the first primary of the next epoch.
		l.change(func(c *config.Config) { l.move(c, 1) })
		_ = l.awaitEnd(1)
		l.wantWarnings("a move", 0)
		l.startWith(l.present, 1)
		l.awaitVotes(1, 0, 1, 2, 3)

		// Like an operator who runs "pbft status --wait", stop the next replica only once all links are up. Otherwise the
		// primary may really be left without a quorum.
		l.await("replica 1 has all its links", func() bool { return l.replicas[1].Connected() == 4 })
		l.stop(3)
		l.rotateKey(2)
		l.awaitVotes(2, 0, 1, 2)
		l.start(3)
		l.awaitVotes(2, 3)
		l.wantWarnings("a new key, which one replica missed,", 0)

		l.awaitVotes(4, l.add())
		l.wantWarnings("an addition", 0)
		l.change(func(c *config.Config) { c.Nodes[0] = config.Node{Removed: true} })
		l.wantWarnings("a removal", 0)
	})
}

func TestAReplacedDiskLogsOneWarning(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		l.loseDisks(1)
		l.start(1)
		l.awaitVotes(1, 0, 1, 2, 3)
		l.wantWarnings("a replaced disk", 1)
	})
}

func TestACrashedPrimaryAndALostQuorumAreWarnings(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		l.stop(0)
		l.wantAnswer("put a 2")
		l.wantWarning("accuses 0")
		l.stop(2)
		l.wantWarning("not ready")
	})
}

func TestAPrimaryCannotHideAStallByHandingOver(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		l.pass(func(_ int, in *consensus.Input) bool {
			m, ok := in.Msg.(*message.PrePrepare)
			return !ok || m.View > 0
		})
		time.AfterFunc(l.file.ClientRetry+l.file.ViewChangeTimeout*3/4, l.replicas[0].Drain)
		l.wantAnswer("put a 2")
		got := l.warnings.take()
		if !slices.ContainsFunc(got, func(line string) bool { return !strings.Contains(line, "replica=0") }) {
			t.Errorf("no backup has logged a warning: %q", got)
		}
	})
}

func TestAWrongClockIsAWarning(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := runningLab(t)

		// An old proposal proves nothing on a new link, or if the others' votes have overtaken it.
		time.Sleep(2 * l.file.ViewChangeTimeout)
		l.pass(func(to int, in *consensus.Input) bool {
			m, isProposal := in.Msg.(*message.PrePrepare)
			if isProposal && to == 3 {
				m.Batch.Header.WallUS -= time.Hour.Microseconds()
			}
			return to != 3 || in.Msg == nil || isProposal
		})
		l.wantAnswer("put a 2")
		l.wantWarning("clock skew to 0")
	})
}

func TestLearnersWithoutAQuorumKeepWarning(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		l.loseDisks(2, 3)
		l.start(2, 3)
		l.wantWarning(`msg="not ready" replica=3`)
	})
}
