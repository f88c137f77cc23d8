package membership

import "slices"

// A sealed cluster has no record of its addresses until its next change: they are only in the replicas' files. A party
// with an older file therefore keeps the addresses that it has learned before the seal, and asks the voters for those
// that it has missed, or that the seal has changed.

// lastSeen returns the latest entry that the party has for replica i with the given key.
func (c *Cluster) lastSeen(i int, key string) (Replica, bool) {
	for _, replicas := range [][]Replica{c.current, c.file} {
		if i < len(replicas) && replicas[i].Addr != "" && replicas[i].Key == key {
			return replicas[i], true
		}
	}
	return Replica{}, false
}

// lacksAddresses reports whether a claim describes the party's epoch, for which the party has no addresses yet and the
// cluster has recorded none. Any such epoch may follow a seal, even if it has a proof.
func (c *Cluster) lacksAddresses(cl *claim) bool {
	return cl.settings == nil && cl.epoch == c.Epoch() && cl.epoch > c.located && cl.sameMembers(c.anchor)
}

// commonAddresses returns the result of commonAddress for each replica in a claim.
func (c *Cluster) commonAddresses(cl *claim, agreeing map[int]*claim) []Replica {
	common := make([]Replica, len(cl.replicas))
	for i := range common {
		common[i] = c.commonAddress(i, agreeing)
	}
	return common
}

// locate returns the cluster with the voters' addresses in the role of the record, so Routes still prefers a tunnel in
// the party's file. It skips replicas without a key, since nothing would show that another address leads to them.
func (c *Cluster) locate(common []Replica) *Cluster {
	next := c.fork()
	next.located = c.Epoch()
	next.current = slices.Clone(c.current)

	for i, r := range common {
		if r.Key != "" && i < len(next.current) {
			next.current[i] = r
			next.remember(i, r)
		}
	}

	next.first = next.current
	return next
}
