package pbftclient

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// clusterLimits holds the cluster's id and limits as one replica reports them. The client sends nothing until f+1
// replicas report the same limits.
type clusterLimits struct {
	cluster           crypto.ClusterID
	window            uint64 // the maximum span of a client id's outstanding numbers
	group, groupBytes int    // the maximum size of a group, in requests and in bytes
	operation         int    // the maximum size of an operation, in bytes
}

// maxWindow is the largest window that the client accepts from a replica. It bounds the memory of a session.
const maxWindow = 1 << 20

// limitsOf validates a replica's description of itself, and returns its limits. It fails if this is not the
// replica or the cluster that the client expects. It returns zero limits if the replica is in a later epoch with
// a different number of members.
func (k *conn) limitsOf(info *wire.ServerInfo) (clusterLimits, error) {
	limits := clusterLimits{
		cluster:    info.Cluster,
		window:     info.ClientWindow,
		group:      info.MaxGroup,
		groupBytes: info.MaxGroupBytes,
		operation:  info.MaxOperationBytes,
	}

	switch n := len(k.c.members); {
	case info.Replicas != n && info.Epoch == k.c.epoch: // The cluster may have had another size in an earlier epoch.
		return limits, fmt.Errorf("it says that its cluster has %d replicas, not %d", info.Replicas, n)
	case info.Replicas != n && info.Epoch > k.c.epoch:
		return clusterLimits{}, nil // adopt checks again once the client has caught up with the epoch
	case info.Index != k.index:
		return limits, fmt.Errorf("it says that it is replica %d: the addresses are mixed up", info.Index)
	case k.c.o.ClusterID != nil && *k.c.o.ClusterID != info.Cluster:
		return limits, fmt.Errorf("it belongs to cluster %s, not %s: its configuration differs",
			info.Cluster, *k.c.o.ClusterID)
	case limits.window < 1 || limits.window > maxWindow,
		limits.group < 1 || limits.group > request.MaxGroup,
		limits.groupBytes < 1 || limits.operation < 1:
		return limits, fmt.Errorf("it reports invalid limits: a window of %d, groups of %d requests and %d bytes, and "+
			"operations of %d bytes",
			limits.window, limits.group, limits.groupBytes, limits.operation)
	}
	return limits, nil
}

// onServerInfo handles a replica's description of itself, which the replica sends at the start of a stream and after
// every change. An error ends the stream.
func (c *Client) onServerInfo(k *conn, info *wire.ServerInfo) error {
	switch old := k.info; {
	case k == c.streams.move.former && info.Normal && c.primaryOf(info.View) == k:
		c.useAllStreams("the primary has resumed its work")
	case k != c.streams.through || k.isSuccessor():
	case info.Epoch != old.Epoch:
		c.useAllStreams("the primary is in another epoch")
	case info.View != old.View, !info.Normal:
		c.leavePrimary("the primary has changed", info.View)
	}

	// The epoch is noted before the description is validated, because a replica that does not fit the client's
	// configuration may be the first sign that the configuration is out of date.
	k.info = info
	c.noticeEpoch()
	c.noticeOutdated()
	c.noticeCrowd()

	limits, err := k.limitsOf(info)
	if err == nil && c.settled && limits != (clusterLimits{}) && limits.cluster != c.cluster {
		err = fmt.Errorf("it belongs to cluster %s, but the other replicas belong to %s", limits.cluster, c.cluster)
	}
	if err != nil {
		k.limits = clusterLimits{}
		return err
	}

	// The limits are zero if the replica is in a later epoch of another size. Neither they nor its view count until the
	// client has caught up.
	k.limits = limits
	k.normal = info.Normal
	if limits == (clusterLimits{}) {
		return nil
	}

	if info.Normal {
		c.unlearn(k, info.View)
	}
	c.learn(k, info.View)
	c.wakeTarget()

	// A faulty replica must not be able to choose the cluster id, or to stall the client with tiny limits.
	equal := c.voters.Where(func(i int) bool { return c.conns[i].limits == limits })
	if c.voters.Vouch(equal) && (!c.settled || c.limits != limits) {
		c.settle(limits)
	}
	return nil
}

