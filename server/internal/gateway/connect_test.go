package gateway

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestABurstOfConnectionsFromOneAddressIsServed(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		p := start(t)
		var conns []net.Conn
		for range 200 {
			c, err := testhook.Dialer()(t.Context(), p.addr)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			conns = append(conns, c)
		}
		p.send(t, http.MethodGet, "/healthz", nil) // All earlier connections have now been accepted.
		for i, c := range conns {
			fmt.Fprint(c, "GET /healthz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
			if answer, err := io.ReadAll(c); !strings.HasPrefix(string(answer), "HTTP/1.1 200") {
				t.Fatalf("connection %d: got %q, %v; want status 200", i, answer, err)
			}
		}
	})
}

func TestALateBodyIsRefusedWithTheTimeLimit(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c, err := testhook.Dialer()(t.Context(), start(t).addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		fmt.Fprint(c, "POST /v1/submit HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{")
		answer, _ := io.ReadAll(c)
		if text := string(answer); !strings.HasPrefix(text, "HTTP/1.1 408") || !strings.Contains(text, "within 30s") {
			t.Errorf("got %s, want status 408 with the time limit", text)
		}
	})
}
