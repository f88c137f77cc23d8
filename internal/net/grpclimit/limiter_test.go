package grpclimit

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// dribbler is a raw HTTP/2 client that begins messages and never finishes them.
type dribbler struct {
	t *testing.T
	net.Conn
	*http2.Framer
	calls uint32
}

func (p *port) dribbler(t *testing.T) *dribbler {
	t.Helper()
	c, err := net.Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(testport.Patience)); err != nil {
		t.Fatal(err)
	}
	d := &dribbler{t: t, Conn: c, Framer: http2.NewFramer(c, c)}
	if _, err := c.Write([]byte(http2.ClientPreface)); err != nil {
		t.Fatal(err)
	}
	if err := d.WriteSettings(); err != nil {
		t.Fatal(err)
	}
	return d
}

// begin starts a new call, announces a message of 1 MiB, and sends size bytes of it. It returns once the server has
// read them. If size is negative, it sends only the headers.
func (d *dribbler) begin(method string, size int) {
	d.t.Helper()
	var block bytes.Buffer
	e := hpack.NewEncoder(&block)
	for _, f := range [][2]string{
		{":method", "POST"}, {":scheme", "http"}, {":path", method}, {":authority", "x"}, {"content-type",
			"application/grpc"},
	} {
		if err := e.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}); err != nil {
			d.t.Fatal(err)
		}
	}
	id := 2*d.calls + 1
	d.calls++
	if err := d.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Bytes(),
		EndHeaders: true}); err != nil {
		d.t.Fatal(err)
	}
	var rest []byte
	if size >= 0 {
		rest = append(binary.BigEndian.AppendUint32([]byte{0}, 1<<20), make([]byte, size)...)
	}
	for len(rest) > 0 {
		n := min(len(rest), 16<<10)
		if err := d.WriteData(id, false, rest[:n]); err != nil {
			d.t.Fatal(err)
		}
		rest = rest[n:]
	}
	if err := d.WritePing(false, [8]byte{byte(id)}); err != nil {
		d.t.Fatal(err)
	}
	for {
		f, err := d.ReadFrame()
		if err != nil {
			d.t.Fatal(err)
		}
		if p, ok := f.(*http2.PingFrame); ok && p.IsAck() {
			return
		}
	}
}

// closed waits until the server has closed the connection.
func (d *dribbler) closed() {
	d.t.Helper()
	for {
		if _, err := d.ReadFrame(); errors.Is(err, os.ErrDeadlineExceeded) {
			d.t.Fatal("the server has not closed the connection")
		} else if err != nil {
			return
		}
	}
}

// openConns returns the open connections with their unread bytes.
func (p *port) openConns() map[*Conn]int {
	u := p.limiter
	u.mu.Lock()
	defer u.mu.Unlock()
	held := map[*Conn]int{}
	for c := range u.conns {
		c.mu.Lock()
		held[c] = c.held
		c.mu.Unlock()
	}
	return held
}

func TestTheConnectionWithTheOldestUnfinishedMessageIsClosed(t *testing.T) {
	p := start(t)
	honest := p.session(t)
	first, second := p.dribbler(t), p.dribbler(t)
	first.begin(unaryMethod, 100<<10)
	first.begin(streamMethod, 100<<10)
	const others = maxBytes - 250<<10
	p.limiter.clients.bytes.Add(others)
	defer p.limiter.clients.bytes.Add(-others)
	second.begin(streamMethod, 100<<10)
	first.closed()
	second.begin(streamMethod, 100<<10) // The second connection stays open.
	honest.echo(1)
}

// Examining the connections takes time, which must not make the one that is examined last seem to be the oldest.
func TestTheOlderOfTwoMessagesGivesWayHoweverCloseTheyAre(t *testing.T) {
	for range 20 { // The connections are examined in a random order.
		p := start(t)
		first, second := p.dribbler(t), p.dribbler(t)
		first.begin(streamMethod, 100<<10)
		second.begin(streamMethod, 100<<10)
		now := time.Now()
		for c := range p.openConns() {
			c.mu.Lock()
			c.since = now
			if c.RemoteAddr().String() == first.LocalAddr().String() {
				c.since = now.Add(-time.Nanosecond)
			}
			c.mu.Unlock()
		}

		p.limiter.clients.bytes.Add(maxBytes - 150<<10)
		second.begin(streamMethod, -1)
		first.closed()
	}
}

func TestTheConnectionWithTheMostCallsIsClosed(t *testing.T) {
	p := start(t)
	honest, idle := p.session(t), p.dribbler(t)
	for range 3 {
		idle.begin(unaryMethod, 0)
	}
	const others = guardCalls - 4
	p.limiter.clients.calls.Add(others)
	defer p.limiter.clients.calls.Add(-others)
	another := p.session(t)
	idle.closed()
	for _, c := range []*caller{honest, another} {
		c.echo(1)
	}
}

func TestCallsThatEndedAreNotCounted(t *testing.T) {
	p := start(t)
	conn := p.dial(t)
	for range 10 {
		if err := invoke(t, conn, 1); err != nil {
			t.Fatal(err)
		}
	}
	// The connection is still open, because closing it would release every call. A call stops being counted before its
	// status is written, so there is nothing to wait for.
	if n := p.limiter.clients.calls.Load(); n != 0 {
		t.Errorf("%d calls are still counted after they have ended", n)
	}
}

func TestMessageMustArriveInTime(t *testing.T) {
	p := start(t)
	honest, slow := p.session(t), p.dribbler(t)
	slow.begin(streamMethod, 100<<10)
	for c := range p.openConns() {
		c.expire() // It is too early for this to close the connection.
		c.mu.Lock()
		c.since = c.since.Add(-arrivalTimeout)
		c.mu.Unlock()
		c.expire()
	}
	slow.closed()
	honest.echo(1)
}

func TestMessagesThatWereTakenAreNotHeld(t *testing.T) {
	p := start(t)
	c := p.session(t)
	conn := p.dial(t)
	for _, size := range []int{0, 1, 100, 5000, 16<<10 - 5, 16 << 10, 100_000, 1_000_000} {
		if err := invoke(t, conn, size); err != nil {
			t.Fatalf("a message of %d bytes: %v", size, err)
		}
		c.echo(size)
		for _, held := range p.openConns() {
			if held != 0 {
				t.Errorf("after a message of %d bytes, %d bytes are held, want 0", size, held)
			}
		}
	}
	if n := p.limiter.clients.bytes.Load(); n != 0 {
		t.Errorf("%d bytes are held in total, want 0", n)
	}
}

func TestDataFramesAreFoundHoweverTheyAreCut(t *testing.T) {
	var b bytes.Buffer
	b.WriteString(http2.ClientPreface)
	f := http2.NewFramer(&b, nil)
	for _, err := range []error{
		f.WriteSettings(), f.WriteData(1, false, make([]byte, 300)), f.WritePing(false, [8]byte{}),
		f.WriteData(1, false, []byte("x")), f.WriteData(1, true, nil),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for step := 1; step <= b.Len(); step++ {
		in, data, size := frames{preface: prefaceSize}, 0, 0
		for rest := b.Bytes(); len(rest) > 0; rest = rest[min(step, len(rest)):] {
			in.scan(rest[:min(step, len(rest))], func(f frame) {
				if f.kind == frameData && f.stream == 1 {
					data, size = data+1, size+f.size
				}
			})
		}
		if data != 3 || size != 301 {
			t.Fatalf("in steps of %d: %d frames with %d bytes, want 3 with 301", step, data, size)
		}
	}
}
