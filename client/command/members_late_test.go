//go:build !quick

package command

import (
	"regexp"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestALateApproverOfTheFirstChangeSeesOnlyTheDifference(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, updatable)
		_, late := r.twoApprovers(t)

		id := regexp.MustCompile("[0-9a-f]{64}").FindString(r.want(t, exitOK, "proposals", "--all"))
		late.wants(t, exitOK, "change admin_quorum from 1 to 2", "approve", id)
	})
}
