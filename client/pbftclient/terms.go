package pbftclient

import (
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/wire"
)

// terms are a cluster's limits as one replica reports them. Nothing is sent before f+1
// replicas report the same.
type terms struct {
	cluster           crypto.ClusterID
	window            uint64 // outstanding numbers of a client span at most this
	group, groupBytes int    // of requests
	operation         int    // bytes
}

// maxWindow bounds the memory of a window.
const maxWindow = 1 << 20

// termsOf validates a replica's first message. It refuses another replica or cluster
// than the expected one.
func (k *conn) termsOf(info *wire.ServerInfo) (terms, error) {
	t := terms{info.Cluster, info.ClientWindow, info.MaxGroup, info.MaxGroupBytes, info.MaxOperationBytes}
	switch n := len(k.c.members); {
	case info.Replicas != n && info.Epoch <= k.c.epoch:
		return t, fmt.Errorf("it says that its cluster has %d replicas, not %d", info.Replicas, n)
	case info.Replicas != n:
		return terms{}, nil // the client follows, and then looks at it again
	case info.Index != k.index:
		return t, fmt.Errorf("it says that it is replica %d: the addresses are mixed up", info.Index)
	case k.c.o.ClusterID != nil && *k.c.o.ClusterID != info.Cluster:
		return t, fmt.Errorf("it belongs to cluster %s, not %s: its configuration differs", info.Cluster, *k.c.o.ClusterID)
	case t.window < 1 || t.window > maxWindow || t.group < 1 || t.group > request.MaxGroup || t.groupBytes < 1 || t.operation < 1:
		return t, fmt.Errorf("its limits make no sense: window %d, group of %d requests and %d bytes, operation of %d bytes", t.window, t.group, t.groupBytes, t.operation)
	}
	return t, nil
}

// introduce handles a replica's first message. Its error ends the stream.
func (c *Client) introduce(k *conn, info *wire.ServerInfo) error {
	if old := k.info; k == c.streams.through && (info.View != old.View || info.Epoch != old.Epoch || !info.Normal) {
		c.useAllStreams("the primary changes")
	}
	k.info = info
	c.noticeEpoch()
	c.noticeOutdated()
	t, err := k.termsOf(info)
	if err == nil && c.settled && t != (terms{}) && t.cluster != c.cluster {
		err = fmt.Errorf("it belongs to cluster %s, others to %s", t.cluster, c.cluster)
	}
	if err != nil {
		k.terms = terms{}
		return err
	}
	k.terms, k.normal = t, info.Normal
	if t == (terms{}) {
		return nil
	}
	c.learn(k, info.View)
	c.wakeTarget()
	equal := c.voters.Where(func(i int) bool { return c.conns[i].terms == t })
	if c.voters.Vouch(equal) && (!c.settled || c.terms != t) {
		c.settle(t)
	}
	return nil
}

// settle adopts terms that f+1 replicas share.
func (c *Client) settle(t terms) {
	c.settled, c.terms, c.cluster = true, t, t.cluster
	c.each((*Session).moved)
	c.announce()
	for _, k := range c.conns {
		if k.up && k.terms != (terms{}) && k.terms.cluster != t.cluster {
			k.cancel() // it reconnects and gets the reason
		}
		k.wakeUp()
	}
}

// learn records a replica's view. The client moves to the highest view that f+1
// replicas have reached.
func (c *Client) learn(k *conn, view uint64) {
	if view <= k.view {
		return
	}
	k.view = view
	reached, _ := c.voters.Reached(func(i int) (uint64, bool) { return c.conns[i].view, true })
	if reached > c.view {
		c.view = reached
		c.wakeTarget()
	}
}

// target returns the replica that gets new requests: the primary, as far as the client
// knows, or else the next connected one, preferably one that takes part in ordering.
// During a detour it is a backup.
func (c *Client) target() (k *conn, isPrimary bool) {
	if backup := c.detourTarget(); backup != nil {
		return backup, false
	}
	n := uint64(len(c.members))
	for i := range n {
		switch next := c.conns[c.members[(c.view+i)%n]]; {
		case next.up && next.normal:
			return next, i == 0
		case next.up && k == nil:
			k, isPrimary = next, i == 0
		}
	}
	return k, isPrimary
}

func (c *Client) wakeTarget() {
	if len(c.waiting) == 0 {
		return
	}
	if k, _ := c.target(); k != nil {
		k.wakeUp()
	}
}

// state describes the connections for error messages.
func (c *Client) state() string { return c.stateFor(c.voters.Witnesses()) }

// stateFor is state when so many replicas are needed.
func (c *Client) stateFor(needed int) string {
	up := 0
	var errs []string
	for _, k := range c.conns {
		switch {
		case k.connected():
			up++
		case k.err != nil:
			errs = append(errs, fmt.Sprintf("replica %d at %s: %v", k.index, k.addr, k.err))
		}
	}
	s := fmt.Sprintf("%d of %d replicas connected, %d needed", up, c.n, needed)
	if c.holdsStreams() {
		s = fmt.Sprintf("%d of %d replicas connected, %d needed to confirm the cluster's members", up, c.n, c.quorum())
	}
	if c.outdated {
		s += "; the cluster has other members now, so this client needs a current configuration"
	}
	if len(errs) > 0 {
		s += "; " + strings.Join(errs, "; ")
	}
	return s
}
