package httpguard

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// The caller reads nothing until it has sent more than the sockets can hold, as Python's does.
func TestARefusalReachesACallerThatSendsItsWholeRequestFirst(t *testing.T) {
	server := httptest.NewServer(Linger(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		http.Error(w, "too large", http.StatusRequestEntityTooLarge)
	})))
	defer server.Close()

	const size = 32 << 20
	for name, sent := range map[string]int{"all is sent": size, "the caller waits": 0} {
		conn, err := net.Dial("tcp", server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", size)
		if _, err := conn.Write(make([]byte, sent)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		text, err := io.ReadAll(response.Body)
		if response.ContentLength < 0 || string(text) != "too large\n" {
			t.Errorf("%s: got %s with the length %d, %q and %v", name, response.Status, response.ContentLength, text, err)
		}
		response.Body.Close()
		conn.Close()
	}
}

// curl drops a response whose stream is reset while it is still sending.
func TestARefusalOverHTTP2FollowsTheRestOfTheRequestUnlessTheCallIsDuplex(t *testing.T) {
	for _, duplex := range []bool{false, true} {
		body := strings.NewReader("the rest")
		request := httptest.NewRequest(http.MethodPost, "/", body)
		request.ProtoMajor = 2

		response := httptest.NewRecorder()
		Linger(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if duplex {
				_ = http.NewResponseController(w).EnableFullDuplex() // The recorder does not support it.
			}
			http.NotFound(w, r)
		})).ServeHTTP(response, request)

		if (body.Len() > 0) != duplex || response.Code != http.StatusNotFound {
			t.Errorf("duplex %v: got %d, with %d bytes unread", duplex, response.Code, body.Len())
		}
	}
}

func TestARefusalOverHTTP2ReachesACallerThatHasPaused(t *testing.T) {
	server := httptest.NewUnstartedServer(Linger(http.NotFoundHandler()))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()

	unending, feed := io.Pipe()
	defer func() { _ = feed.Close() }()
	response, err := server.Client().Post(server.URL, "text/plain", unending)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusNotFound || response.ProtoMajor != 2 {
		t.Errorf("got %s over %s", response.Status, response.Proto)
	}
}
