//go:build !quick

package main

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

const kib, mib = 1 << 10, 1 << 20

// A flood tries to make the process behind a port hold the given number of bytes. It reports whether the process has
// pushed back, either at a limit or, on a slow machine, after a timeout.
type flood func(l *lab, p port, bytes int) bool

// Each case offers a process more than it may hold. The peaks are for a small state and GOMEMLIMIT=256MiB.
func TestCallersCannotUseUpTheMemoryOfAProcess(t *testing.T) {
	longtest.Slow(t)
	programs := build(t)
	stranger := func(l *lab) port { return l.public.as("eve") }
	client := func(l *lab) port { return l.public.as("bob") }
	etcd := func(l *lab) port { return l.serve("serve --allow-anonymous --etcd") }
	const submit = pbftv1.ClientService_Submit_FullMethodName
	for _, c := range []struct {
		name    string
		port    func(*lab) port
		flood   flood
		peakMiB int
	}{
		{"strangers' unfinished messages", stranger, unfinishedMessages(submit), 320},
		{"strangers' unfinished bodies", stranger, unfinishedBodies("/v1/submit"), 320},
		{"a client's unfinished messages", client, unfinishedMessages(submit), 640},
		{"a client's unfinished bodies", client, unfinishedBodies("/v1/submit"), 640},
		{"a client's unread responses", client, unreadResponses, 640},
		{"unfinished messages for etcd", etcd, unfinishedMessages(pb.KV_Put_FullMethodName), 640},
		{"unfinished bodies for etcd", etcd, unfinishedBodies("/v3/kv/range"), 640},
		{"unfinished watch requests for etcd", etcd, unfinishedBodies("/v3/watch"), 640},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLab(t, programs, 0)
			p := c.port(l)
			if !c.flood(l, p, c.peakMiB*mib*5/4) {
				t.Error("the process has not pushed back")
			}
			peak := p.peakMiB()
			t.Logf("the peak is %d MiB", peak)
			if peak > c.peakMiB {
				t.Errorf("the limit is %d MiB", c.peakMiB)
			}
			l.grant(1) // The replica still works.
		})
	}
}

// peakMiB returns the most resident memory that the process has had.
func (p port) peakMiB() int {
	_, rest, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/status", p.pid)))), "VmHWM:")
	var peakKiB int
	must(fmt.Sscan(rest, &peakKiB))
	return peakKiB / kib
}

func post(path, body string) string {
	return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", path, len(body), body)
}

func isClosed(c *testport.RawGRPC) bool { return !c.IsOpen() }

func unfinishedMessages(method string) flood {
	return func(l *lab, p port, bytes int) bool {
		const calls, size = 32, 250 * kib
		conns := make([]*testport.RawGRPC, bytes/calls/size)
		for i := range conns {
			conns[i] = testport.NewRawGRPC(l.dial(p))
			for range calls {
				conns[i].Begin(method, size)
			}
			conns[i].IsOpen() // The bytes are now in the process, and not in the kernel.
		}
		return slices.ContainsFunc(conns, isClosed)
	}
}

func unfinishedBodies(path string) flood {
	return func(l *lab, p port, bytes int) (refused bool) {
		const size = 2*mib - kib
		whole := post(path, `{"key":"`+strings.Repeat("A", size))
		conns := make([]net.Conn, bytes/size)
		for i := range conns {
			conns[i] = l.send(p, whole[:len(whole)-1])
		}
		for _, c := range conns {
			_ = c.(interface{ CloseWrite() error }).CloseWrite() // This makes the server answer, unless it has hung up.
			code := statusOf(c)
			refused = refused || slices.Contains(
				[]int{http.StatusTooManyRequests, http.StatusRequestTimeout, http.StatusGatewayTimeout}, code)
		}
		return refused
	}
}

func unreadResponses(l *lab, p port, bytes int) bool {
	const calls, size = 32, 900 * kib
	proxy := l.serve("serve --allow-anonymous --etcd")
	put := post("/v3/kv/put", `{"key":"aw==","value":"`+strings.Repeat("A", size/3*4)+`"}`)
	testport.Until(l, "a large value is stored", func() bool { return statusOf(l.send(proxy, put)) == http.StatusOK })
	get := op.Op{Kind: op.KindRequest, Request: op.Request{Kind: op.Range, Span: op.Span{Key: []byte("k")}}}
	read := must(proto.Marshal(&pbftv1.ReadRequest{Op: get.Encode()}))
	var conns []*testport.RawGRPC
	for i := range bytes / size {
		testport.Until(l, "the replica holds another response", func() bool {
			if i%calls == 0 || isClosed(conns[len(conns)-1]) {
				conns = append(conns, testport.NewRawGRPC(l.dial(p)))
			}
			return conns[len(conns)-1].Call(pbftv1.ReadService_Read_FullMethodName, read)
		})
	}
	return slices.ContainsFunc(conns, isClosed)
}
