//go:build !quick

package command

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAProposalSaysWhomItMakesIndispensable(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, east, _ := consortium(t)
		addr := freeAddr(t)
		key := keyFile(t, filepath.Join(t.TempDir(), "replica.pem"))
		better := fmt.Sprintf(`"pbft member replace 1 %s %s"`, addr, key)
		_, coast, _ := r.newcomer(t, "coast")
		harmless := func(args ...string) {
			t.Helper()
			if out := r.want(t, exitOK, append(args, "--dry-run", "--key", south.file)...); strings.Contains(out, "indisp") {
				t.Errorf("%q has a needless warning:\n%s", args, out)
			}
		}

		harmless("org", "add", coast)
		harmless("member", "replace", "1", addr, key)
		south.wants(t, exitOK, "this makes south indispensable", "member", "add", addr, key, "--org=south", "--dry-run")

		r.StopReplica(1)
		harmless("member", "replace", "1", addr, key)
		south.wants(t, exitOK, `"pbft member replace 1 HOST:PORT KEY"`, "org", "add", coast, "--dry-run")
		south.wants(t, exitOK, better, "member", "add", addr, key, "--dry-run")

		proposed := r.want(t, exitProposed, "member", "add", addr, key, "--org=south", "--key", south.file)
		id := regexp.MustCompile(`[0-9a-f]{64}`).FindString(proposed)
		settleReplicas()
		listed := r.want(t, exitOK, "proposals", "--key", north.file)
		approved := r.want(t, exitOK, "approve", id, "--key", east.file)
		for _, out := range []string{proposed, listed, approved} {
			wantAll(t, out, "makes south indispensable", "makes the new host "+addr+" indispensable", better)
		}
	})
}
