//go:build !quick

package ui

import (
	"crypto/ed25519"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestLimitsAreAnnouncedBeforeTheyAreReached(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "state_machine: kv\nmax_state_bytes: 1 MiB\nmax_clients: 2000\n")
		l := newLab(t, c, nil)
		key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
		grant := func(ids uint32) {
			g := pbftclient.Grant{Name: "alice", Key: request.Key(key[32:]), Rights: pbftclient.RightSubmit, IDs: ids}
			if _, err := l.server.client.Grant(t.Context(), g); err != nil {
				t.Fatal(err)
			}
		}
		put := func(name string, bytes int) {
			o := pbftclient.FromConfig(c.Config)
			o.Key, o.ClientID = key, "alice/"+name
			alice, err := pbftclient.New(o)
			if err == nil {
				defer alice.Close()
				_, err = alice.Submit(t.Context(), []byte("put "+name+" "+strings.Repeat("x", bytes)))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		grant(5)
		put("a", 400<<10)
		put("b", 400<<10)
		l.wantProblems(true)
		put("c", 30<<10)
		l.wantProblems(true, "state_limit", "id_limit")
		put("a", 1)
		grant(600) // Another 1024 are reserved for the administrators.
		l.wantProblems(true, "client_limit")
	})
}
