//go:build !quick

package command

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAuditShowsDelegatedGrantsAndWhatAChangeReplaced(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 4\nrules_version: 3")
		r.wants(t, exitOK, "act 1: the founding", "audit")
		desk, till := filepath.Join(t.TempDir(), "desk.pem"), filepath.Join(t.TempDir(), "till.pem")
		r.want(t, exitOK, "grant", "desk", keyFile(t, desk), "--rights", "admin,read")
		key := keyFile(t, till)
		r.want(t, exitOK, "grant", "till", key, "--key", desk)
		r.want(t, exitOK, "revoke", "till")
		r.StopReplica(1)
		next := keyFile(t, filepath.Join(t.TempDir(), "next.pem"))
		replaced := r.Config.Nodes[1].Key + " -> " + next
		r.want(t, exitOK, "member", "replace", "1", r.Addr(1), next, "--write")
		wantAll(t, r.want(t, exitOK, "audit"), `done by "desk"`, key+" -> (none)", replaced)
		r.want(t, exitRefused, "audit", "--key", till)

		var acts []pbftclient.Act
		out := r.want(t, exitOK, "audit", "--json", "--after", "2", "--limit", "1")
		if err := json.Unmarshal([]byte(out), &acts); err != nil || len(acts) != 1 || acts[0].Holder != "desk" {
			t.Errorf("got %s (%v), want only the delegated grant", out, err)
		}
	})
}

func TestAuditSaysThatOlderRulesKeepNoTrail(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		startCluster(t, "").wants(t, exitOK, "incomplete until rules_version is raised", "audit")
	})
}

func TestANameCannotForgeAnAct(t *testing.T) {
	const name = "x\x1b[2J\nact 9: \u202e"
	got := actText(&pbftclient.Act{Client: name, Holder: name, Changes: []pbftclient.ActChange{{After: name}}})
	if strings.ContainsAny(got, "\x1b\u202e") || strings.Contains(got, "\nact") {
		t.Errorf("got %q, want the name to be escaped", got)
	}
}

func TestAuditMarksAnAddedAdministrator(t *testing.T) {
	const added = "admin: (none) -> K"
	for kind, want := range map[string]string{"founding": "admin: K", "change": added, "seal": added, "restore": added} {
		wantAll(t, actText(&pbftclient.Act{Kind: kind, Changes: []pbftclient.ActChange{{Name: "admin", After: "K"}}}), want)
	}
}

func TestTheFirstChangeDoesNotLookLikeAMoveOfEveryReplica(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 4")
		r.want(t, exitOK, "member", "set", "max_clients=20000")

		trail := r.want(t, exitOK, "audit")
		if strings.Count(trail, "->") != 1 || strings.Count(trail, "(no earlier value is on record)") != 4 {
			t.Errorf("the trail should show one changed value and four newly recorded addresses:\n%s", trail)
		}

		r.wants(t, exitOK, `"before":"(unknown)"`, "audit", "--json")
	})
}
