//go:build !quick

package command

import (
	"path/filepath"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestANameGetsARetiredIDBack(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8\nrules_version: 1")
		file := filepath.Join(t.TempDir(), "alice.pem")
		r.want(t, exitOK, "grant", "alice", keyFile(t, file), "--ids", "2")
		alice := func(code int, text string, args ...string) {
			t.Helper()
			r.wants(t, code, text, append(args, "--key", file)...)
		}
		alice(exitOK, "", "submit", "--client", "alice/old", "--number", "1", "x")
		alice(exitRefused, "pbft retire", "submit", "--client", "alice/new", "--number", "1", "y")
		alice(exitOK, "alice\nalice/old\n", "ids")
		alice(exitRefused, "needs rules_version 2, but the cluster has 1", "retire", "alice/old")
		alice(exitOK, "status: OK", "outcome", "alice/old", "1")

		r.want(t, exitOK, "member", "set", "rules_version=2")
		alice(exitRefused, "holds the grant", "retire", "alice")
		alice(exitRefused, "never been used", "retire", "alice/typo")
		r.wants(t, exitRefused, "", "retire", "alice/old") // This uses the administrator's key, not alice's.
		for range 2 {
			alice(exitOK, "retired alice/old", "retire", "alice/old")
		}
		alice(exitOK, "", "submit", "--client", "alice/new", "--number", "1", "y")
		alice(exitOK, "", "submit", "--client", "alice/old", "--number", "1", "x") // The history has its result.
		alice(exitExpired, "", "submit", "--client", "alice/old", "--number", "2", "x")
		alice(exitRefused, "retired", "submit", "--client", "alice/old", "z")
		r.wants(t, exitOK, "alice\nalice/new\n", "ids", "alice")
	})
}
