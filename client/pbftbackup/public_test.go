//go:build !quick

package pbftbackup_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// must returns value, or panics if err is not nil. The panic fails the test and shows the calling line.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func connect(t *testing.T, cfg *config.Config, key ed25519.PrivateKey, id string) *pbftclient.Client {
	t.Helper()
	o := pbftclient.FromConfig(cfg)
	o.Key, o.ClientID = key, id
	c := must(pbftclient.New(o))
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// TestAnotherModuleCanAdministerACluster uses only the public API, apart from the fake clock that it runs on. Its
// clients keep using the cluster's initial configuration.
func TestAnotherModuleCanAdministerACluster(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "state_machine: kv\nckpt_interval: 8")
		ctx, cfg, dir := t.Context(), cluster.Config, t.TempDir()
		first := connect(t, cfg, cluster.Admin, "admin")
		newKey := func(name string) (string, ed25519.PrivateKey) {
			public := must(pbftclient.NewKey(filepath.Join(dir, name+".pem"), name))
			key, _, err := pbftclient.ReadKey(filepath.Join(dir, name+".pem"))
			return public, must(key, err)
		}
		secondPublic, secondKey := newKey("admin")
		edit := pbftclient.SetValues(
			config.Value{Name: "admins", Value: cfg.Admins[0] + "," + secondPublic},
			config.Value{Name: "admin_quorum", Value: "2"})
		if err := first.AwaitEpoch(ctx, must(first.Apply(ctx, must(first.PlanEdit(ctx, edit, false)))).Epoch); err != nil {
			t.Fatal(err)
		}
		second := connect(t, cfg, secondKey, "admin")
		if m := must(second.Membership(ctx)); m.Config.AdminQuorum != 2 || len(m.Replicas) != 4 || m.Unconfirmed != nil {
			t.Fatalf("the membership is %+v, want 4 confirmed replicas and an admin_quorum of 2", m)
		}

		public, key := newKey("archive")
		grant := must(pbftclient.NewGrant("archive", public, pbftclient.RightRead))
		waiting := must(first.Apply(ctx, must(first.PlanGrant(ctx, grant)))).Waiting
		if open := must(second.ReviewProposals(ctx, false)); len(open) != 1 || open[0].ID != waiting.ID {
			t.Fatalf("the open proposals are %+v, want %v", open, waiting)
		}
		must(second.Apply(ctx, must(second.PlanApproval(ctx, waiting.ID, false))))
		want := []pbftclient.GrantInfo{{Name: "archive", Key: public, Rights: pbftclient.RightRead, IDs: 16}}
		if got := must(first.Grants(ctx)); !slices.Equal(got, want) {
			t.Errorf("the grants are %+v, want only the grant for archive", got)
		}
		_, err := first.Apply(ctx, pbftclient.PlanWithdrawal(waiting.ID))
		if !errors.As(err, new(*pbftclient.RejectedError)) {
			t.Errorf("withdrawing a proposal that has taken effect: got %v, want a RejectedError", err)
		}
		if _, err := first.PlanEdit(ctx, pbftclient.RemoveReplica(9), false); !errors.Is(err, pbftclient.ErrInvalid) {
			t.Errorf("removing a replica that does not exist: got %v, want ErrInvalid", err)
		}
		must(first.SubmitAsAdmin(ctx, []byte("put colour green")))

		archive := connect(t, cfg, key, "archive")
		if _, err := archive.HandOver(ctx); !errors.Is(err, pbftclient.ErrRefused) {
			t.Errorf("a handover without an administrator's key: got %v, want ErrRefused", err)
		}
		lead := must(first.HandOver(ctx))
		if s := must(archive.WaitHealthy(ctx)); s.Agreed.Primary != lead.Primary || s.Epoch != 1 {
			t.Errorf("after a handover to %+v, the status is %+v, want the same primary in epoch 1", lead, s.Agreed)
		}
		checkReplicaConn(t, archive)
		down := (lead.Primary + 2) % 4
		cluster.StopReplica(down)
		if p := must(archive.Status(ctx)).Problems; len(p) != 1 || p[0].Replica != down || p[0].Kind != "unreachable" {
			t.Errorf("replica %d is down: got the problems %+v, want only that it is unreachable", down, p)
		}
		checkBackups(t, archive, cfg, filepath.Join(dir, "state.pbft"))
	})
}

