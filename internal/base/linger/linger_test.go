package linger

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
	server := httptest.NewServer(Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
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

// Such a caller stops sending, and waits for the end of the response.
func TestARefusalOverHTTP2EndsWithoutTheRestOfTheRequest(t *testing.T) {
	body := strings.NewReader("the rest")
	request := httptest.NewRequest(http.MethodPost, "/", body)
	request.ProtoMajor = 2

	Handler(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), request)
	if body.Len() == 0 {
		t.Error("the handler has waited for the rest of the request")
	}
}
