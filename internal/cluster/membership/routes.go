package membership

import "slices"

// Routes returns the addresses at which this party may reach a replica, in the order in which to try them. Each
// carries the replica's current key. A replica that was removed has no routes.
//
// The address in the party's file comes first if it is specific to this party, such as a tunnel or an address
// in front of a NAT, rather than just out of date. The address that the cluster has recorded always follows.
// The key is pinned, so it is safe to try both.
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

// Attempts returns the addresses at which to dial a replica. These are its routes, followed as a last resort by the
// address in the party's file, unless that address has ever appeared in signed settings. The file's address is worth
// trying because it may be a tunnel that now leads to the replica's successor, or because the unsigned part of a proof
// may have made it look out of date.
func (c *Cluster) Attempts(i int) []Replica {
	routes := c.Routes(i)
	if len(routes) == 0 || i >= len(c.file) {
		return routes
	}
	own := c.file[i]
	own.Key = routes[0].Key
	if own.Addr == "" || c.signed[indexedAddr{
		index:    i,
		addr:     own.Addr,
		peerAddr: own.PeerAddr,
	}] || slices.Contains(routes, own) {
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
	own := c.file[i]
	now := c.current[i]
	outdated := func(r Replica) bool { return r.Addr == own.Addr && (own.PeerAddr == "" || r.PeerAddr == own.PeerAddr) }
	sameHost := func(r Replica) bool { return r.Key == own.Key && r.Addr == now.Addr }
	return !slices.ContainsFunc(c.recorded[i], outdated) && slices.ContainsFunc(c.recorded[i], sameHost)
}

// Contacts returns the addresses at which to ask replica i for proofs of later epochs. These are its routes and
// its entry in the party's file, which may be newer than anything else that the party knows.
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

// Indexes returns an upper bound on replica indexes: Contacts(i) is empty for all i >= Indexes().
func (c *Cluster) Indexes() int { return max(len(c.current), len(c.file)) }
