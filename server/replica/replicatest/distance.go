package replicatest

import (
	"time"

	"github.com/pbft-go/pbft/internal/testport"
)

// Spread puts a one-way delay between all replicas, and between them and their clients. The cluster
// must run in testport.Simulate.
func (c *Cluster) Spread(delay time.Duration) {
	for _, n := range c.Config.Nodes {
		testport.Shape(c.t, n.Addr(), testport.Link{Delay: delay})
		testport.Shape(c.t, n.PeerAddr(), testport.Link{Delay: delay})
	}
}

// ClientTraffic returns what the public ports of the replicas in Config have carried, by index. The
// cluster must run in testport.Simulate.
func (c *Cluster) ClientTraffic() (all []testport.Traffic) {
	for _, n := range c.Config.Nodes {
		all = append(all, testport.TrafficOf(c.t, n.Addr()))
	}
	return all
}
