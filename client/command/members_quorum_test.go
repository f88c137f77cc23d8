//go:build !quick

package command

import (
	"errors"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestOneOfFourAdministratorsCannotTakeOverByDefault(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for _, version := range []string{"rules_version: 0", "rules_version: 9", "rules_version: 10"} {
		testport.Simulate(t, func(t *testing.T) {
			r := startSigned(t, version, "ckpt_interval: 8")
			b, c, d := r.newActor(t, "admin"), r.newActor(t, "admin"), r.newActor(t, "admin")
			first := "," + r.Config.Admins[0]

			_, err := r.AdminClient().PlanChange(t.Context(), func(next *config.Config) error {
				next.Admins = append(next.Admins, b.key)
				return nil
			})
			if !errors.Is(err, pbftclient.ErrInvalid) {
				t.Errorf("PlanChange adds an administrator without a quorum: %v", err)
			}
			r.wants(t, exitUsage, "2 administrators need an admin_quorum", "member", "set", setAdmins(b)+first)

			r.wants(t, exitOK, "change admin_quorum from 1 to 3", "member", "set", setAdmins(b, c, d)+first, "--dry-run")
			r.want(t, exitOK, "member", "set", setAdmins(b, c, d)+first)
			d.propose(t, "member", "set", setAdmins(d), "admin_quorum=1")
			if out := r.want(t, exitOK, "status"); strings.Contains(out, "can change everything alone") {
				t.Errorf("the status warns of a quorum of 3:\n%s", out)
			}
		})
	}
}

func TestTheStatusWarnsOfAQuorumOfOne(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		r.fourAdmins(t)[0].wants(t, exitOK, "member set admin_quorum=3", "status")
	})
}

func TestFoundRefusesSeveralAdministratorsWithoutAQuorum(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		d := newFirstDay(t, 4, 4, "admin_quorum: 3\n", "")
		d.start(0, 1, 2, 3)
		d.wants(t, exitFailed, `add the line "admin_quorum: 3"`, "found", "--key", d.admins[0])
	})
}
