//go:build !quick

package command

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

func TestARecoveryGivesNoOrganisationTheEndingOfAnothersClient(t *testing.T) {
	longtest.Slow(t)
	for _, command := range []string{"seal", "restore"} {
		t.Run(command, func(t *testing.T) {
			withJoint(t, func(t *testing.T, j *joint) {
				j.submit("erp@south", "put colour red", "OK") // North's administrator grants the name.
				args := []string{command, "--set=rules_version=10"}
				if command == "restore" {
					j.save(j.path(0, "backup"))
					args = append(args, j.path(0, "backup"), newID)
				}
				j.halt()

				runs(t, exitFailed, `south is blocked by "erp@south"`,
					slices.Concat([]string{"recover"}, args, []string{"-c", j.path(0, defaultConfig)})...)
				j.vote(0, "coast", append(args, "--set=organisations=north=0,"+j.Config.Admins[0]+" coast=3")...)
			})
		})
	}
}
