//go:build !quick && (linux || darwin)

package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// lock runs pbft lock, checks its exit code, and returns its output.
func (r *running) lock(t *testing.T, code int, args ...string) string {
	t.Helper()
	b := newTestbed("")
	b.want(t, code, append([]string{"lock", "-c", r.file}, args...)...)
	return b.stdout.String() + b.stderr.String()
}

// The command is a real process, so this test runs in real time.
func TestLockRunsACommandOnlyWhileItHasTheLock(t *testing.T) {
	t.Parallel()
	r := startSigned(t, "rules_version: 8", "state_machine: kv", "max_drift: 600")
	store := pbftkv.New(r.Client("other"))
	const ttl = "--ttl=1h"

	wantAll(t, r.lock(t, 42, ttl, "k", "--", "sh", "-c", "echo number $PBFT_FENCE; exit 42"), "number 1\n")
	wantAll(t, r.lock(t, exitOK, r.grantAlice(t), ttl, "--try", "k", "--", "printenv", "PBFT_FENCE"), "2\n")
	wantAll(t, r.lock(t, exitOK, ttl, "--counter", "n", "k", "--", "printenv", "PBFT_FENCE"), "1\n")

	r.want(t, exitOK, "put", "k", "curl")
	wantAll(t, r.lock(t, exitApplication, ttl, "--try", "k", "--", "false"), `somebody else holds the lock "k"`)
	r.want(t, exitOK, "put", "k", "shop/web-1:abc")
	wantAll(t, r.lock(t, exitApplication, ttl, "--try", "k", "--", "false"), `"k", and calls itself "shop/web-1"`+"\n")
	wantAll(t, r.lock(t, exitRefused, ttl, "--counter", "k", "l", "--", "true"), "ERROR the counter: ")
	r.want(t, exitOK, "delete", "k")

	// The command succeeds, but only after somebody has taken its lock away.
	cue := filepath.Join(t.TempDir(), "cue")
	go func() {
		for found := false; !found && t.Context().Err() == nil; {
			found, _ = store.Delete(t.Context(), "k")
		}
		_ = os.WriteFile(cue, nil, 0o600)
	}()
	wantAll(t, r.lock(t, exitLockLost, ttl, "k", "--", "sh", "-c", `until [ -e "$0" ]; do sleep 0.1; done`, cue),
		"the lock may have been lost")
}

func TestLockSaysAtOnceWhyItCannotWork(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 7", "state_machine: kv", "max_drift: 5", "view_change_timeout: 2")
		for line, text := range map[string]string{
			"k true":              "then --",
			"k --":                "then --",
			"--ttl 19s k -- true": "at least 19.5s",
			"--ttl 0 k -- true":   "must be positive",
		} {
			wantAll(t, r.lock(t, exitUsage, strings.Fields(line)...), text)
		}

		// The default time to live grows with the settings, so it is never what the command objects to.
		drifting := startSigned(t, "rules_version: 7", "state_machine: kv", "max_drift: 600")
		wantAll(t, drifting.lock(t, exitUsage, "k", "--", "true"), "a lock needs rules_version 8")

		wantAll(t, r.lock(t, 127, "k", "--", "no-such-program"), "not found")
		wantAll(t, r.lock(t, exitUsage, "k", "--", "true"), "a lock needs rules_version 8")
		wantAll(t, startSigned(t).lock(t, exitUsage, "k", "--", "true"), `the cluster runs "log"`)
	})
}
