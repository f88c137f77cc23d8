//go:build !quick

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAWriterOutsideItsSpaceIsToldWhereToWrite(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 10", "ckpt_interval: 8", "own_spaces: 1 MiB",
			"organisations: north=0 south=1 east=2 west=3")
		r.wants(t, exitOK, "@south", "space", "list")
		r.wants(t, exitApplication, "an administrator's key writes in no space", "put", "north/colour", "red")

		r.want(t, exitOK, "org", "name", "north=0,"+r.Config.Admins[0])
		erp := actor{r: r, file: filepath.Join(t.TempDir(), "erp.pem")}
		r.want(t, exitOK, "grant", "erp@north", "--key-file", erp.file)
		erp.wants(t, exitOK, "OK", "put", "north/colour", "green")
		erp.wants(t, exitOK, `"north/"  @north`, "space", "list")
		for _, args := range [][]string{{"put", "colour", "red"}, {"delete", "south/colour"}, {"submit", "put a b"}} {
			erp.wants(t, exitApplication, "usually north/ for a client such as erp@north", args...)
		}

		r.wants(t, exitOK, `give the space "north/" the writers ["@nord" "@north"]`,
			"org", "name", "nord=0,"+r.Config.Admins[0], "--dry-run")
		r.wants(t, exitOK, `create the space "coast/" with the writers ["@coast"] and a quota of 1048576 bytes`,
			"org", "name", "coast="+r.Config.Admins[0], "--dry-run")
		r.wants(t, exitOK, "space set", "space", "set", "big/", "--write", "@north,@south", "--quota", "1020MiB")
		r.wants(t, exitOK, "only 0 of the usual 1048576 bytes", "org", "name", "coast="+r.Config.Admins[0], "--dry-run")
	})
}

func TestSpaceSetRefusesAnApplicationThatWouldIgnoreTheSpace(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	set := []string{"space", "set", "n/", "--write", "north", "--quota", "1MiB"}
	for _, version := range []string{"rules_version: 9", "rules_version: 10"} {
		testport.Simulate(t, func(t *testing.T) {
			startSigned(t, version).wants(t, exitApplication, "the application log has no keys", set...)

			r := startSigned(t, version, "state_machine: program", "max_batch: 256")
			r.wants(t, exitApplication, "no program that calls pbft.check_space", set...)
			for _, step := range []struct {
				call string
				code int
			}{{"get", exitApplication}, {"check_space", exitOK}} {
				file := filepath.Join(t.TempDir(), "store.star")
				if err := os.WriteFile(file, fmt.Appendf(nil, "def apply(op): pbft.%s(op)\n", step.call), 0o600); err != nil {
					t.Fatal(err)
				}
				r.want(t, exitOK, "program", "propose", file)
				r.want(t, step.code, set...)
			}
		})
	}
}

func TestAnEndingAndOwnSpacesNeedVersion10(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 9")
		r.wants(t, exitApplication, "needs rules_version 10", "space", "set", "n/", "--write", "@north", "--quota", "1MiB")
		r.wants(t, exitApplication, "in a change of its own", "member", "set", "rules_version=10", "own_spaces=1MiB")
	})
}
