package membership

import "slices"

// Routes returns the addresses at which this party may reach a replica, each with the
// replica's current key, in the order in which to try them. It returns none for a replica that
// was removed.
//
// The address in the party's file comes first if it is the party's own, such as a tunnel or an
// address in front of a NAT, and not just out of date. The address that the cluster has
// recorded always follows: the key is pinned, so trying both is safe.
func (c *Cluster) Routes(i int) []Replica {
	if i >= len(c.current) || c.current[i].Addr == "" {
		return nil
	}
	recorded := c.current[i]
	if !c.hasOwnAddress(i) {
		return []Replica{recorded}
	}
	own := c.file[i]
	own.Key = recorded.Key
	return []Replica{own, recorded}
}

// Attempts returns the addresses at which to dial a replica: its routes and, as a last resort, the
// address in the party's file if no signed settings name it. That may be a tunnel which now leads to
// the replica's successor, or one that the unsigned part of a proof made look out of date.
func (c *Cluster) Attempts(i int) []Replica {
	routes := c.Routes(i)
	if len(routes) == 0 || i >= len(c.file) {
		return routes
	}
	own := c.file[i]
	own.Key = routes[0].Key
	if own.Addr == "" || c.signed[indexedAddr{i, own.Addr, own.PeerAddr}] || slices.Contains(routes, own) {
		return routes
	}
	return append(routes, own)
}

// hasOwnAddress reports whether the file's address for a replica is one that the cluster never
// recorded, and was written for the host that the replica is on now.
func (c *Cluster) hasOwnAddress(i int) bool {
	if i >= len(c.file) || i >= len(c.recorded) || c.file[i].Addr == "" {
		return false
	}
	own, now := c.file[i], c.current[i]
	outdated := func(r Replica) bool { return r.Addr == own.Addr && (own.PeerAddr == "" || r.PeerAddr == own.PeerAddr) }
	sameHost := func(r Replica) bool { return r.Key == own.Key && r.Addr == now.Addr }
	return !slices.ContainsFunc(c.recorded[i], outdated) && slices.ContainsFunc(c.recorded[i], sameHost)
}

// Contacts returns the addresses at which somebody who knows a later epoch may answer for an
// index: its routes, and its entry in the file, which may be newer than anything else that the
// party has.
func (c *Cluster) Contacts(i int) []Replica {
	contacts := c.Routes(i)
	if i >= len(c.file) || c.file[i].Addr == "" {
		return contacts
	}
	own := c.file[i]
	if _, retired := c.FormerIndex(own.Key); retired {
		return contacts
	}
	if !slices.ContainsFunc(contacts, func(r Replica) bool { return r.Addr == own.Addr && r.PeerAddr == own.PeerAddr }) {
		contacts = append(contacts, own)
	}
	return contacts
}

// Indexes returns the number of indexes for which Contacts may return something.
func (c *Cluster) Indexes() int { return max(len(c.current), len(c.file)) }
