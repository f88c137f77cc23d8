//go:build !quick

package command

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestOrgListShowsTheClustersOwnersAndNotTheFiles(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8\nrules_version: 3")
		admins := r.fourAdmins(t)
		north := admins[0]
		north.wants(t, exitOK, `{"name":"","replicas":[0,1,2,3],`, "org", "list", "--json")

		north.wants(t, exitOK, "", "org", "name", "north=0,"+north.key, "south=1,"+admins[1].key)
		settleReplicas()

		table := r.want(t, exitOK, "org", "list", "--key", north.file)
		words := strings.Join(strings.Fields(table), " ")
		for _, row := range []string{"none 2,3 ", "north 0 " + north.key, "south 1 " + admins[1].key} {
			if !strings.Contains(words, row) {
				t.Errorf("the table lacks the row %q:\n%s", row, table)
			}
		}
		entry := fmt.Sprintf(`{"name":"north","replicas":[0],"admins":[%q]}`, north.key)
		north.wants(t, exitOK, entry, "org", "list", "--json")
	})
}
