package oneport

import (
	"maps"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/pbft-go/pbft/internal/base/evict"
)

// anonymous is the owner of the connections that have no other.
const anonymous = ""

// One in anonymousPart of the port's connections cannot have an owner. A caller with a token is anonymous until its
// first call, so without that room, a few owners that fill the port would lock it out.
const anonymousPart = 16

// open tracks the accepted connections and limits them, so that clients cannot use up
// the process's file descriptors.
type open struct {
	max    int
	report reporter
	clock  atomic.Uint64 // clock is a logical clock that advances with each read.

	mu    sync.Mutex
	conns map[*conn]struct{}
	// owners counts the connections of each owner. Anonymous connections count under "", as do all connections if
	// Options.Owner is nil.
	owners map[string]int
}

// conn is a classified connection. It records its last activity.
type conn struct {
	net.Conn
	raw    net.Conn // raw is the underlying connection, beneath any TLS.
	source netip.Prefix
	owner  string // owner is empty if anonymous. Once the connection is added, open.mu guards it.
	open   *open
	heard  atomic.Uint64 // heard is the value of open.clock at the last read.
}

// add starts tracking c, whose owner may have up to most connections. If that would exceed a limit, add closes an idle
// connection of the owner that must give way. That may be c itself.
func (o *open) add(c *conn, most int) {
	c.heard.Store(o.clock.Add(1))
	o.mu.Lock()
	o.addAndUnlock(c, most)
}

func (o *open) addAndUnlock(c *conn, most int) {
	victim, what, limit := o.victimFor(c, most)
	var loser string
	if victim != nil {
		loser = victim.owner
		o.forget(victim)
	}
	if victim != c {
		o.conns[c] = struct{}{}
		o.owners[c.owner]++
	}
	o.mu.Unlock()

	if victim != nil {
		// The connection's server notices and cleans up. Closing the TLS layer instead would first send an alert, which could
		// block.
		victim.raw.Close()
		o.report.exceeded(victim.raw, what, limit, loser)
	}
}

// victimFor returns the connection that must be closed if c is added, and the limit that demands it. It returns nil if
// there is room.
func (o *open) victimFor(c *conn, most int) (victim *conn, what string, limit int) {
	isOwned := c.owner != anonymous
	isAtQuota := most < o.max && o.owners[c.owner] >= most
	mostOwned := o.max - o.max/anonymousPart

	switch {
	case isOwned && isAtQuota:
		return o.idlest(c.owner), "connections of one client", most
	case isAtQuota:
		return o.idlest(anonymous), "connections of strangers", most
	case isOwned && len(o.conns)-o.owners[anonymous] >= mostOwned:
		return o.idlest(o.busiest()), "connections of all clients", mostOwned
	case len(o.conns) < o.max:
		return nil, "", 0
	case o.owners[anonymous] == 0:
		victim = c // An anonymous connection may not displace one that has an owner.
	default:
		victim = o.idlest(anonymous)
	}
	return victim, "connections to the port", o.max
}

// busiest returns the owner with the most connections, other than the anonymous one.
func (o *open) busiest() (owner string) {
	var most int
	for x, n := range o.owners {
		if x != anonymous && n > most {
			owner = x
			most = n
		}
	}
	return owner
}

// idlest picks the connection that owner must give up: the longest-idle one from the address that has the most of the
// owner's connections.
func (o *open) idlest(owner string) *conn {
	c, _ := evict.Choose(maps.Keys(o.conns), func(c *conn) evict.Claim[netip.Prefix] {
		if c.owner != owner {
			return evict.Claim[netip.Prefix]{}
		}
		return evict.Claim[netip.Prefix]{Party: c.source, Weight: 1, Rank: -int64(c.heard.Load())}
	})
	return c
}

// SetOwner transfers an accepted connection to another owner, who may have up to most connections. See Options.Owner.
func (c *conn) SetOwner(name string, most int) {
	o := c.open
	o.mu.Lock()
	if _, isOpen := o.conns[c]; !isOpen || c.owner == name {
		o.mu.Unlock()
		return
	}

	o.forget(c)
	c.owner = name
	o.addAndUnlock(c, most)
}

// forget stops tracking c. The caller holds o.mu.
func (o *open) forget(c *conn) {
	if _, ok := o.conns[c]; !ok {
		return
	}

	delete(o.conns, c)
	o.owners[c.owner]--
	if o.owners[c.owner] == 0 {
		delete(o.owners, c.owner)
	}
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.heard.Store(c.open.clock.Add(1))
	}
	return n, err
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.open.mu.Lock()
	c.open.forget(c)
	c.open.mu.Unlock()
	return c.Conn.Close()
}
