package grpclimit

import (
	"context"
	"net"
	"testing"

	"golang.org/x/net/http2"
)

// until reads frames until one of them satisfies wanted.
func (d *dribbler) until(wanted func(http2.Frame) bool) {
	d.t.Helper()
	for {
		f, err := d.ReadFrame()
		if err != nil {
			d.t.Fatalf("the connection was closed: %v", err)
		}
		if wanted(f) {
			return
		}
	}
}

// cancel resets the latest call.
func (d *dribbler) cancel() {
	d.t.Helper()
	if err := d.WriteRSTStream(2*d.calls-1, http2.ErrCodeCancel); err != nil {
		d.t.Fatal(err)
	}
}

func TestResponsesThatNobodyReadsAreBounded(t *testing.T) {
	p := start(t)
	honest, deaf := p.session(t), p.dribbler(t)
	if err := deaf.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0}); err != nil {
		t.Fatal(err)
	}
	p.limiter.clients.unsent.Add(maxBytes - 1<<10)
	deaf.begin(largeMethod, -1)
	if err := deaf.WriteData(1, true, make([]byte, messagePrefix)); err != nil {
		t.Fatal(err)
	}
	deaf.closed()
	honest.echo(1)
}

func TestResponsesOfCancelledCallsAreNotCounted(t *testing.T) {
	p := start(t)
	d := p.dribbler(t)
	if err := d.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1}); err != nil {
		t.Fatal(err)
	}
	p.limiter.clients.unsent.Add(maxBytes - 3<<20)
	for range 20 {
		d.begin(largeMethod, -1)
		if err := d.WriteData(2*d.calls-1, true, make([]byte, messagePrefix)); err != nil {
			t.Fatal(err)
		}
		d.until(func(f http2.Frame) bool { return f.Header().Type == http2.FrameData })
		d.cancel()
	}
	d.begin(unaryMethod, -1)
}

func TestRequestsOfCancelledCallsAreNotCounted(t *testing.T) {
	p := start(t)
	d := p.dribbler(t)
	d.begin(streamMethod, -1) // This call stays open throughout.
	d.begin(unaryMethod, 100<<10)
	d.cancel()
	d.begin(unaryMethod, -1)
	if n := p.limiter.clients.bytes.Load(); n != 0 {
		t.Errorf("%d bytes are still counted", n)
	}
}

// A stuckConn is a connection whose Write blocks until Close is called.
type stuckConn struct {
	net.Conn
	writing, closed chan struct{}
}

func (c stuckConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

func (c stuckConn) Close() error {
	close(c.closed)
	return nil
}

func (c stuckConn) Write([]byte) (int, error) {
	close(c.writing)
	<-c.closed
	return 0, net.ErrClosed
}

func TestCancelledResponsesCountOnlyWhileTheConnectionIsStuck(t *testing.T) {
	for _, stuck := range []bool{false, true} {
		l := start(t).limiter
		raw := stuckConn{writing: make(chan struct{}), closed: make(chan struct{})}
		c := l.Track(raw, Owner{})
		if stuck {
			go func() { _, _ = c.Write(nil) }()
			<-raw.writing
		}
		for id := uint32(1); id < 10; id += 2 {
			c.received(frame{kind: frameHeaders, stream: id})
			streamOf(c.open(context.Background())).queued(maxBytes / 4)
			c.received(frame{kind: frameReset, stream: id})
		}
		c.mu.Lock()
		gone := c.gone
		c.mu.Unlock()
		if gone != stuck {
			t.Errorf("stuck is %t, but closed is %t; want only a stuck connection to be closed", stuck, gone)
		}
		if !gone {
			_ = c.Close()
		}
		if n := l.clients.unsent.Load(); n != 0 {
			t.Errorf("%d bytes are still counted", n)
		}
	}
}

func TestAnEndedCallCountsUntilItsResponseIsRead(t *testing.T) {
	p := start(t)
	d := p.dribbler(t)
	if err := d.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1}); err != nil {
		t.Fatal(err)
	}
	d.begin(unaryMethod, -1)
	if err := d.WriteData(1, true, make([]byte, messagePrefix)); err != nil {
		t.Fatal(err)
	}
	d.until(func(f http2.Frame) bool { return f.Header().Type == http2.FrameData })
	u := &p.limiter.clients
	if n := u.calls.Load(); n != 1 {
		t.Errorf("%d calls are counted, want 1", n)
	}
	if err := d.WriteWindowUpdate(1, 1<<10); err != nil {
		t.Fatal(err)
	}
	d.until(func(f http2.Frame) bool { return f.Header().Type == http2.FrameHeaders })
	if calls, unsent := u.calls.Load(), u.unsent.Load(); calls != 0 || unsent != 0 {
		t.Errorf("%d calls and %d bytes are still counted", calls, unsent)
	}
}
