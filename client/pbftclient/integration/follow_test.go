//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// dialer connects to replicas with the member's key.
func (m *member) dialer() membership.Dialer {
	return membership.Dialer{Key: m.key, Name: request.NameOf(m.ID()), Options: wire.DialOptions(1 << 20)}
}

// change orders an edit of the cluster's configuration, and waits until replicas 0 to 3 use it.
func (m *member) change(t *testing.T, cluster *replicatest.Cluster, edit func(*config.Config)) {
	t.Helper()
	first, err := membership.FromFile(cluster.Config)
	if err != nil {
		t.Fatal(err)
	}
	resolver := membership.Resolver{Dialer: m.dialer(), Grace: time.Second, Patient: true}
	latest := func() (*membership.Latest, []*pbftv1.GetConfigurationResponse) {
		found, err := resolver.Resolve(t.Context(), first)
		if err != nil {
			t.Fatal(err)
		}
		latest, err := found.Latest()
		if err != nil {
			t.Fatal(err)
		}
		return latest, found.Responses[:4]
	}
	before, _ := latest()
	edit(before.Config)
	r, err := m.Reconfigure(t.Context(),
		request.Change{From: before.Digest, Settings: config.EncodeValues(before.Config.Shared())})
	if err != nil {
		t.Fatalf("change: %s, %v", r.Value, err)
	}
	behind := func(x *pbftv1.GetConfigurationResponse) bool { return x.GetPresent().GetEpoch() <= before.Epoch }
	testport.Until(t, "all replicas have entered the next epoch", func() bool {
		_, all := latest()
		return !slices.ContainsFunc(all, behind)
	})
}

// keyIn returns the public key in a line from replicatest.MakeKeys.
func keyIn(line string) string { return strings.TrimPrefix(line, ", key: ") }

func (m *member) mustSubmit(t *testing.T, when string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := m.Submit(ctx, []byte(when)); err != nil {
		t.Fatalf("%s: %v", when, err)
	}
}

func TestAClientFindsTheClusterAfterAllKeysHaveChanged(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "ckpt_interval: 8")
		admin := join(t, cluster, "admin", cluster.Admin)
		files, lines := replicatest.MakeKeys(t, 4)
		for i := range 4 {
			if err := os.Rename(files[i], cluster.Keys[i]+".next"); err != nil {
				t.Fatal(err)
			}
			admin.change(t, cluster, func(c *config.Config) { c.Nodes[i].Key = keyIn(lines[i]) })
		}
		admin.mustSubmit(t, "a client that saw the changes")
		join(t, cluster, "admin", cluster.Admin).mustSubmit(t, "a client with the first file")
	})
}

// A replica that has just been added has no vote, and may be faulty in addition to the f voters that the cluster
// tolerates.
func TestOnlyReplicasWithAVoteAreAsked(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "ckpt_interval: 8")
		admin := join(t, cluster, "admin", cluster.Admin)
		_, lines := replicatest.MakeKeys(t, 1)
		port := testport.ReservePair(t, 100)
		added := config.Node{Host: "127.0.0.1", Port: port, PeerPort: port + 100, Key: keyIn(lines[0])}
		admin.change(t, cluster, func(c *config.Config) { c.Nodes = append(c.Nodes, added) })

		o := pbftclient.FromConfig(cluster.Config)
		o.Replicas, o.Keys = append(o.Replicas, added.Addr()), append(o.Keys, added.Key)
		o.Key, o.ClientID = cluster.Admin, "admin"
		c, err := pbftclient.New(o)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		(&member{Client: c}).mustSubmit(t, "with a file that has the new replica")
		if n := c.Members(); n != 4 {
			t.Errorf("the client counts %d voters, want 4", n)
		}
	})
}

func TestRepliesAreBelievedOnlyAfterAQuorumHasConfirmedTheEpoch(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "durability: disk")
		old := join(t, cluster, "admin", cluster.Admin)
		r, err := old.Submit(t.Context(), []byte("x"))
		if err != nil {
			t.Fatal(err)
		}
		outcome := func(m *member) error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			s, err := m.Session("admin")
			if err == nil {
				_, err = s.Outcome(ctx, r.Number)
			}
			return err
		}
		time.Sleep(time.Second) // until all replicas have executed the request
		cluster.StopReplica(0)
		cluster.StopReplica(1)
		if err := outcome(old); err != nil {
			t.Errorf("the query failed on the streams that stayed open: %v", err)
		}
		for i := 2; i < 4; i++ {
			cluster.StopReplica(i)
			cluster.Restart(i)
		}
		fresh := join(t, cluster, "admin", cluster.Admin)
		for _, m := range []*member{old, fresh} {
			if err := outcome(m); !errors.Is(err, pbftclient.ErrOutcomeUnknown) ||
				!strings.Contains(err.Error(), "3 needed to confirm") {
				t.Errorf("on new streams to only two replicas: got %v, want ErrOutcomeUnknown for lack of a quorum", err)
			}
		}
		cluster.Restart(1)
		for _, m := range []*member{old, fresh} {
			if err := outcome(m); err != nil {
				t.Errorf("the query failed although a quorum is running: %v", err)
			}
		}
	})
}

func TestAKeyIsRefusedAtOnceAndWorksRightAfterItsGrant(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "")
		admin, shop := join(t, cluster, "admin", cluster.Admin), join(t, cluster, "shop", nil)
		s, err := shop.Session("shop")
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		_, submitted := s.SubmitNumber(t.Context(), 1, []byte("x"))
		_, asked := s.Outcome(t.Context(), 1)
		for _, err := range []error{submitted, asked} {
			if _, ok := errors.AsType[*pbftclient.RefusedError](err); !ok || !strings.Contains(err.Error(), "pbft grant shop") {
				t.Errorf("before the grant: got %v, want a RefusedError that suggests pbft grant", err)
			}
		}
		if took := time.Since(began); took > 500*time.Millisecond {
			t.Errorf("the refusals took %v, want at most 500ms", took)
		}
		admin.grant(t, "shop", shop, request.RightSubmit)
		if _, err := s.SubmitNumber(t.Context(), 1, []byte("x")); err != nil {
			t.Errorf("the request failed after the grant: %v", err)
		}
	})
}
