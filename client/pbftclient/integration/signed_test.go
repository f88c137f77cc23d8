//go:build !quick

package integration_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// member is a client with a key.
type member struct {
	*pbftclient.Client
	key ed25519.PrivateKey
}

func join(t *testing.T, cluster *replicatest.Cluster, id string, key ed25519.PrivateKey) *member {
	t.Helper()
	if key == nil {
		var err error
		if _, key, err = ed25519.GenerateKey(rand.Reader); err != nil {
			t.Fatal(err)
		}
	}
	o := pbftclient.FromConfig(cluster.Config)
	o.Key, o.ClientID = key, id
	c, err := pbftclient.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &member{c, key}
}

// grant gives a key rights.
func (m *member) grant(t *testing.T, name string, to *member, r request.Rights) {
	t.Helper()
	g := request.Grant{Name: name, Rights: r, IDs: 4}
	if to != nil {
		copy(g.Key[:], to.key.Public().(ed25519.PublicKey))
	}
	result, err := m.Grant(t.Context(), g)
	if err != nil {
		t.Fatalf("grant to %q: %s, %v", name, result.Value, err)
	}
}

func TestClientsOrderWhatIsGrantedToThem(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "state_machine: kv")
		admin, alice, eve := join(t, cluster, "admin", cluster.Admin),
			join(t, cluster, "alice", nil), join(t, cluster, "alice", nil)
		refused := func(who string, m *member, want string) {
			t.Helper()
			_, err := m.Submit(t.Context(), []byte("put a b"))
			var r *pbftclient.RefusedError
			if !errors.As(err, &r) || r.Reason != "UNAUTHENTICATED" || !strings.Contains(r.Message, want) {
				t.Fatalf("%s: got %v, want a refusal with %q", who, err, want)
			}
		}
		refused("alice, before", alice, `client "alice" is not known here`)
		admin.grant(t, "alice", alice, request.RightSubmit)
		for i := range 20 {
			if r, err := alice.Submit(t.Context(), []byte("put a b")); err != nil || r.N == 0 {
				t.Fatalf("request %d: got %+v, %v; want it to be executed", i, r, err)
			}
		}
		second, err := alice.Session("alice/2")
		if err != nil {
			t.Fatal(err)
		}
		if r, err := second.SubmitNumber(t.Context(), 7, []byte("get a")); err != nil || string(r.Value) != "b" {
			t.Errorf("under another client id of the same name: got %q, %v; want b", r.Value, err)
		}
		refused("eve as alice", eve, `client "alice" is registered with a key other than`)
		admin.grant(t, "alice", nil, 0)
		refused("alice, afterwards", alice, `is not known here`)
		for i := range 4 {
			if v := cluster.Status(i).GetView(); v != 0 {
				t.Errorf("replica %d is in view %d, want 0: a client's fault must not cause a view change", i, v)
			}
		}
	})
}

func TestAClusterThatRequiresSignaturesSaysSo(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "")
		o := pbftclient.FromConfig(cluster.Config)
		if _, err := pbftclient.New(o); err == nil ||
			!strings.Contains(err.Error(), "clients sign their requests in this cluster: set Options.Key") {
			t.Error(err)
		}
	})
}

func TestARevokedClientReadsNoMoreOnItsOpenStreams(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "state_machine: kv")
		admin, alice := join(t, cluster, "admin", cluster.Admin), join(t, cluster, "alice", nil)
		admin.grant(t, "alice", alice, request.RightSubmit)
		if r, err := alice.Read(t.Context(), []byte("get a")); err != nil || string(r.Value) != "NOT_FOUND" {
			t.Fatalf("before the revocation: got %q, %v; want NOT_FOUND", r.Value, err)
		}
		admin.grant(t, "alice", nil, 0)
		var refused *pbftclient.RefusedError
		if r, err := alice.Read(t.Context(), []byte("get a")); !errors.As(err, &refused) {
			t.Errorf("after the revocation: got %q, %v; want a RefusedError", r.Value, err)
		}
	})
}

func TestSubmitDoesNotReuseTheNumberOfAGrant(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "")
		admin := join(t, cluster, "admin", cluster.Admin)
		admin.mustSubmit(t, "before the grant")
		admin.grant(t, "shop", join(t, cluster, "shop", nil), request.RightSubmit)
		for range 16 { // The grant has taken one of the next 16 numbers.
			admin.mustSubmit(t, "after the grant")
		}
	})
}
