package pbftclient

import (
	"errors"
	"slices"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/replies"
)

// A cluster's members, and their addresses and keys, can change while it runs. cluster_confirm.go detects that,
// and this file updates the client's connections to match.

// A roster is what a client knows about the cluster's members. The client's mutex guards it.
type roster struct {
	known    *membership.Cluster // known is the source of epoch, members, voters and n.
	epoch    uint64              // epoch is the latest epoch that the client knows.
	members  []int               // members holds the indexes of the replicas that vote.
	voters   quorum.Voters       // voters holds the same replicas as members, for counting answers.
	n        int                 // n is the number of members.
	outdated bool                // outdated is set if the members have changed and the client cannot follow.
}

// know records what the client knows about the cluster.
func (r *roster) know(known *membership.Cluster) {
	r.known = known
	r.epoch = known.Epoch()
	r.members = known.Anchor().Voters
	r.n = len(r.members)
	r.voters = known.Voters()
}

// quorum returns the size of a quorum, which is the number of matching answers that a read needs.
func (r *roster) quorum() int { return r.voters.Quorum() }

var errReplaced = errors.New("another replica has taken this one's place")

// replaced reports whether another conn has taken this one's place.
func (k *conn) replaced() bool { return k.c.conns[k.index] != k }

// Members returns the number of replicas that vote, as far as the client knows.
func (c *Client) Members() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.n
}

// cluster returns the cluster that the client trusts at first.
func (o *Options) cluster() (*membership.Cluster, error) {
	replicas := make([]membership.Replica, len(o.Replicas))
	for i, addr := range o.Replicas {
		if addr != "" {
			replicas[i] = membership.Replica{Addr: addr, Key: o.keyOf(i)}
		}
	}

	if o.ClusterID != nil {
		return membership.FromReplicas(*o.ClusterID, replicas)
	}
	first, err := membership.FromReplicas(crypto.ClusterID{}, replicas)
	if err != nil {
		return nil, err
	}
	return first.WithoutID(), nil
}

// endpoint returns how to reach replica i. The endpoint has no address unless the replica votes: at most f
// voters are faulty, but there is no such bound for the other replicas.
func (c *Client) endpoint(i int) membership.Endpoint {
	if !slices.Contains(c.members, i) {
		return membership.Endpoint{Index: i}
	}
	return c.known.Endpoint(i)
}

// adopt switches the client to a later state of the cluster, and updates its connections to match.
func (c *Client) adopt(known *membership.Cluster) {
	if known.Epoch() != c.epoch {
		c.log.Info("the cluster has a new configuration", "epoch", known.Epoch(), "replicas", len(known.Anchor().Voters))
		c.useAllStreams("a new epoch has begun")
		c.dropBatch()

		// Changes often come in series, and each one would force a client with one stream to reconnect.
		if c.streams.hold > firstHold {
			c.streams.hold = max(c.streams.hold, longHold)
			c.streams.since = c.now()
		}
	}
	c.know(known)

	// Greetings can only show that nothing has changed, so the streams that are opening now wait for the round.
	c.confirm.reopening = reopening{}
	c.confirm.asked = time.Time{}

	// A replica is identified by its key. One that has only moved keeps its conn, and its votes still count.
	for i := len(c.conns); i < len(known.Replicas()); i++ {
		c.conns = append(c.conns, &conn{c: c, index: i, end: func() {}})
	}
	for i, k := range c.conns {
		switch e := c.endpoint(i); {
		case k.absent() && e.Addrs == nil:
		case !k.absent() && e.Addrs != nil && k.key == e.Key:
			k.addr = e.Addrs[0]
			k.grpc.SetAddrs(e.Addrs)
		default:
			c.replace(e)
		}
	}

	// The descriptions that the replicas have sent were judged against the earlier members. If one no longer fits, that
	// replica's next stream fails with an error that explains why.
	for _, k := range c.conns {
		if k.up && k.info != nil {
			if err := c.onServerInfo(k, k.info); err != nil {
				k.cancel()
			}
		}
	}

	c.wakeTarget()
	c.announce()
}

// replace installs a new conn for a replica that has a new key, or has gained or lost its vote. Everything that
// the previous conn received is discarded.
func (c *Client) replace(endpoint membership.Endpoint) {
	index := endpoint.Index
	old := c.conns[endpoint.Index]
	k, err := newConn(c, endpoint)

	// Even after an error, the old key must no longer be trusted, so a placeholder replaces its conn.
	if err != nil {
		c.log.Warn("no stream to replica", "replica", index, "err", err)
		k = &conn{c: c, index: index, end: func() {}, err: err}
	}
	c.conns[index] = k
	if old == c.streams.through {
		c.useAllStreams("the primary has moved")
		old.up = false
	}

	// Votes are stored by index. If they stayed, a vote of the retired key would count as its successor's.
	c.each(func(s *Session) {
		for len(s.opening) <= index {
			s.opening = append(s.opening, opening{})
		}
		s.opening[index] = opening{}

		s.blocks.DropIf(func(from replies.Sender) bool { return from.Replica == index })
		s.out.each(func(r *slot) {
			if r.votes != nil {
				r.votes.Drop(index)
			}
			if r.sent && r.to == index {
				r.markLost()
			}
		})
		for _, q := range s.queries {
			q.votes.Drop(index)
		}

		if s.source == index {
			s.moveSource()
		}
	})

	c.updateRoundTrip()
	old.end()
	k.start()
}
