//go:build linux

package compat

import (
	"context"
	"errors"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// JuiceFS calls Sync once a minute, which replaces its endpoints with those in the member list.
func TestAClientThatRefreshesItsEndpointsSurvivesEitherProxy(t *testing.T) {
	skipUnlessAsked(t)
	proxies := cluster.Start(t, cluster.Options{}).StartAdvertisedProxies(2)
	ctx, cancel := context.WithTimeout(t.Context(), cluster.Patience)
	defer cancel()
	client := cluster.Client(t, proxies[0].Addr)
	check(t, client.Sync(ctx))
	events := client.Watch(ctx, "stopped", clientv3.WithRev(1))
	for _, p := range proxies {
		p.Kill()
		check(t, client.Sync(ctx))
		if got := client.Endpoints(); len(got) != len(proxies) {
			t.Fatalf("the client has the endpoints %q, want both proxies", got)
		}
		cluster.Await(t, func() error { // The client does not repeat a put that it has sent on a dead connection.
			_, err := client.Put(ctx, "stopped", p.Addr)
			return err
		})
		if r := <-events; len(r.Events) == 0 || string(r.Events[0].Kv.Value) != p.Addr {
			t.Fatalf("while %s was stopped, the watch reported %+v", p.Addr, r)
		}
		p.Start()
	}
}

func TestPatroniDiscoversASecondProxy(t *testing.T) {
	patroni, bin := needPatroni(t)
	proxies := cluster.Start(t, cluster.Options{}).StartAdvertisedProxies(2)
	node := startPatroni(t, patroni, bin, "compat", "first", proxies[0].Addr)
	node.awaitRole("primary")
	renewals := func() int { return strings.Count(node.Log(), "the leader with the lock") }
	for _, p := range proxies {
		p.Kill()
		before := renewals()
		cluster.Await(t, func() error {
			if renewals() < before+3 {
				return errors.New("the node has not renewed its lock")
			}
			return nil
		})
		p.Start()
	}
	if strings.Contains(strings.ToLower(node.Log()), "demot") {
		t.Error("the node has lost its lock")
	}
}
