//go:build !quick

package command

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// An actor is somebody who runs commands with a key file.
type actor struct {
	r         *running
	file, key string
}

func (r *running) newActor(t *testing.T, name string) actor {
	t.Helper()
	file := filepath.Join(t.TempDir(), name+".pem")
	return actor{r, file, keyFile(t, file)}
}

// fourAdmins makes four new keys the administrators. admin_quorum stays at 1.
func (r *running) fourAdmins(t *testing.T) (all []actor) {
	t.Helper()
	for range 4 {
		all = append(all, r.newActor(t, "admin"))
	}
	r.want(t, exitOK, "member", "set", setAdmins(all...)+","+r.Config.Admins[0], "admin_quorum=1")
	all[0].wants(t, exitOK, "begins", "member", "set", setAdmins(all...))
	return all
}

func setAdmins(admins ...actor) string {
	keys := make([]string, len(admins))
	for i, a := range admins {
		keys[i] = a.key
	}
	return "admins=" + strings.Join(keys, ",")
}

func (a actor) wants(t *testing.T, code int, text string, args ...string) {
	t.Helper()
	a.r.wants(t, code, text, append(args, "--key", a.file)...)
}

// propose runs a command that must become a proposal, and returns the id that it prints first.
func (a actor) propose(t *testing.T, args ...string) string {
	t.Helper()
	out := a.r.want(t, exitProposed, append(args, "--key", a.file)...)
	if !regexp.MustCompile(`^[0-9a-f]{64}\n`).MatchString(out) {
		t.Fatalf("%q prints no id:\n%s", args, out)
	}
	return out[:64]
}

func (a actor) ownID(t *testing.T) string {
	t.Helper()
	key, err := crypto.ParsePublicKey(a.key)
	if err != nil {
		t.Fatal(err)
	}
	return request.AdminID(request.Key(key))
}

func TestThreeAdministratorsRemoveAFourthWhoResists(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		admins := r.fourAdmins(t)
		a, b, c, rogue := admins[0], admins[1], admins[2], admins[3]
		alice := r.newActor(t, "alice")
		a.wants(t, exitOK, "granted", "grant", "alice", alice.key, "--rights", "submit,read")

		a.wants(t, exitOK, "begins", "member", "set", "admin_quorum=3")
		rogue.wants(t, exitRefused, "is not yours", "submit", "x", "--client", a.ownID(t))
		rogue.wants(t, exitRefused, "is not yours", "submit", "x", "--client", "admin/1")
		a.wants(t, exitOK, "", "submit", "x")
		a.wants(t, exitOK, a.ownID(t), "dump")

		coup := rogue.propose(t, "member", "set", setAdmins(rogue), "admin_quorum=1", "--force")
		theft := rogue.propose(t, "grant", "alice", r.newActor(t, "thief").key)
		rogue.wants(t, exitOK, "you had already approved it; it still has 1 of 3", "approve", coup)
		b.wants(t, exitOK, "so that any one administrator can change everything", "proposals")
		b.wants(t, exitOK, "replace the name's current key "+alice.key, "proposals", theft)

		removal := a.propose(t, "member", "set", setAdmins(a, b, c))
		rogue.wants(t, exitApplication, "only its author", "withdraw", removal)
		b.wants(t, exitOK, "remove the administrator "+rogue.key, "approve", strings.ToUpper(removal))
		r.StopReplica(3)
		c.wants(t, exitOK, "updated", "approve", removal, "--write")
		c.wants(t, exitOK, "already taken effect", "approve", removal)
		a.wants(t, exitApplication, "is void", "approve", theft)
		rogue.wants(t, exitRefused, "refuse this client's key", "approve", coup)

		key := keyFile(t, filepath.Join(t.TempDir(), "replica-3.pem"))
		replacement := b.propose(t, "member", "replace", "3", freeAddr(t), key)
		c.wants(t, exitOK, "replace replica 3 at "+r.Addr(3), "approve", replacement)
		a.wants(t, exitOK, "begins after batch", "approve", replacement)
		a.wants(t, exitOK, key, "member", "list")
		alice.wants(t, exitOK, "", "submit", "x")

		var got []string
		for _, p := range listed(t, alice) {
			got = append(got, fmt.Sprint(p.State, " ", len(p.Approvals), " ", strings.Fields(p.Changes[0])[:2]))
		}
		want := []string{
			"enacted 1 [change admin_quorum]",
			"void 1 [remove the]", "void 1 [grant \"alice\"]", "enacted 3 [remove the]", "enacted 3 [replace replica]",
		}
		if !slices.Equal(got, want) {
			t.Errorf("the proposals are\n%q, want\n%q", got, want)
		}
	})
}

func listed(t *testing.T, by actor) (all []shownProposal) {
	t.Helper()
	out := by.r.want(t, exitOK, "proposals", "--all", "--json", "--key", by.file)
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		t.Fatal(err, out)
	}
	return all
}

