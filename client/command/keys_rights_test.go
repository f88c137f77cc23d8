//go:build !quick

package command

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestEachNarrowRightAllowsOnlyItsOwnCommands(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv\nrules_version: 3")
		r.want(t, exitOK, "submit", "--client=admin", "put colour green")
		commands := map[string][]string{
			"query": {"get", "colour"}, "events": {"dump", "--events"}, "history": {"dump"}, "metrics": {"status"},
			"backup": {"backup"}, "submit": {"submit", "put colour red"}, "read": {"grants"}, "admin": {"revoke", "x"},
		}
		for _, held := range []string{"query", "events", "history", "metrics", "backup", "read"} {
			key := r.keyWith(t, held, held)
			r.wants(t, exitOK, "  "+held+" ", "grants")
			for needed, args := range commands {
				if needed == "backup" {
					args = []string{"backup", "--history=false", filepath.Join(t.TempDir(), "backup")}
				}
				code, text := exitFailed, "the "+needed+" right is missing"
				switch {
				case held == needed, held == "backup" && needed == "metrics",
					held == "read" && needed != "submit" && needed != "admin":
					code, text = exitOK, ""
				case needed == "query", needed == "submit", needed == "admin", needed == "events":
					code = exitRefused
				}
				r.wants(t, code, text, append([]string{key}, args...)...)
			}
		}
	})
}

func TestAProxyWhoseKeyMayNotWriteStillReads(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv")
		r.want(t, exitOK, "submit", "--client=admin", "put a b")
		key := r.keyWith(t, "web", "read")
		r.wants(t, exitRefused, "is not a read", key, "submit", "--read", "put a c")
		url, c := "http://"+r.serveProxy(t, strings.TrimPrefix(key, "--key=")), &http.Client{Transport: testport.Transport()}
		const get, put = `"op":"Z2V0IGE="}`, `"op":"cHV0IGEgYw=="}`
		wantAll(t, post(t, c, url+"/v1/read", "{"+get), "Yg==")
		wantAll(t, post(t, c, url+"/v1/read", "{"+put), "is not a read")
		wantAll(t, post(t, c, url+"/v1/submit", `{"client":"7","number":2,`+put), "the submit right is missing")
	})
}

func TestAClientRevokesItselfWithoutApprovals(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 2")
		keys := map[string]string{}
		for name, rights := range map[string]string{"alice": "submit", "bob": "read", "desk": "admin"} {
			keys[name] = r.keyWith(t, name, rights, "--ids", "1")
		}
		r.wants(t, exitRefused, "rules_version 3", keys["alice"], "revoke", "alice")
		r.want(t, exitOK, "member", "set", "rules_version=3")
		admin := r.fourAdmins(t)[0]
		admin.wants(t, exitOK, "epoch", "member", "set", "admin_quorum=3")
		r.wants(t, exitRefused, "the admin right is missing", keys["bob"], "revoke", "alice")
		for name, key := range keys {
			r.want(t, exitOK, key, "revoke", name, "--dry-run")
			r.wants(t, exitOK, name+": revoked", key, "revoke", name)
			r.wants(t, exitRefused, "was revoked", key, "submit", "x")
		}
	})
}

func TestEveryNameCanBeRevoked(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		grant := func(name string) string {
			key := keyFile(t, filepath.Join(t.TempDir(), "x.pem"))
			r.want(t, exitOK, "grant", name, key)
			return key
		}
		grant("shop\x00")
		decoy := grant(`shop\x00`)
		for strings.Contains(decoy, "/") { // The key must be usable as a name.
			decoy = grant(`shop\x00`)
		}
		grant(decoy)
		r.wants(t, exitFailed, "2 names are printed as", "revoke", `shop\x00`)
		r.wants(t, exitOK, `shop\x00: revoked`, "revoke", decoy)
		r.wants(t, exitOK, `shop\x00: revoked`, "revoke", `shop\x00`)
		r.wants(t, exitOK, decoy+": revoked", "revoke", decoy)
	})
}

func TestAReplicaHasNoVetoOnItsKey(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r, key := startSigned(t), keyFile(t, filepath.Join(t.TempDir(), "new.pem"))
		keyFile(t, r.Keys[2]+".next")
		if err := os.WriteFile(r.Keys[3]+".next", nil, 0o600); err != nil {
			t.Fatal(err)
		}
		r.wants(t, exitFailed, "cannot read its next key", "member", "key", "3")
		for _, i := range []string{"2", "3"} {
			r.wants(t, exitOK, key, "member", "key", i, key, "--dry-run")
		}
	})
}

func TestAdministratorsActWhenAllTheirIDsAreTaken(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 2")
		var all sync.WaitGroup
		for i := range 1024 {
			s, err := r.AdminClient().Session(fmt.Sprint("admin/", i))
			if err != nil {
				t.Fatal(err)
			}
			all.Go(func() {
				if _, err := s.SubmitNumber(t.Context(), 1, nil); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		r.want(t, exitOK, "member", "set", "rules_version=3")
		r.want(t, exitOK, r.keyWith(t, "desk", "admin"), "grant", "x", keyFile(t, filepath.Join(t.TempDir(), "x.pem")))
	})
}

func TestTheLogOfAProxyShowsTheClustersClientIDs(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		call := r.startProxy(t)
		call("/v1/submit", `{"client":"alice","number":1,"op":"eA=="}`)
		grants, err := r.AdminClient().Grants(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		r.want(t, exitOK, "grant", "web", grants[0].Key, "--rights", "submit,read")
		wantAll(t, call("/v1/log", ""), `"web/alice"`)
	})
}

func TestRefusalsGiveNoMisleadingAdvice(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv\nrules_version: 3")
		key := r.keyWith(t, "alice", "submit")
		check := func(code int, want, misleading string, args ...string) {
			t.Helper()
			if out := r.want(t, code, args...); !strings.Contains(out, want) || strings.Contains(out, misleading) {
				t.Errorf("%q printed %q, want %q without %q", args, out, want, misleading)
			}
		}
		check(exitFailed, "the metrics or the read right", "known to take part", key, "status")
		check(exitFailed, "the history right is missing", "replica 0", key, "dump")
		check(exitRefused, "the read right is missing", "replica 0", key, "evidence")
		check(exitFailed, "client: the read right is missing", "try again", r.keyWith(t, "resolver", "query"), "grants")
		check(exitOK, "give any name a new key", "of its own",
			"grant", "desk", keyFile(t, filepath.Join(t.TempDir(), "desk.pem")), "--rights", "admin", "--dry-run")
		check(exitUsage, "member set admins", "another one", "revoke", "admin")
		check(exitUsage, "restart", "which are", "member", "set", "primary_term=75")
		r.want(t, exitOK, key, "revoke", "alice")
		check(exitRefused, "already been revoked", "rules_version", key, "revoke", "alice")
		check(exitRefused, "was revoked", "ordered", key, "get", "a")
		check(exitRefused, "to a new one", "MCow", key, "submit", "x")
	})
}
