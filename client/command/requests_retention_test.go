//go:build !quick

package command

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

var (
	retentionAdvice = regexp.MustCompile(`pbft (retention [^"\\]+)`)
	refusedName     = regexp.MustCompile(`idempotency key of \\"([^\\]+)`)
)

// adviceIn returns the arguments of the command that a message recommends.
func adviceIn(t *testing.T, message string) []string {
	t.Helper()
	match := retentionAdvice.FindStringSubmatch(message)
	if match == nil {
		t.Fatalf("no command is recommended in: %s", message)
	}
	return strings.Fields(match[1])
}

func TestObeyingTheRefusalOfAKeyMakesRoom(t *testing.T) {
	t.Parallel()
	const settings = "rules_version: 8\nidempotency_memory: 4 KiB"
	for name, start := range map[string]func(*testing.T) (*running, string){
		"without client keys": func(t *testing.T) (*running, string) {
			r := startCluster(t, settings)
			return r, r.Addr(0)
		},
		"at an administrator's proxy": func(t *testing.T) (*running, string) {
			r := startSigned(t, settings)
			return r, r.serveProxy(t, filepath.Join(filepath.Dir(r.file), adminKey))
		},
		"on the host of a client's proxy": func(t *testing.T) (*running, string) {
			r := startSigned(t, settings)
			dir := filepath.Dir(r.file)
			key := filepath.Join(dir, "shop.pem")
			r.want(t, exitOK, "grant", "shop", "--key-file", key)
			if err := os.Remove(filepath.Join(dir, adminKey)); err != nil {
				t.Fatal(err)
			}
			return r, r.serveProxy(t, key)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				r, addr := start(t)
				call := namerAt(t, addr)
				response := ""
				for i := 0; i < 50 && !strings.Contains(response, "status 429"); i++ {
					response = call("/request", fmt.Sprint(i), unnumberedDeposit)
					time.Sleep(time.Second)
				}

				// The memory is too small for the reprieve after an idle time, so a shorter retention is only a stopgap.
				wantAll(t, response, "no retention fits", "makes room for now")
				name := ""
				if match := refusedName.FindStringSubmatch(response); match != nil {
					name = match[1]
				}

				r.wants(t, exitOK, "instead of 24h", adviceIn(t, idempotency.RetentionCommand(name, 10*time.Second))...)
				time.Sleep(25 * time.Second)
				wantAll(t, call("/request", "new", unnumberedDeposit), firstCall)
			})
		})
	}
}

func TestALoadTestRevealsTheLimitOfTheKeys(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 8\nidempotency_memory: 256 KiB")
		key := r.grantKey(t, "shop")
		call := namerAt(t, r.serveProxy(t, key))

		keys := 0
		statusAfter := func(d time.Duration) string {
			for end := time.Now().Add(d); time.Now().Before(end); keys++ {
				wantAll(t, call("/request", fmt.Sprint(keys), unnumberedDeposit), firstCall)
				time.Sleep(5 * time.Second)
			}
			return r.want(t, exitOK, "status")
		}

		if status := statusAfter(2 * time.Minute); strings.Contains(status, "idempotency") {
			t.Errorf("a burst has raised a warning:\n%s", status)
		}

		status := statusAfter(2 * time.Minute)
		wantAll(t, status, `the idempotency keys of "shop"`, "will be refused in about 1", `"pbft retention shop 1h"`)
		r.want(t, exitOK, append(adviceIn(t, status), "--key", key)...)
		if status := statusAfter(10 * time.Second); strings.Contains(status, "idempotency") {
			t.Errorf("the warning outlasts its remedy:\n%s", status)
		}
	})
}

func TestWhoMaySetARetention(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, east, _ := consortium(t)
		desk, shop, other := r.newActor(t, "desk"), r.newActor(t, "shop"), r.newActor(t, "other")
		approveAll(t, north.propose(t, "grant", "desk", desk.key, "--rights", "admin"), south, east)
		approveAll(t, south.propose(t, "grant", "other", other.key), north, east)
		desk.wants(t, exitOK, "granted", "grant", "shop", shop.key, "--rights", "submit", "--ids", "1")

		shop.wants(t, exitRefused, "needs rules_version 8", "retention", "1h")
		approveAll(t, north.propose(t, "member", "set", "rules_version=8"), south, east)

		shop.wants(t, exitOK, "shop: idempotency keys are remembered for 1h instead of 24h", "retention", "1h")
		desk.wants(t, exitOK, "for 30m instead of 1h", "retention", "shop", "30 min")
		north.wants(t, exitOK, "would be remembered for 24h", "retention", "shop", "default", "--dry-run")
		north.wants(t, exitOK, "for 90s instead of 30m", "retention", "shop", "90s")

		south.wants(t, exitApplication, "is open only to its own key", "retention", "shop", "1s")
		desk.wants(t, exitApplication, "is open only to its own key", "retention", "other", "1s")
		other.wants(t, exitRefused, "is open only to its own key", "retention", "shop", "1s")
		north.wants(t, exitApplication, `"shpo" has never been granted`, "retention", "shpo", "1s")
		shop.wants(t, exitApplication, "2d exceeds the cluster's idempotency_retention of 24h", "retention", "2d")
		shop.wants(t, exitUsage, `such as 30m, 1h or 7d, got "1hr"`, "retention", "1hr")
		shop.wants(t, exitUsage, `needs a unit, such as 90s, 30m, 1h or 7d, got "24"`, "retention", "shop", "24")

		op := idempotency.RetentionOp{Set: true, Own: time.Second, Changes: 3}
		body := fmt.Sprintf(`{"op":%q}`, base64.StdEncoding.EncodeToString(op.Bytes()))
		wantAll(t, namerAt(t, r.serveProxy(t, shop.file))("/v1/submit", "", body), "status 400", "cannot set a retention")

		shop.wants(t, exitOK, `"retention_s":90`, "retention", "--json")
		other.wants(t, exitOK, "other: idempotency keys are remembered for 24h", "retention")
	})
}
