package health

import (
	"net"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// From its first change on, a cluster records the addresses of its replicas, and gives them to every newcomer. A file
// can override them, which is how a whole network is renumbered. This file finds out whether the record is then stale.
// The client's own file proves nothing, because it may name tunnels, so the evidence is what the replicas dial.

// mixedAddresses explains why a replica on another host never joins a cluster that began on one machine. It is only a
// warning, because tunnels can make such addresses work.
func mixedAddresses(c *Cluster) Problem {
	if c.shared == nil || !founding.MixesAddresses(c.shared) {
		return none
	}
	return warning("mixed_addresses", founding.MixedAddresses)
}

func staleAddresses(c *Cluster) Problem {
	stale := c.StaleAddresses()
	if stale == 0 {
		return none
	}
	return warning("stale_addresses", "%s", DescribeStale(stale))
}

// DescribeStale says that the recorded addresses of some replicas are stale, and what to do about it.
func DescribeStale(stale quorum.Set) string {
	return "the addresses that the cluster has recorded for " + quorum.Names(stale) + " are no longer in use; an " +
		"administrator whose file has the new ones can record them with \"pbft member move\""
}

// StaleAddresses returns the members that the replicas dial at another address than the recorded one.
func (c *Cluster) StaleAddresses() (stale quorum.Set) {
	known := c.view.Known
	if !known.Changed() {
		return 0
	}

	for i, recorded := range known.Replicas() {
		dialled := c.Dialled(i)
		if dialled == "" || dialled == recorded.PeerAddr {
			continue
		}

		// Replicas at one site may use private addresses for each other, while the recorded host still answers.
		answersAsRecorded := c.Claim(i) != nil && len(known.Routes(i)) == 1
		if !answersAsRecorded || hostOf(dialled) == hostOf(recorded.PeerAddr) {
			stale = stale.With(i)
		}
	}
	return stale
}

// Dialled returns the address at which f+1 voters dial the peer port of replica i, or "" if there is none. An operator
// sees only their own replica, and may rely on its word.
func (c *Cluster) Dialled(i int) string {
	dialledBy := func(k int) string {
		if c.Claim(k).GetEpoch() != c.view.Known.Epoch() { // The replica may have moved in between.
			return ""
		}
		return c.about(c.Claim(k), i).GetAddress()
	}

	var said quorum.Tally[string]
	for k := range c.Voters.All() {
		if addr := dialledBy(k); addr != "" {
			said.Add(k, addr)
		}
	}
	if addr, ok := said.Agreed(c.Voters); ok {
		return addr
	}
	return dialledBy(c.operated())
}

// operated returns the index of the replica whose key the client uses, or -1.
func (c *Cluster) operated() int {
	if c.view.Dialer.Key == nil {
		return -1
	}

	key := crypto.FormatPublicKey(keys.Public(c.view.Dialer.Key))
	return slices.IndexFunc(c.view.Known.Replicas(), func(r membership.Replica) bool { return r.Key == key })
}

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr) // A malformed address has the empty host, which equals no other.
	return host
}
