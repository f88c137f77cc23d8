package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol"
)

// The members of a cluster, their addresses and their keys change while it runs. A client follows what f+1
// of the replicas that it knows say: one of them is correct.

var errReplaced = errors.New("the replica is at another address now")

// replaced reports whether another conn has taken this one's place.
func (k *conn) replaced() bool { return k.c.conns[k.index] != k }

// Members returns the number of replicas that vote, as far as the client knows.
func (c *Client) Members() int {
	n, _ := c.size()
	return n
}

// size returns how many replicas there are, and how many of them may be faulty.
func (c *Client) size() (n, f int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.n, c.f
}

// follow looks for the configuration of a later epoch if f+1 replicas are in one.
func (c *Client) follow() {
	later := 0
	for _, k := range c.conns {
		if k.info != nil && k.info.Epoch > c.epoch {
			later++
		}
	}
	if later <= c.f || c.following || c.closed {
		return
	}
	c.following = true
	c.wg.Go(func() {
		for pause := redialFirst; !c.lookForEpoch(); pause = min(2*pause, redialMost) {
			select {
			case <-time.After(pause):
			case <-c.ctx.Done():
			}
		}
	})
}

// lookForEpoch reports whether the client needs to look no further.
func (c *Client) lookForEpoch() (done bool) {
	ctx, cancel := context.WithTimeout(c.ctx, c.o.Retry)
	defer cancel()
	x, known := c.askConfiguration(ctx) // with the present one only
	c.mu.Lock()
	defer c.mu.Unlock()
	if x.GetPresent().GetEpoch() <= c.epoch && known && !c.closed {
		return false // most of them will be there in a moment
	}
	c.following = false
	c.announce()
	if x.GetPresent().GetEpoch() > c.epoch && !c.closed {
		if err := c.adopt(x); err != nil {
			c.log.Warn("the cluster has another configuration, which this program does not understand", "err", err)
		}
	}
	return true
}

// askConfiguration returns the configuration that f+1 replicas agree on, or nil. known is false if they
// are of an earlier release, whose configuration never changes.
func (c *Client) askConfiguration(ctx context.Context) (x *pbftv1.GetConfigurationResponse, known bool) {
	ask := func(ctx context.Context, k *conn) (*pbftv1.GetConfigurationResponse, error) {
		r, err := pbftv1.NewConfigurationServiceClient(k.grpc).GetConfiguration(ctx, &pbftv1.GetConfigurationRequest{})
		if status.Code(err) == codes.Unimplemented {
			return nil, nil
		}
		if err == nil {
			r.Next = nil // not all of them may know it yet
		}
		return r, err
	}
	_, f := c.size()
	var got []*pbftv1.GetConfigurationResponse
	old := 0
	err := askReplicas(ctx, c, ask, func(answer *pbftv1.GetConfigurationResponse) bool {
		if answer == nil {
			old++
			return old > f
		}
		got = append(got, answer)
		if len(slices.DeleteFunc(slices.Clone(got), func(o *pbftv1.GetConfigurationResponse) bool { return !proto.Equal(o, answer) })) > f {
			x = answer
		}
		return x != nil
	})
	return x, err == nil && old <= f
}

// adopt takes the configuration of a later epoch.
func (c *Client) adopt(r *pbftv1.GetConfigurationResponse) error {
	var values []config.Value
	x := r.GetPresent()
	for _, v := range x.GetValues() {
		values = append(values, config.Value{Name: v.GetName(), Value: v.GetValue()})
	}
	if len(r.GetClusterId()) != len(crypto.ClusterID{}) {
		return fmt.Errorf("cluster_id of %d bytes", len(r.GetClusterId()))
	}
	cfg, err := config.ParseShared(crypto.ClusterID(r.GetClusterId()), config.EncodeValues(values))
	if err != nil {
		return err
	}
	c.log.Info("the cluster has a new configuration", "epoch", x.GetEpoch(), "replicas", cfg.Present())
	c.useAllStreams("an epoch begins")
	if c.streams.hold > firstHold { // changes come in series, and each would have it connect again
		c.streams.hold = max(c.streams.hold, longHold)
		c.streams.since = c.now()
	}
	for i, n := range cfg.Nodes {
		addr, key := "", ""
		if !n.Removed && slices.Contains(x.GetMembers(), uint32(i)) { // f of those that vote may be faulty, and any other
			addr, key = n.Addr(), n.Key
		}
		if i >= len(c.conns) {
			c.conns = append(c.conns, &conn{c: c, index: i, end: func() {}})
		}
		switch k := c.conns[i]; {
		case k.addr == addr && k.key == key:
		case k.up && k.key == key && addr != "": // the program may know it under another address
			k.moved = addr
		default:
			c.replace(i, addr, key)
		}
	}
	c.epoch, c.members = x.GetEpoch(), nil
	for _, i := range x.GetMembers() {
		c.members = append(c.members, int(i))
	}
	c.n, c.f = len(c.members), protocol.MaxFaulty(len(c.members))
	for _, k := range c.conns {
		if k.up && k.info != nil {
			if err := c.introduce(k, k.info); err != nil {
				k.cancel() // it reconnects and gets the reason
			}
		}
	}
	c.wakeTarget()
	return nil
}

// replace connects to a replica at another address, or with another key; without an address it was removed.
// What the one before said does not count any more.
func (c *Client) replace(i int, addr, key string) {
	old := c.conns[i]
	k, err := newConn(c, i, addr, key)
	if err != nil {
		c.log.Warn("no stream to replica", "replica", i, "addr", addr, "err", err)
		return
	}
	c.conns[i] = k
	if old == c.streams.through {
		c.useAllStreams("the primary has moved")
		old.up = false
	}
	c.each(func(s *Session) {
		for len(s.opening) <= i {
			s.opening = append(s.opening, false)
		}
		s.opening[i] = false
		s.release(old)
		if i < len(s.tally.rings) {
			s.tally.rings[i] = nil
		}
		s.out.each(func(r *slot) {
			if r.votes != nil {
				r.votes.drop(i)
			}
			if r.sent && r.to == i {
				r.due = c.now()
			}
		})
		if s.source == i {
			s.moveSource()
		}
	})
	old.end()
	k.start()
}

// drop forgets what a replica said.
func (v *votes) drop(replica int) {
	v.refused &^= 1 << replica
	v.singles = slices.DeleteFunc(v.singles, func(w vote) bool { return w.replica == replica })
}
