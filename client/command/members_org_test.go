//go:build !quick

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// consortium starts a cluster without names, and then names four organisations, three of which must approve.
func consortium(t *testing.T, settings ...string) (r *running, north, south, east, west actor) {
	t.Helper()
	r = startSigned(t, append(settings, "ckpt_interval: 8\nrules_version: 3")...)
	all, args := r.fourAdmins(t), []string{"org", "name"}
	for i, name := range []string{"north", "south", "east", "west"} {
		args = append(args, fmt.Sprintf("%s=%d,%s", name, i, all[i].key))
	}
	all[0].wants(t, exitOK, "warning: admin_quorum is 1", args...)
	all[0].wants(t, exitOK, "begins", "member", "set", "admin_quorum=3")
	return r, all[0], all[1], all[2], all[3]
}

// settleReplicas lets every replica execute what has been answered, so that the next listing is up to date.
func settleReplicas() { time.Sleep(time.Second) }

func approveAll(t *testing.T, id string, by ...actor) {
	t.Helper()
	for _, a := range by {
		settleReplicas()
		a.wants(t, exitOK, "", "approve", id)
	}
	settleReplicas()
}

// newcomer returns the administrator of a new organisation, and the files with its description and its replica's key.
func (r *running) newcomer(t *testing.T, name string) (admin actor, description, replicaKey string) {
	t.Helper()
	admin, replicaKey = r.newActor(t, "admin"), r.newActor(t, "replica").file
	a, _ := keys.ReadKey(admin.file)
	b, _ := keys.ReadKey(replicaKey)
	node := config.Node{}
	_, _ = fmt.Sscan(strings.Replace(freeAddr(t), ":", " ", 1), &node.Host, &node.Port)
	d, err := founding.Describe(name, node, b, a)
	if err == nil {
		err = os.WriteFile(replicaKey+".txt", d.Text(), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return admin, replicaKey + ".txt", replicaKey
}

func TestAnOrganisationJoinsAndLeavesWithAllThatItHolds(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, east, west := consortium(t)
		coast, file, key := r.newcomer(t, "")
		north.wants(t, exitUsage, "has no name", "org", "add", file)
		north.wants(t, exitUsage, "mistaken for", "org", "add", file, "--name=n0rth")
		north.wants(t, exitFailed, "--replace west", "org", "remove", "west")
		north.wants(t, exitOK, `all clients of "west"`, "org", "add", file, "--name=coast", "--replace=west", "--dry-run")
		approveAll(t, north.propose(t, "org", "add", file, "--name=coast"), south, east)
		cfg, err := config.Parse("new.yaml", []byte(r.want(t, exitOK, "member", "list", "--file", "--key", coast.file)))
		if err != nil || cfg.AdminQuorum != 4 {
			t.Fatalf("got the file %+v (%v), want admin_quorum 4", cfg, err)
		}
		r.Join(cfg, key)
		r.WaitReady(4)
		north.wants(t, exitOK, "coast", "status")

		desk, shop, alice := r.newActor(t, "desk"), r.newActor(t, "shop"), r.newActor(t, "alice")
		approveAll(t, west.propose(t, "grant", "desk", desk.key, "--rights=admin,submit"), north, south, east)
		approveAll(t, west.propose(t, "grant", "alice", alice.key, "--org=north"), north, south, east)
		approveAll(t, west.propose(t, "org", "name", "far-west=3,"+west.key), north, south, east)
		late := north.propose(t, "grant", "late", r.newActor(t, "late").key, "--org=far-west")
		approveAll(t, late, west, south)
		removal := north.propose(t, "org", "remove", "far-west", "--reason=contract ended")
		desk.wants(t, exitOK, "granted", "grant", "shop", shop.key, "--reason=just in time")
		west.wants(t, exitOK, "rejected by 1 of the 2", "reject", removal)
		settleReplicas()
		south.wants(t, exitOK, `these are: "desk", "shop"`, "proposals")
		approveAll(t, removal, south, coast, west) // The last approval removes its own author.
		r.WaitRemoved(3)

		for _, gone := range []actor{desk, shop, west} {
			gone.wants(t, exitRefused, "", "submit", "x")
		}
		west.wants(t, exitRefused, "", "member", "set", "max_clients=20000")
		alice.wants(t, exitOK, "", "submit", "x")
		east.wants(t, exitOK, "open with 2 of 3", "proposals", late)
		east.wants(t, exitApplication, "there is no organisation", "approve", late)
		wantAll(t, r.want(t, exitOK, "audit", "--key", east.file), "approved by "+west.key+" (far-west)",
			"proposed by "+west.key+" (west)", `revocation of "shop"`, `"contract ended"`, `"just in time"`)
	})
}

func TestWaitingEndsWithTheProposal(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, east, _ := consortium(t)
		file := filepath.Join(filepath.Dir(r.file), keys.FounderKey)
		old, next := keyFile(t, file), keyFile(t, r.Keys[1]+".next")
		if err := os.Link(r.Keys[1]+".next", file+".next"); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			answer, key string
			code        int
		}{{"reject", old, exitApplication}, {"approve", next, exitOK}} {
			id, b, code := south.propose(t, "member", "key", "1", next), newTestbed(""), make(chan int)
			go func() {
				code <- b.main([]string{"member", "key", "1", next, "--wait", "-c", r.file, "--key", south.file})
			}()
			time.Sleep(5 * time.Second)
			north.wants(t, exitOK, "", c.answer, id)
			east.wants(t, exitOK, "", c.answer, id)
			if got := <-code; got != c.code {
				t.Fatalf("%s: got exit code %d, want %d: %s", c.answer, got, c.code, &b.stderr)
			}
			text, _ := os.ReadFile(r.file)
			if keyFile(t, file) != c.key || strings.Contains(string(text), next) != (c.key == next) {
				t.Errorf("%s: the files do not match the outcome: %s", c.answer, &b.stderr)
			}
		}
	})
}

func TestARevokedClientWithAnOldFileIsToldSo(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8\nrules_version: 2")
		r.wants(t, exitApplication, "rules_version=3", "org", "name", "north=0")
		r.wants(t, exitRefused, "rules_version=3", "member", "set", "max_clients=20000", "--reason=x")
		for i := range 2 {
			r.want(t, exitOK, "member", "key", fmt.Sprint(i), keyFile(t, r.Keys[i]+".next"))
		}
		settleReplicas()
		r.newActor(t, "alice").wants(t, exitRefused, "", "submit", "x")
	})
}
