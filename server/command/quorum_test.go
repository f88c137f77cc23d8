//go:build !quick

package command

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

func TestARecoveryGivesAddedAdministratorsAQuorum(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		admins := []string{j.Config.Admins[0]}
		for _, name := range []string{"b.pem", "c.pem", "d.pem"} {
			admins = append(admins, strings.TrimSpace(runs(t, exitOK, "created", "key", j.path(0, name))))
		}
		four := "--set=admins=" + strings.Join(admins, ",")
		two := "--set=admins=" + strings.Join(admins[:2], ",")
		backup := j.path(0, "backup")
		j.save(backup)
		j.halt()

		runs(t, exitUsage, "2 administrators need an admin_quorum", "recover", "seal", two, "-c", j.path(0, defaultConfig))
		j.vote(0, "change admin_quorum from 1 to 3", "seal", four)
		if report := j.vote(1, "", "seal", four, "--set=admin_quorum=1"); strings.Contains(report, "change admin_quorum") {
			t.Errorf("the seal overrides the quorum that was named:\n%s", report)
		}

		dir := filepath.Join(t.TempDir(), "new")
		runs(t, exitOK, "", "recover", "restore", backup, dir, four, "--from", j.path(2, defaultConfig))
		if got := mustLoad(t, filepath.Join(dir, defaultConfig)).AdminQuorum; got != 3 {
			t.Errorf("the restored cluster has the quorum %d, want 3", got)
		}
	})
}
