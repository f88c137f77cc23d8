//go:build linux

package compat

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// patroniTTL is the length of the leader's lease in patroniConfig.
const patroniTTL = 24 * time.Second

// keepsLeader starts a primary and a replica, and checks that they still have those roles a lease's length after the
// trouble has begun.
func keepsLeader(t *testing.T, endpoint string, trouble func(), env ...string) {
	patroni, bin := needPatroni(t)
	first := startPatroni(t, patroni, bin, "compat", "first", endpoint, env...)
	first.awaitRole("primary")
	second := startPatroni(t, patroni, bin, "compat", "second", endpoint, env...)
	second.awaitRole("replica")

	began := time.Now()
	trouble()
	time.Sleep(patroniTTL - time.Since(began))

	renewals := func() int { return strings.Count(first.Log(), "the leader with the lock") }
	before := renewals()
	cluster.Await(t, func() error {
		if strings.Contains(strings.ToLower(first.Log()), "demot") {
			t.Fatal("the primary has lost its lock")
		}
		if renewals() < before+2 {
			return errors.New("the primary has not renewed its lock")
		}
		return nil
	})
	second.awaitRole("replica")
	first.awaitResult("select timeline_id from pg_control_checkpoint()", "1")
}

func TestPatroniKeepsItsLeaderWhileAProxyIsCutOff(t *testing.T) {
	needPatroni(t)
	start := func(t *testing.T) (c *cluster.Cluster, route testport.Route, routed []string) {
		c = cluster.Start(t, cluster.Options{})
		route = testport.NewRoute(t, c.Endpoints()...)
		return c, route, []string{"-c", "pbft.yaml", "--replicas", strings.Join(route.Addrs(), ",")}
	}

	// Like nginx with the shipped configuration, this balancer takes turns, and skips a port that refuses connections.
	t.Run("balancer", func(t *testing.T) {
		c, route, routed := start(t)
		var ready []string
		for _, addr := range c.NextProxies(2) {
			host, _, _ := net.SplitHostPort(addr)
			ready = append(ready, net.JoinHostPort(host, "12382"))
		}

		turn := 0
		balancer := testport.Forward(t, func() string {
			turn++
			conn, err := net.Dial("tcp", ready[turn%2])
			if err != nil {
				return ready[(turn+1)%2]
			}
			_ = conn.Close() // The connection only shows that the port is open.
			return ready[turn%2]
		})

		advertise := "--advertise-client-urls=http://" + balancer.Addr
		c.StartProxy(append(routed, advertise, "--listen-ready-urls=http://"+ready[0])...)
		c.StartProxy(advertise, "--listen-ready-urls=http://"+ready[1])
		keepsLeader(t, balancer.Addr, func() { route.Each((*testport.Forwarder).Drop) })
	})

	t.Run("two endpoints", func(t *testing.T) {
		c, route, routed := start(t)
		advertise := "--advertise-client-urls=http://" + strings.Join(c.NextProxies(2), ",http://")
		first := c.StartProxy(append(routed, advertise)...)
		second := c.StartProxy(advertise)

		// Patroni picks one of the endpoints, so it must find only the first at its start.
		second.Kill()
		keepsLeader(t, first.Addr, func() {
			second.Start()
			route.Each((*testport.Forwarder).Drop)
		})
	})
}

func TestPatroniKeepsItsLeaderWhileTheUsersFileIsRewritten(t *testing.T) {
	needPatroni(t)

	// These are hashes of the password "green" with different salts, and one in htpasswd's default format.
	const (
		oneHash     = "root:$2b$05$nhRV580NYuHb8IvS7vIhCOT07pzFgrJ8d6fj8hK/2.XPL.6nGNRVy\n"
		anotherHash = "root:$2b$05$0krnDr8TFkNM9asuzh8o3OqNWQKSFShBAYCOPu8Hntr12Yaugk6Hm\n"
		unusable    = "other:$apr1$5Fv8bYcD$0123456789abcdefghijk.\n"
	)
	file := filepath.Join(t.TempDir(), "users")
	check(t, os.WriteFile(file, []byte(oneHash), 0o600))
	p := cluster.Start(t, cluster.Options{}).StartProxy("--users-file", file)

	rewrite := func() {
		for _, text := range []string{anotherHash, oneHash, unusable + anotherHash, oneHash, anotherHash} {
			check(t, os.WriteFile(file, []byte(text), 0o600))
			time.Sleep(4 * time.Second)
		}
	}
	keepsLeader(t, p.Addr, rewrite,
		"PATRONI_ETCD3_HOST="+p.Addr, "PATRONI_ETCD3_USERNAME=root", "PATRONI_ETCD3_PASSWORD=green")
}
