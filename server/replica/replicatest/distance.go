package replicatest

import (
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// Spread adds a one-way delay to the links between replicas, and between replicas and clients. The cluster must be
// running inside testport.Simulate.
//
// Deprecated: Only this module's own tests can run a cluster in that way.
func (c *Cluster) Spread(delay time.Duration) {
	for _, n := range c.Config.Nodes {
		testport.Shape(c.t, n.Addr(), testport.Link{Delay: delay})
		testport.Shape(c.t, n.PeerAddr(), testport.Link{Delay: delay})
	}
}

// ClientTraffic returns the traffic that the public port of each replica in Config has carried, by index. The cluster
// must be running inside testport.Simulate.
//
// Deprecated: Only this module's own tests can run a cluster in that way.
func (c *Cluster) ClientTraffic() (all []testport.Traffic) {
	for _, n := range c.Config.Nodes {
		all = append(all, testport.TrafficOf(c.t, n.Addr()))
	}
	return all
}
