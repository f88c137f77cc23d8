//go:build !quick

package etcdproxy

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func withDisks(t *testing.T, test func(*testing.T, *lab)) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "state_machine: etcd\nview_change_timeout: 2\ndurability: disk")
		test(t, &lab{Cluster: c, t: t, name: "admin", key: c.Admin})
	})
}

func (l *lab) setDisksFull(full bool, which ...int) {
	for _, i := range which {
		testhook.SetDiskFull(l.DataDir(i), full)
	}
	time.Sleep(3 * time.Second)
}

func TestLowDisksStopWritesAtOnceButNotReadsOrANewProxy(t *testing.T) {
	withDisks(t, func(t *testing.T, l *lab) {
		old := l.start()
		old.put("k", "1")
		l.setDisksFull(true, 0, 1, 2, 3)

		proxies := []*running{old, l.start()}
		for _, p := range proxies {
			time.Sleep(2 * probeInterval)
			began := time.Now()
			p.want(503, "low on disk space", "/v3/kv/put", `{"key":"aw=="}`)
			p.want(200, `"value":"MQ=="`, "/v3/kv/range", `{"key":"aw=="}`)
			p.want(200, "ok", "/readyz", "")
			p.want(200, "pbft_proxy_may_write 1", "/metrics", "")
			if took := time.Since(began); took > time.Second {
				t.Errorf("the calls took %v", took)
			}
		}

		l.setDisksFull(false, 0, 1, 2)
		for _, p := range proxies {
			p.put("k", "2")
		}
	})
}

// The replicas answer reads, so only their own readiness shows that they could order nothing.
func TestTheProxyIsUnreadyIfTheReplicasExecuteNothing(t *testing.T) {
	withDisks(t, func(t *testing.T, l *lab) {
		p := l.start()
		p.put("k", "1")

		l.Config.LossPercent = 100
		for i := range 3 {
			l.Restart(i)
		}
		time.Sleep(time.Minute)
		p.want(503, "", "/readyz", "")
		p.want(200, "pbft_proxy_ready 0", "/metrics", "")
		p.want(200, "ok", "/livez", "")
	})
}
