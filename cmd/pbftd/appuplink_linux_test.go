package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/testport"
)

// This file offers the etcd proxy more writes than its uplink can carry.

// A slowUplink carries all connections of a proxy to the replicas. It accepts far more than it delivers promptly, so
// the length of its queue shows how many bytes the proxy has in flight.
type slowUplink struct {
	packets chan uplinkPacket

	mu                      sync.Mutex
	rate                    int // rate is measured in bytes per second.
	queued, peak, delivered int
}

type uplinkPacket struct {
	to   net.Conn
	data []byte
}

// proxyBehind starts a proxy whose configuration leads to the replicas through u.
func (x *trial) proxyBehind(u *slowUplink) *trial {
	text := must(os.ReadFile(filepath.Join(x.dir, "pbft.yaml")))
	for _, n := range x.config.Nodes {
		entrance := testport.ReservePair(x, 100)
		listener := must(net.Listen("tcp", testport.Addr(entrance)))
		x.Cleanup(func() { listener.Close() })
		text = bytes.Replace(text, fmt.Append(nil, "port: ", n.Port, ","), fmt.Append(nil, "port: ", entrance, ","), 1)
		go func() {
			for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
				go u.carry(x.Context(), c, n.Addr())
			}
		}()
	}
	go u.deliver(x.Context())
	must(0, os.WriteFile(filepath.Join(x.dir, "uplink.yaml"), text, 0o600))
	x.serve(x.T, "distant", "pbft", "--config uplink.yaml serve --etcd ")
	return x.as("", "distant")
}

func (u *slowUplink) locked(f func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	f()
}

func (u *slowUplink) carry(ctx context.Context, from net.Conn, addr string) {
	defer from.Close()
	to, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	defer to.Close()
	go func() { _, _ = io.Copy(from, to) }() // The downlink has no limit, and fails when the proxy ends.
	for {
		data := make([]byte, 16*kib)
		n, err := from.Read(data)
		if err != nil {
			return
		}
		u.locked(func() { u.queued, u.peak = u.queued+n, max(u.peak, u.queued+n) })
		select {
		case u.packets <- uplinkPacket{to, data[:n]}:
		case <-ctx.Done():
			return
		}
	}
}

func (u *slowUplink) deliver(ctx context.Context) {
	for {
		select {
		case p := <-u.packets:
			var takes time.Duration
			u.locked(func() { takes = time.Duration(len(p.data)) * time.Second / time.Duration(u.rate) })
			time.Sleep(takes)
			u.locked(func() { u.queued, u.delivered = u.queued-len(p.data), u.delivered+len(p.data) })
			_, _ = p.to.Write(p.data) // The proxy may have closed the connection.
		case <-ctx.Done():
			return
		}
	}
}

// longestQueue delivers two seconds' worth of bytes at the given rate, and returns the most that waited meanwhile.
func (u *slowUplink) longestQueue(x *trial, rate int) (peak int) {
	u.locked(func() { u.rate, u.peak, u.delivered = rate, u.queued, 0 })
	testport.Until(x, "the uplink carries the writes", func() (done bool) {
		u.locked(func() { peak, done = u.peak, u.delivered >= 2*rate })
		return done
	})
	x.Logf("at %d KiB per second, up to %d KiB were queued", rate/kib, peak/kib)
	return peak
}

// overloadsTheProxysUplink keeps 2 MiB of writes waiting. Their lane should send what the uplink delivers in half a
// second plus the shortest latency, both before and after the uplink slows down.
func overloadsTheProxysUplink(x *trial) {
	const fast, slow = 512 * kib, 128 * kib
	u := &slowUplink{packets: make(chan uplinkPacket, 4096), rate: fast}
	proxy := x.proxyBehind(u)
	kv, in := pb.NewKVClient(proxy.client()), &pb.PutRequest{Key: []byte("uplink"), Value: make([]byte, 8*kib)}
	must(rand.Read(in.GetValue()))
	latency := testport.Patience
	for range 5 {
		began := time.Now()
		must(kv.Put(x.Context(), in))
		latency = min(latency, time.Since(began))
	}
	most := func(rate float64) int { return int(1.5 * rate * (0.5 + latency.Seconds())) } // The window overshoots.
	for range 256 {
		go func() {
			for err := error(nil); err == nil; { // The calls fail when the proxy ends.
				_, err = kv.Put(x.Context(), in)
			}
		}()
	}
	testport.Until(x, "the lane has grown to fit the uplink", func() bool {
		queued := u.longestQueue(x, fast)
		return queued > 160*kib && queued <= most(fast)
	})
	testport.Until(x, "the lane has shrunk with the uplink", func() bool { return u.longestQueue(x, slow) <= most(slow) })
	proxy.quitProxy()
	x.concludes("adapted")
}