// settle adopts the limits that f+1 replicas agree on, and wakes everything that was waiting for them.
func (c *Client) settle(limits clusterLimits) {
	c.settled = true
	c.limits = limits
	c.cluster = limits.cluster

	c.each((*Session).moved)
	c.announce()

	// Until now, a replica of another cluster may have gone unnoticed. Its next stream fails with an error that
	// explains the mismatch.
	for _, k := range c.conns {
		if k.up && k.limits != (clusterLimits{}) && k.limits.cluster != limits.cluster {
			k.cancel()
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

	// The view determines where requests go, so a faulty replica's claim alone must not move it.
	if reached := c.reachedView(); reached > c.view {
		c.view = reached
		c.wakeTarget()
		c.retryLoop.hurry() // It redirects the requests that went to the previous primary.
	}
}

// unlearn records the view in which a replica takes part, if it has reported a higher one before. A seal may begin with
// a lower view, and the client would otherwise keep sending its requests to a backup.
func (c *Client) unlearn(k *conn, view uint64) {
	if view < k.view {
		k.view = view
		c.view = min(c.view, c.reachedView())
	}
}

// reachedView returns the highest view that f+1 replicas have reported.
func (c *Client) reachedView() uint64 {
	reached, _ := c.voters.Reached(func(i int) (uint64, bool) { return c.conns[i].view, true })
	return reached
}

// primaryOf returns the primary of a view in the client's epoch.
func (c *Client) primaryOf(view uint64) *conn { return c.conns[c.members[view%uint64(len(c.members))]] }

// target returns the replica that new requests go to, or nil if no stream is up. This is normally the primary,
// as far as the client knows. If the primary is unavailable, it is the next connected replica, preferably one
// that takes part in ordering.
func (c *Client) target() (k *conn, isPrimary bool) {
	n := uint64(len(c.members))
	for i := range n {
		switch next := c.primaryOf(c.view + i); {
		case next.up && next.normal:
			return next, i == 0
		case next.up && k == nil:
			k = next
			isPrimary = i == 0
		}
	}
	return k, isPrimary
}

// expectsPrimary reports whether the primary's first greeting may be only a moment behind those of the backups. Sending
// a request to one of those would then cost it a network delay. The retry loop wakes the sender if no greeting comes.
func (c *Client) expectsPrimary(now int64) bool {
	return c.primaryOf(c.view).awaitsFirstStream() && now < c.pace.reachedAt+int64(confirmGrace)
}

// wakeTarget wakes the target's sender if any requests are ready to be sent.
func (c *Client) wakeTarget() {
	if len(c.waiting) == 0 || c.gathering.isOpen() {
		return
	}
	if k, _ := c.target(); k != nil {
		k.wakeUp()
	}
}

// state describes the connections for error messages.
func (c *Client) state() string {
	up := 0
	var reasons quorum.Reasons
	for _, k := range c.conns {
		switch {
		case k.connected():
			up++
		case k.err != nil:
			reasons.Add(k.index, k.addr, k.err.Error())
		}
	}

	text := fmt.Sprintf("%d of %d replicas connected, %d needed", up, c.n, c.quorum())
	if up >= c.quorum() {
		text = fmt.Sprintf("%d of %d replicas connected, but too few have answered; the cluster may be overloaded, "+
			"replacing its primary or short of voters", up, c.n)
	}
	if c.holdsStreams() {
		text = fmt.Sprintf("%d of %d replicas connected, %d needed to confirm the cluster's members", up, c.n, c.quorum())
	}

	if c.outdated {
		text += "; the cluster's members have changed, so this client needs a current configuration"
	} else if c.leftBehind() {
		text += "; " + c.confirm.refusal.Error()
	} else if c.holdsStreams() && c.voters.Vouch(c.ahead()) {
		text += "; if the cluster was sealed after the configuration file was written, get the current file from an operator"
	}
	for _, line := range reasons.Lines() {
		text += "; " + line
	}
	return text
}
