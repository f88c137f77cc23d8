package ingress

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A rawCaller chooses every frame of its connection.
type rawCaller struct {
	*http2.Framer
	t    *testing.T
	conn net.Conn
	acks int // acks counts the acknowledgements of settings that have arrived.
}

func (l *lab) rawCaller() *rawCaller {
	conn, err := testport.Dial(l.t.Context(), l.addr)
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { conn.Close() })

	c := &rawCaller{Framer: http2.NewFramer(conn, conn), t: l.t, conn: conn}
	_, err = io.WriteString(conn, http2.ClientPreface)
	c.must(err)
	c.must(c.WriteSettings())
	return c
}

func (c *rawCaller) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// await returns the next frame of the given type. It acknowledges settings, and fails if the server gives up.
func (c *rawCaller) await(want http2.FrameType) http2.Frame {
	c.t.Helper()
	for {
		frame, err := c.ReadFrame()
		c.must(err)
		switch header := frame.Header(); {
		case header.Type == want:
			return frame
		case header.Type == http2.FrameSettings && header.Flags.Has(http2.FlagSettingsAck):
			c.acks++
		case header.Type == http2.FrameSettings:
			c.must(c.WriteSettingsAck())
		case header.Type == http2.FrameGoAway, header.Type == http2.FrameRSTStream:
			c.t.Fatalf("got %v", frame)
		}
	}
}

// put sends a whole request without reading anything, and then checks that the HTTP server answers it.
func (c *rawCaller) put(stream uint32, size int) {
	c.t.Helper()
	var block bytes.Buffer
	for _, field := range [][2]string{{":method", "PUT"}, {":scheme", "http"}, {":path", "/"}, {":authority", "x"}} {
		c.must(hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: field[0], Value: field[1], Sensitive: true}))
	}
	c.must(c.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: block.Bytes(), EndHeaders: true}))
	for ; size > 0; size -= maxFrame {
		c.must(c.WriteData(stream, size <= maxFrame, make([]byte, min(size, maxFrame))))
	}

	if got := c.await(http2.FrameData).(*http2.DataFrame).Data(); string(got) != "HTTP/2.0" {
		c.t.Errorf("got %q, want the answer of the HTTP server", got)
	}
}

func TestAFirstCallMayFillTheInitialWindowOfHTTP2(t *testing.T) {
	const initialWindow = 65535
	if got := limits(1).MaxReceiveBufferPerStream; got < initialWindow {
		t.Errorf("the window has %d bytes", got)
	}

	testport.Simulate(t, func(t *testing.T) {
		c := newLab(t).rawCaller()
		c.put(1, initialWindow)
		c.put(3, 1) // By now both ends have had every acknowledgement.
		if c.acks != 1 {
			t.Errorf("the settings were acknowledged %d times", c.acks)
		}
	})
}

func TestNeitherSilenceNorPingsDecideHowAConnectionIsRouted(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := newLab(t).rawCaller()
		time.Sleep(time.Minute)
		for range maxPrelude / frameHeader { // Pings must not use up the room for other frames.
			c.must(c.WritePing(false, [8]byte{}))
			c.await(http2.FramePing)
		}
		time.Sleep(time.Minute)
		if c.acks != 1 {
			t.Errorf("the settings of an idle connection were acknowledged %d times", c.acks)
		}

		c.put(1, 1)
		c.put(3, 1)
		if c.acks != 1 {
			t.Errorf("the settings were acknowledged %d times", c.acks)
		}
	})
}

func TestAnUndecidedConnectionIsToldThatNoCallWasServed(t *testing.T) {
	for name, provoke := range map[string]func(*lab, *rawCaller){
		"dismissal":        func(l *lab, _ *rawCaller) { l.port.CloseUndecided() },
		"stop":             func(l *lab, _ *rawCaller) { l.grpc.Stop() },
		"unfinished frame": func(_ *lab, c *rawCaller) { _, _ = c.conn.Write([]byte{0}) },
		"long prelude":     func(_ *lab, c *rawCaller) { c.must(c.WriteRawFrame(0xff, 0, 0, make([]byte, maxPrelude))) },
	} {
		testport.Simulate(t, func(t *testing.T) {
			l := newLab(t)
			c := l.rawCaller()
			c.await(http2.FrameSettings)
			time.Sleep(time.Minute)

			provoke(l, c)
			if notice := c.await(http2.FrameGoAway).(*http2.GoAwayFrame); notice.LastStreamID != 0 {
				t.Errorf("%s: got %v", name, notice)
			}
		})
	}
}

// A distant caller acts on the first settings for a whole round trip, and calls beyond the real limit would be reset.
func TestTheFirstSettingsLimitABurstOfCalls(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		first := newLab(t).rawCaller().await(http2.FrameSettings).(*http2.SettingsFrame)
		if most, isLimited := first.Value(http2.SettingMaxConcurrentStreams); !isLimited || most != maxStreams {
			t.Errorf("the first settings limit the calls: %v, to %d, want %d", isLimited, most, maxStreams)
		}
	})
}
