package etcdproxy

import (
	"bufio"
	"context"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
)

// lock grants a lease, and starts to wait for the lock "k" with it.
func (r *running) lock(ctx context.Context, lease, ttl int64) <-chan error {
	must(r.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: lease, TTL: ttl}))(r.t)
	done := make(chan error, 1)
	go func() {
		done <- errorOf(v3lockpb.NewLockClient(r.conn).Lock(ctx, &v3lockpb.LockRequest{Name: []byte("k"), Lease: lease}))
	}()
	time.Sleep(time.Second)
	return done
}

func TestALockPassesToTheNextCallerThatStillWaits(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p, other := l.start(), l.start()
		must(0, <-p.lock(t.Context(), 1, 9999))(t)
		impatient, leave := context.WithCancel(t.Context())
		p.lock(impatient, 2, 9999)
		stopped, expired, last := other.lock(t.Context(), 3, 9999), p.lock(t.Context(), 4, 2), p.lock(t.Context(), 5, 9999)
		leave()
		other.stop()
		wantError(t, <-stopped, codes.Unavailable, "server stopped")
		time.Sleep(2 * time.Second)
		if len(last) > 0 {
			t.Fatalf("a second caller got the answer %v while the lock was held", <-last)
		}
		p.want(200, "revision", "/v3/lock/unlock", `{"key":"ay8x"}`)
		wantError(t, <-expired, codes.Unknown, "session is expired")
		must(0, <-last)(t)
	})
}

func TestAJSONCandidateWaitsUntilTheLeadersLeaseEnds(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p, observer := l.start(), must(l.tryStart(Options{ReadOnly: true}))(t)
		observer.want(500, "election: no leader", "/v3/election/leader", `{"name":"aw=="}`)
		observer.want(403, "--read-only", "/v3/election/campaign", `{"name":"aw==","lease":1}`)
		p.want(200, "TTL", "/v3/lease/grant", `{"ID":1,"TTL":35}`) // This is longer than any timeout of a call.
		p.want(200, `"rev":"2"`, "/v3/election/campaign", `{"name":"aw==","lease":1,"value":"AAAA"}`)
		leaders := bufio.NewReader(observer.send("/v3/election/observe", `{"name":"aw=="}`).Body)
		const proclaim = `{"leader":{"name":"aw==","key":"ay8x","rev":2,"lease":1},"value":"BBBB"}`
		p.want(200, "revision", "/v3/election/proclaim", proclaim)
		p.want(200, `"rev":"4"`, "/v3/election/campaign", `{"name":"aw==","value":"CCCC"}`)
		p.want(500, "election: not leader", "/v3/election/proclaim", proclaim)
		for _, want := range []string{"AAAA", "BBBB", "CCCC"} {
			if line := must(leaders.ReadString('\n'))(t); !strings.Contains(line, want) {
				t.Errorf("the observer got %s, want %s", line, want)
			}
		}
	})
}
