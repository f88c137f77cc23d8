//go:build !quick

package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAnOperatorSeesAChangeOfKeyThrough(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, b, code := startSigned(t, "ckpt_interval: 8"), newTestbed(""), make(chan int)
		old := keyFile(t, r.Keys[1])
		go func() { code <- b.main([]string{"member", "rekey", "-c", r.file, "--key", r.Keys[1]}) }()
		time.Sleep(5 * time.Second)
		if !isFile(r.Keys[1]+".next") || keyFile(t, r.Keys[1]) != old {
			t.Fatal("before the change, the host must have both keys")
		}
		next := keyFile(t, r.Keys[1]+".next")
		if out := r.want(t, exitOK, "member", "key", "1", next); strings.Contains(out, "will stop") {
			t.Errorf("a prepared change of key got a warning: %s", out)
		}
		got := <-code
		text, _ := os.ReadFile(r.file)
		if got != exitOK || keyFile(t, r.Keys[1]) != next || !strings.Contains(string(text), next) {
			t.Errorf("got exit code %d, want 0 and the new key in both files: %s", got, &b.stderr)
		}

		// This time, nobody waits on the host.
		operator := actor{r, r.Keys[1], keyFile(t, r.Keys[1]+".next")}
		r.want(t, exitOK, "member", "key", "1", operator.key)
		operator.wants(t, exitOK, operator.key, "member", "list")
		operator.wants(t, exitOK, "is out of date", "status")
		operator.wants(t, exitOK, "now uses its new key", "member", "rekey")
		if keyFile(t, operator.file) != operator.key || isFile(operator.file+".next") {
			t.Error("the next key has not replaced the old one")
		}
	})
}

func TestAChangeOfKeyLeavesASecretManagersFilesAlone(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		operator := actor{r, r.Keys[1], keyFile(t, r.Keys[1])}
		testhook.SetInMemory(filepath.Dir(r.file), false)
		testhook.SetInMemory(operator.file, true)

		operator.wants(t, exitFailed, "must come from your secret manager", "member", "rekey")
		if isFile(operator.file + ".next") {
			t.Fatal("the command has created a key that the manager does not know")
		}

		provided := filepath.Join(t.TempDir(), "next.pem")
		next := keyFile(t, provided)
		if err := os.Rename(provided, operator.file+".next"); err != nil {
			t.Fatal(err)
		}
		r.want(t, exitOK, "member", "key", "1", next)
		operator.wants(t, exitOK, "have your secret manager provide it", "member", "rekey")

		text, _ := os.ReadFile(r.file)
		if keyFile(t, operator.file) != operator.key || !strings.Contains(string(text), next) {
			t.Error("the command must update the configuration, and leave the key file as it is")
		}
	})
}

func TestApproversSeeWhatAProposalDoesNotSay(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, east, west := consortium(t, "state_machine: kv")
		shows := func(id, text string) {
			t.Helper()
			settleReplicas()
			south.wants(t, exitOK, text, "proposals", id)
		}
		next := keyFile(t, r.Keys[3]+".next")
		if err := os.Chmod(r.Keys[3]+".next", 0o644); err != nil {
			t.Fatal(err)
		}
		shows(west.propose(t, "member", "key", "3", next), "replica 3 will stop")

		space := north.propose(t, "space", "set", "north/", "--write=billing", "--quota=1MiB")
		billing := r.newActor(t, "billing").key
		west.wants(t, exitOK, "if proposal "+space, "grant", "billing", billing, "--dry-run")
		grant := west.propose(t, "grant", "billing", billing)
		shows(grant, `"north/", if proposal `+space)
		approveAll(t, space, south, east)
		shows(grant, `"north/", because that space already lists the name`)
		shows(west.propose(t, "grant", "North", r.newActor(t, "x").key), "mistaken for the organisation north")
	})
}

func TestRaisingTheRulesAcceptsAReasonAndKeepsTheFoundingFile(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8\nrules_version: 2")
		founding, _ := os.ReadFile(r.file)
		r.wants(t, exitOK, "the reason is not recorded", "member", "set", "rules_version=3", "--reason=x", "--write")
		if kept, err := os.ReadFile(r.file + ".original"); err != nil || string(kept) != string(founding) {
			t.Errorf("the founding file was not kept (%v)", err)
		}
	})
}
