package gateway

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
)

func TestBodiesOverTheLimitAreRefused(t *testing.T) {
	p := start(t)
	big := strings.Repeat("a", 2<<20+1)
	for name, body := range map[string]io.Reader{
		"with length": strings.NewReader(big),
		"chunked":     io.MultiReader(strings.NewReader(big)), // MultiReader hides the length.
	} {
		// The server may hang up while the body is still being written.
		a, err := p.try("POST", "/request", body)
		var broken *net.OpError
		if errors.As(err, &broken) {
			continue
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if a.status != 413 || !strings.Contains(a.body, "2097152") {
			t.Errorf("%s: got %d %s, want 413 with the limit", name, a.status, a.body)
		}
	}
	if a := p.curl(t, "/request", `{"id":[1,2],"data":"x"}`); a.status != 200 {
		t.Errorf("a valid request afterwards: got %d %s, want 200", a.status, a.body)
	}
	if n := p.server.port.BodyBytes(); n != 0 {
		t.Errorf("%d bytes of bodies are still counted", n)
	}
}

// The client stops sending once it is over the limit, so it is certain to see the response.
func TestLargeBodyIsAnsweredBeforeItIsRead(t *testing.T) {
	p := start(t)
	for name, request := range map[string]string{
		"with length": "POST /request HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999\r\n\r\n",
		"chunked": "POST /request HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n200001\r\n" +
			strings.Repeat("a", 2<<20+1) + "\r\n",
	} {
		c, err := net.Dial("tcp", p.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := io.WriteString(c, request); err != nil {
			t.Fatal(err)
		}
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		resp.Body.Close()
		if resp.StatusCode != 413 {
			t.Errorf("%s: got %s, want 413", name, resp.Status)
		}
	}
}
