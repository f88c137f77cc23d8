package replica_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var etcdSample = foundedSample{archive: "0.3-etcd.tgz", resume: time.Unix(1798328348, 0).Add(time.Hour)}

func TestAReleasedEtcdClusterGoesOn(t *testing.T) {
	longtest.Slow(t)
	etcdSample.run(t, func(c *foundedCluster) {
		c.start()
		c.checkReceipt()
		bob := c.enactProposal()
		c.checkLog(bob)
		c.checkEtcd(bob)
	})
}

func TestAReleasedEtcdBackupIsRestored(t *testing.T) {
	longtest.Slow(t)
	etcdSample.run(t, func(c *foundedCluster) {
		c.restore()
		c.checkEtcd(c.enactProposal())
	})
}

// order orders an operation of the etcd application.
func (c *foundedCluster) order(client *pbftclient.Client, o op.Op) *op.Result {
	answer, err := client.Submit(c.ctx, o.Encode())
	c.must(err)
	result, err := op.DecodeResult(answer.Value)
	c.must(err)
	return result
}

// checkEtcd checks the keys, the compaction and the leases, which must have outlasted the hour without a cluster.
func (c *foundedCluster) checkEtcd(client *pbftclient.Client) {
	do := func(o op.Op) *op.Result { return c.order(client, o) }
	keysAt := func(revision int64) *op.Result {
		all := op.Span{Key: []byte{0}, End: []byte{0}}
		return do(op.Op{Kind: op.KindRequest, Request: op.Request{Kind: op.Range, Span: all, Revision: revision}})
	}
	expect := func(revision int64, want string) {
		c.t.Helper()
		var pairs []string
		for _, p := range keysAt(revision).Response.Pairs {
			pairs = append(pairs, fmt.Sprintf("%s=%s@%d lease %d", p.Key, p.Value, p.Mod, p.Lease))
		}
		if got := strings.Join(pairs, ", "); got != want {
			c.t.Errorf("revision %d has the keys %q, want %q", revision, got, want)
		}
	}
	const lasting = "city=Basel@6 lease 0, colour=green@4 lease 0, leader=north@5 lease 1"
	expect(0, lasting+", lock=south@7 lease 2")
	compacted := int64(7) // A restore compacts all of the release's revisions.
	if !c.restored {
		compacted = 2
		expect(3, "colour=amber@3 lease 0")
	}
	if result := keysAt(compacted); result.Error != op.ErrCompacted {
		c.t.Errorf("reading revision %d gave %+v, want the error that it is compacted", compacted, result)
	}
	if lease := do(op.Op{Kind: op.KindTimeToLive, Lease: 1}); lease.GrantedTTL != 3600 || lease.TTL < 3000 {
		c.t.Errorf("lease 1 has %d of %d seconds left, want most of 3600", lease.TTL, lease.GrantedTTL)
	}
	time.Sleep(time.Duration(do(op.Op{Kind: op.KindTimeToLive, Lease: 2}).TTL+2) * time.Second)
	expect(0, lasting)
}
