//go:build !quick

package etcdproxy

import (
	"log/slog"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// logOf returns what a proxy logs from its start until use has returned.
func (l *lab) logOf(o Options, use func(*running)) string {
	var log strings.Builder
	o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	p := must(l.tryStart(o))(l.t)
	use(p)
	p.stop()
	return log.String()
}

func TestAnOfferedPasswordCausesOneWarningThatOmitsIt(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		for _, offer := range []func(*running){
			func(p *running) {
				p.want(400, "not enabled", "/v3/auth/authenticate", `{"name":"a","password":"hunter2"}`)
			},
			func(p *running) { p.want(200, "", "/v3/kv/range", `{"key":"aw=="}`, "Authorization", "hunter2") },
		} {
			log := l.logOf(Options{}, func(p *running) {
				offer(p)
				offer(p)
			})
			if strings.Count(log, "offered a password") != 1 || strings.Contains(log, "hunter2") {
				t.Errorf("the proxy logged %q", log)
			}
		}
	})
}

func TestOnlyARequestLimitAboveTheClustersCausesAWarning(t *testing.T) {
	withKeys(t, 4, func(t *testing.T, l *lab) {
		put := func(p *running) { p.put("a", "b") }
		if log := l.logOf(Options{MaxRequestBytes: 10 << 20}, put); !strings.Contains(log, "max_batch_bytes") {
			t.Errorf("with 10 MiB, the proxy logged %q", log)
		}
		if log := l.logOf(Options{MaxRequestBytes: 1 << 20}, put); log != "" {
			t.Errorf("with 1 MiB, the proxy logged %q", log)
		}
	})
}

func TestAFullStoreIsUnhealthyButReady(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nmax_state_bytes: 1MiB"), t: t}
		p := l.start()
		p.want(200, `"true"`, "/health", "")
		for key := range byte(16) {
			if _, err := p.Put(t.Context(), &pb.PutRequest{Key: []byte{key}, Value: make([]byte, 100<<10)}); err != nil {
				break
			}
		}

		p.want(503, "ALARM NOSPACE", "/health", "")
		p.want(503, "ALARM NOSPACE", "/health?serializable=true&exclude=CORRUPT", "")
		p.want(200, `"true"`, "/health?exclude=CORRUPT&exclude=NOSPACE", "")
		p.want(200, "ok", "/readyz", "")

		l.StopReplica(2)
		l.StopReplica(3)
		p.want(503, `"false"`, "/health?exclude=NOSPACE", "")
		p.want(503, "linearizable_read failed", "/readyz", "")
		p.want(200, "ok", "/livez", "")
	})
}