func TestAHolderOfTheAdminRightManagesOnlyItsOwnClients(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		first := actor{r, filepath.Join(filepath.Dir(r.file), adminKey), r.Config.Admins[0]}
		second, old, desk := r.newActor(t, "admin"), r.newActor(t, "old"), r.newActor(t, "desk")
		first.wants(t, exitOK, "granted", "grant", "old", old.key, "--rights", "admin,read")
		old.wants(t, exitRefused, "to grant and revoke, and nothing else", "member", "set", setAdmins(old))
		old.wants(t, exitRefused, "to grant and revoke, and nothing else", "submit", "x", "--client", "admin")
		first.wants(t, exitRefused, "its rules_version is 0", "withdraw", strings.Repeat("0", 64))
		first.wants(t, exitOK, "no open proposals", "proposals")

		first.wants(t, exitOK, "begins", "member", "set", setAdmins(first, second), "admin_quorum=2")
		id := first.propose(t, "grant", "desk", desk.key, "--rights", "admin")
		old.wants(t, exitRefused, "nothing else", "approve", id)
		second.wants(t, exitUsage, "in full, as 64 hexadecimal digits", "approve", id[:8])
		second.wants(t, exitOK, "desk: granted", "approve", id)
		for _, name := range []string{"shop", "till"} {
			desk.wants(t, exitOK, name+": granted", "grant", name, r.newActor(t, name).key)
		}
		desk.wants(t, exitApplication, "may have 256 in all, and only 224 are left",
			"grant", "big", r.newActor(t, "big").key, "--ids", "225")
		old.wants(t, exitApplication, `was not granted by "old"`, "revoke", "shop")
		first.wants(t, exitOK, "MANAGED BY", "grants")
		id = first.propose(t, "revoke", "shop")
		second.wants(t, exitOK, `take the name away from "desk"`, "proposals")
		first.wants(t, exitOK, "withdrawn", "withdraw", id)
		second.wants(t, exitApplication, "was withdrawn", "approve", id)
		r.bench(t, "--clients", "2", "--key", second.file)
	})
}

// TestProgramsAdministerAClusterWithPublicNames calls the client using only names that outside programs can import.
func TestProgramsAdministerAClusterWithPublicNames(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		second := r.newActor(t, "admin")
		var clients []*pbftclient.Client
		for _, file := range []string{filepath.Join(filepath.Dir(r.file), adminKey), second.file} {
			o := pbftclient.FromConfig(r.Config)
			key, _, err := pbftclient.ReadKey(file)
			if err != nil {
				t.Fatal(err)
			}
			o.Key, o.ClientID = key, "admin"
			if len(clients) == 1 {
				r.want(t, exitOK, "member", "set", "admins="+r.Config.Admins[0]+","+second.key, "admin_quorum=2")
			}
			c, err := pbftclient.New(o)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			clients = append(clients, c)
		}
		ctx := context.Background()
		change, err := clients[0].PlanChange(ctx, func(next *config.Config) error {
			return next.SetAgreed("max_clients", "20000")
		})
		if err != nil {
			t.Fatal(err)
		}
		result, err := clients[0].Reconfigure(ctx, change)
		w, waiting := result.Waiting()
		if !isRefusal(err) || !waiting || w.Approvals != 1 || w.Needed != 2 {
			t.Fatalf("Reconfigure returned %q, %v; want a proposal with 1 of 2 approvals", result.Value, err)
		}
		open, err := clients[1].Proposals(ctx, false)
		if err != nil || len(open) != 1 || open[0].ID != w.ID || !slices.Equal(open[0].Change.Settings, change.Settings) {
			t.Fatalf("Proposals returned %+v, %v; want only the proposed change", open, err)
		}
		if result, err = clients[1].Approve(ctx, w.ID); err != nil || !strings.HasPrefix(string(result.Value), "epoch 2") {
			t.Errorf("Approve returned %q, %v; want epoch 2 to begin", result.Value, err)
		}
		if id, err := clients[1].AdminID(ctx); err != nil || id != second.ownID(t) {
			t.Errorf("AdminID returned %q, %v; want the second administrator's own id", id, err)
		}
	})
}

// A pretender is a fake replica that claims to run a release that supports neither versions nor changes of members.
type pretender struct {
	pbftv1.UnimplementedAdminServiceServer
}

func (pretender) GetStatus(context.Context, *pbftv1.GetStatusRequest) (*pbftv1.GetStatusResponse, error) {
	return &pbftv1.GetStatusResponse{Index: 3, Version: "another one"}, nil
}

func TestOneReplicaCannotBlockAChange(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		r.want(t, exitOK, "member", "set", "rules_version=1")
		replicas := r.withKeyedFake(t, func(s *grpc.Server) { pbftv1.RegisterAdminServiceServer(s, pretender{}) })

		r.wants(t, exitFailed, "replica 3 supports app_version 0", "member", "set", "app_version=1", replicas)
		r.want(t, exitOK, "member", "set", "max_clients=20000", "--dry-run", replicas)
		r.want(t, exitOK, "member", "set", "max_clients=20000", replicas)
		r.want(t, exitOK, "member", "replace", "3", r.Addr(3), r.newActor(t, "next").key, replicas)
	})
}

func TestADryRunFailsIfTheReplicasAreTooOldToCheckIt(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "ckpt_interval: 8")
		var addrs []string
		for range 4 {
			addrs = append(addrs, serve(t, func(s *grpc.Server) { pbftv1.RegisterAdminServiceServer(s, pretender{}) }))
		}
		r.wants(t, exitFailed, "must be upgraded to release 0.11", "handover", "--dry-run",
			"--replicas="+strings.Join(addrs, ","))
	})
}

// withKeyedFake stops replica 3, starts a fake one with its key, and returns the flag that substitutes the fake.
func (r *running) withKeyedFake(t *testing.T, register func(*grpc.Server)) string {
	t.Helper()
	key, err := keys.ReadKey(r.Keys[3])
	if err != nil {
		t.Fatal(err)
	}
	own, err := keys.Certificate(key, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}

	ln := testport.Listen(t)
	secure := &tls.Config{Certificates: []tls.Certificate{own}, NextProtos: []string{"http/1.1"}}
	s := grpc.NewServer(grpc.Creds(credentials.NewTLS(secure)))
	register(s)
	go func() { _ = s.Serve(ln) }()
	t.Cleanup(s.Stop)

	r.StopReplica(3)
	return "--replicas=" + strings.Join(append(addrsOf(r.Config)[:3], ln.Addr().String()), ",")
}
