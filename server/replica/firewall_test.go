package replica_test

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestServiceResumesAfterAFirewallHasForgottenItsConnections(t *testing.T) {
	t.Parallel()
	ports := map[string]func(config.Node) string{"replicas": config.Node.PeerAddr, "clients": config.Node.Addr}
	for name, addrOf := range ports {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := replicatest.StartSigned(t, 4, "state_machine: kv\n")
				client := c.Client("alice")
				for _, op := range []string{"put a 1", "put a 2", "get a"} {
					call := client.Submit
					if op == "get a" {
						call = client.Read
					}

					began := time.Now()
					if _, err := call(t.Context(), []byte(op)); err != nil || time.Since(began) > 6*time.Second {
						t.Errorf("%q took %s, and its error is %v", op, time.Since(began), err)
					}

					time.Sleep(5 * time.Second)
					for _, node := range c.Config.Nodes {
						testport.Forget(t, addrOf(node))
					}
				}
			})
		})
	}
}
