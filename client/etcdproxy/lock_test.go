//go:build !quick

package etcdproxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// inRealTime is needed because clientv3's watches wait on a global channel, which would stop a fake clock.
func inRealTime(t *testing.T) *lab {
	return &lab{Cluster: replicatest.Start(t, 1, "state_machine: etcd"), t: t}
}

// lock grants a lease, and queues for the lock "k" with it. The result waits for the answer.
func (r *running) lock(ctx context.Context, lease int64) func() (*v3lockpb.LockResponse, error) {
	must(r.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: lease, TTL: 9999}))(r.t)
	queued := r.watch(ctx, &pb.WatchCreateRequest{Key: fmt.Append(nil, "k/", lease)})
	answer := sync.OnceValues(func() (*v3lockpb.LockResponse, error) {
		return v3lockpb.NewLockClient(r.conn).Lock(ctx, &v3lockpb.LockRequest{Name: []byte("k"), Lease: lease})
	})
	go func() { _, _ = answer() }()
	must(queued.Recv())(r.t)
	return answer
}

func TestALockPassesToTheNextCallerThatStillWaits(t *testing.T) {
	l := inRealTime(t)
	p, other := l.start(), l.start()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(p.lock(ctx, 1)())(t)
	impatient, leave := context.WithCancel(ctx)
	other.lock(impatient, 2)
	stopped, expired, last := other.lock(ctx, 3), p.lock(ctx, 4), p.lock(ctx, 5)
	testport.Until(t, "both waiters have a watch, besides those of this test", func() bool {
		return strings.Contains(string(must(io.ReadAll(other.send("/metrics", "").Body))(t)), "mvcc_watcher_total 4")
	})
	leave()
	other.stop()
	wantError(t, errorOf(stopped()), codes.Unavailable, "server stopped")
	p.want(200, "revision", "/v3/lease/revoke", `{"ID":4}`)
	p.want(200, `"revision":"10"`, "/v3/lock/unlock", `{"key":"ay8x"}`)
	wantError(t, errorOf(expired()), codes.Unknown, "session is expired")
	if r := must(last())(t); r.Header.Revision != 10 {
		t.Errorf("got %v, want the lock at the revision of its release", r)
	}
}

func TestAnElectionOverJSON(t *testing.T) {
	l := inRealTime(t)
	p, observer := l.start(), must(l.tryStart(Options{ReadOnly: true}))(t)
	observer.want(500, "election: no leader", "/v3/election/leader", `{"name":"aw=="}`)
	observer.want(403, "--read-only", "/v3/election/campaign", `{"name":"aw==","lease":1}`)
	p.want(200, "TTL", "/v3/lease/grant", `{"ID":1,"TTL":9999}`)
	p.want(200, `"rev":"2"`, "/v3/election/campaign", `{"name":"aw==","lease":1,"value":"AAAA"}`)
	leaders := bufio.NewReader(observer.send("/v3/election/observe", `{"name":"aw=="}`).Body)
	const first = `{"leader":{"name":"aw==","key":"ay8x","rev":2,"lease":1},"value":"BBBB"}`
	p.want(200, "revision", "/v3/election/proclaim", first)
	p.want(200, "revision", "/v3/election/resign", first)
	p.want(200, `"rev":"5"`, "/v3/election/campaign", `{"name":"aw==","value":"CCCC"}`)
	p.want(500, "election: not leader", "/v3/election/proclaim", first)
	for _, want := range []string{"AAAA", "BBBB", "CCCC"} {
		if line := must(leaders.ReadString('\n'))(t); !strings.Contains(line, want) {
			t.Errorf("the observer got %s, want %s", line, want)
		}
	}
}
