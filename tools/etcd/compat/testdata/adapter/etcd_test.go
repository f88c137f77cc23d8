package integration

import (
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"go.etcd.io/etcd/tests/v3/pbfttest"
)

// A standIn answers all clients of a test's etcd cluster, with one proxy for each member. The members still run,
// because the framework asks them who leads, but no client can reach them.
type standIn struct {
	*pbfttest.Cluster
	mu       sync.Mutex
	size, up int
	notice   time.Duration // notice is the time that the proxies are given to notice the loss of the quorum.
}

// A front is the proxy of one member.
type front struct {
	*standIn
	addr string
	stop func()
}

func (c *Cluster) startStandIn(t pbfttest.TB) {
	var settings string
	var flags []string
	if n := c.Cfg.MaxTxnOps; n > 0 {
		flags = append(flags, fmt.Sprint("--max-txn-ops=", n))
	}
	if n := c.Cfg.MaxRequestBytes; n > 0 {
		flags = append(flags, fmt.Sprint("--max-request-bytes=", n))
		if n > 3<<19 {
			settings = "max_batch_bytes: 16 MiB\nstatus_budget: 16 MiB\nclient_pending_bytes: 64 MiB\nwindow_bytes: 4 GiB\n"
		}
	}
	if n := c.Cfg.QuotaBackendBytes; n > 0 {
		settings += fmt.Sprintln("max_state_bytes:", max(n, 1<<20))
	}
	if tls := c.Cfg.ClientTLS; tls != nil {
		flags = append(flags, "--tls-cert", tls.CertFile, "--tls-key", tls.KeyFile, "--client-ca", tls.TrustedCAFile)
	}
	interval := c.Cfg.WatchProgressNotifyInterval
	if global := v3rpc.GetProgressReportInterval(); interval == 0 && global < time.Minute {
		interval = global
	}
	s := &standIn{Cluster: pbfttest.Start(t, settings), size: len(c.Members)}
	if strings.Contains(t.Name(), "RequireLeader") {
		s.notice = 9 * time.Second // These tests count on the framework's election timeout of 100 ms.
	}
	for _, m := range c.Members {
		m.front = &front{standIn: s, addr: pbfttest.Address(), stop: func() {}}
		s.Proxy(m.front.addr, interval, flags...)
	}
}

// count suspends two replicas for as long as etcd would lack a quorum.
func (s *standIn) count(change int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	had := s.up > s.size/2
	s.up += change
	if has := s.up > s.size/2; has != had {
		signal := syscall.SIGCONT
		if had {
			signal = syscall.SIGSTOP
			defer time.Sleep(s.notice)
		}
		for _, replica := range s.Replicas[2:] {
			_ = replica.Signal(signal)
		}
	}
}

// serve relays the connections of a member's clients to its proxy, until stop is called.
func (f *front) serve(ln net.Listener) {
	f.count(+1)
	var running sync.WaitGroup
	running.Go(func() {
		for {
			near, err := ln.Accept()
			if err != nil {
				return
			}
			defer near.Close()
			if far, err := net.Dial("tcp", f.addr); err == nil {
				defer far.Close()
				running.Go(func() { relay(near, far) })
				running.Go(func() { relay(far, near) })
			}
		}
	})
	f.stop = sync.OnceFunc(func() {
		ln.Close()
		running.Wait()
		f.count(-1)
	})
}

func relay(to, from net.Conn) {
	_, _ = io.Copy(to, from)
	to.Close()
}
