//go:build !quick

package command

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// damage flips a bit of some text in the log of a stopped replica. With cut, it ends the file there instead.
func (j *joint) damage(i int, text string, cut bool) {
	j.t.Helper()
	names, _ := filepath.Glob(filepath.Join(j.DataDir(i), "log", "0*"))
	for _, name := range names {
		data, err := os.ReadFile(name)
		j.ok(err)
		at := bytes.Index(data, []byte(text))
		if at < 0 {
			continue
		}

		data[at] ^= 1
		if cut {
			data = data[:at]
		}
		j.ok(os.WriteFile(name, data, 0o600))
		return
	}
	j.t.Fatalf("the log of replica %d does not have %q", i, text)
}

// lendToAll makes replica 0 the only survivor, and has the others vote for its data.
func (j *joint) lendToAll(text string, flags ...string) {
	j.t.Helper()
	for i := 1; i < 4; i++ {
		j.ok(os.RemoveAll(j.DataDir(i)))
		j.vote(i, text, append([]string{"seal", j.DataDir(0)}, flags...)...)
	}
}

func TestDamagedHistoryCostsASealOnlyTheDamagedBatch(t *testing.T) {
	longtest.Slow(t)
	testhook.UseSmallSegments()
	withJoint(t, func(t *testing.T, j *joint) {
		// The history leaves large bodies in the files of the log.
		for k := range 6 {
			j.submit("alice", fmt.Sprintf("put k entry 0.%d%s", k, strings.Repeat(".", 900<<10)), "OK")
		}
		j.saveState()
		testport.Until(t, "the log has released the file with the entry to the history", func() bool {
			kept, _ := filepath.Glob(filepath.Join(j.DataDir(0), "log", "*.history"))
			return slices.ContainsFunc(kept, func(name string) bool {
				data, _ := os.ReadFile(name) // An unreadable file does not have the entry.
				return bytes.Contains(data, []byte("entry 0.3"))
			})
		})
		j.halt()
		j.damage(0, "entry 0.3", false)

		at := "--rollback=" + offline.FormatTime(present())
		j.vote(0, "which the disk has damaged", "seal", at)
		j.lendToAll("which the copy has lost", at)
		j.finishAll()
		for i := range 4 {
			history := runs(t, exitFailed, "are missing", "dump", j.DataDir(i))
			for _, op := range []string{"put colour green", "entry 0.2", "entry 0.4"} {
				if !strings.Contains(history, op) {
					t.Errorf("replica %d has lost %q", i, op)
				}
			}
		}
		j.resume()
	})
}

func TestAcceptLossSealsTheReadablePartOfALog(t *testing.T) {
	longtest.Slow(t)
	for name, c := range map[string]struct {
		op, want string
		cut      bool
	}{
		"a bit in a batch that the state has": {op: "put colour green", want: "3"},
		"a bit in a later batch":              {op: "put k 2", want: "1"},
		"a file that is cut short":            {op: "put k 3", want: "2", cut: true},
	} {
		t.Run(name, func(t *testing.T) {
			withJoint(t, func(t *testing.T, j *joint) {
				j.saveState()
				j.crashAfter("put k 1", "put k 2", "put k 3")
				j.damage(0, c.op, c.cut)

				runs(t, exitFailed, "is damaged", "check", j.DataDir(0))
				j.refuses(0, "--accept-loss seals the readable part", "seal")
				report := j.vote(0, "only the readable part", "seal", "--accept-loss")
				if strings.Contains(report, "the state lacks") == (c.want == "3") {
					t.Errorf("the report should name lost batches only if there are any:\n%s", report)
				}

				j.lendToAll("only the readable part", "--accept-loss")
				j.finishAll("--accept-loss")
				j.resume()
				j.submit("alice/later", "get k", c.want)
			})
		})
	}
}