func checkReplicaConn(t *testing.T, c *pbftclient.Client) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if s := must(pbftv1.NewAdminServiceClient(c.ReplicaConn(2)).GetStatus(ctx, nil)); s.GetIndex() != 2 {
		t.Errorf("replica %d answers on the connection to replica 2", s.GetIndex())
	}
	must(must(pbftv1.NewClientServiceClient(c.ReplicaConn(2)).Session(ctx)).Recv())
	for _, absent := range []int{-1, 4} {
		if _, err := pbftv1.NewAdminServiceClient(c.ReplicaConn(absent)).GetStatus(ctx, nil); err == nil {
			t.Errorf("replica %d answers, although it does not exist", absent)
		}
	}
}

func checkBackups(t *testing.T, c *pbftclient.Client, cfg *config.Config, file string) {
	var o pbftbackup.Options
	saved := must(pbftbackup.Save(t.Context(), c, cfg, file, o))
	data := must(os.ReadFile(file))
	if got := must(pbftbackup.Verify(bytes.NewReader(data), cfg, o)); got.Keys != 1 || got.N != saved.N ||
		len(got.Admins) != 2 || saved.Size != int64(len(data)) {
		t.Errorf("saved %+v and verified %+v, want the same batch, 1 key, 2 administrators and the file's size", saved, got)
	}
	if _, err := pbftbackup.Verify(bytes.NewReader(data[:len(data)-1]), cfg, o); err == nil {
		t.Error("a truncated backup passed verification")
	}
	if _, err := pbftbackup.Save(t.Context(), c, cfg, file, o); !errors.Is(err, fs.ErrExist) {
		t.Errorf("saving over an existing file: got %v, want fs.ErrExist", err)
	}
	_ = c.Close()
	if _, err := pbftbackup.Write(t.Context(), c, cfg, io.Discard, o); !errors.Is(err, pbftclient.ErrClosed) {
		t.Errorf("a backup with a closed client: got %v, want ErrClosed", err)
	}
}

func TestTheAPIHasNoTypeThatAnotherModuleCannotName(t *testing.T) {
	seen := map[reflect.Type]bool{}
	for _, aliased := range []any{
		pbftclient.Grant{}, pbftclient.Change{}, pbftclient.RightRead, pbftclient.ProposalID{}, pbftclient.ProposalOpen,
		config.Config{}, config.Node{}, config.Endpoint{}, config.Value{},
	} {
		seen[reflect.TypeOf(aliased)] = true
	}
	var visit func(x reflect.Type, path string)
	visit = func(x reflect.Type, path string) {
		if seen[x] {
			return
		}
		seen[x] = true
		if strings.Contains(x.PkgPath(), "/pbft/") && strings.Contains(x.PkgPath(), "/internal/") {
			t.Errorf("%s has the internal type %v", path, x)
		}
		switch x.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Map:
			visit(x.Elem(), path)
		case reflect.Func:
			for _, param := range slices.Concat(slices.Collect(x.Ins()), slices.Collect(x.Outs())) {
				visit(param, path)
			}
		case reflect.Struct:
			for f := range x.Fields() {
				if f.IsExported() {
					visit(f.Type, path+"."+f.Name)
				}
			}
		}
		if x.Kind() == reflect.Pointer && strings.Contains(x.Elem().PkgPath(), "/client/") {
			for m := range x.Methods() {
				visit(m.Type, x.Elem().Name()+"."+m.Name)
			}
		}
	}
	visit(reflect.TypeOf(pbftclient.New), "New")
	visit(reflect.TypeOf(pbftbackup.Save), "Save")
}
