//go:build linux

package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

var someValue = strings.Repeat("v", valueBytes)

// dialFake returns the one caller of a load with JSON, whose server stands in for the named system.
func dialFake(t *testing.T, server *httptest.Server, system string, reads bool) caller {
	t.Helper()
	l := &targetLoad{target: target{Endpoint: server.Listener.Addr().String(), HTTP: server.URL}}
	l.shape = shape{Plain: plainJSON, Reads: reads}

	dial := l.dialProxy
	if system == "etcd" {
		dial = l.dialPlainEtcd
	}
	call, err := dial()
	if err != nil {
		t.Fatal(err)
	}
	return call
}

func TestOnlyTheRightAnswerInJSONCounts(t *testing.T) {
	const executed = `{"status":"OK","result":"OK","idempotency_key":"KEY","repeated":false}`
	found := `{"kvs":[{"value":"` + base64.StdEncoding.EncodeToString([]byte(someValue)) + `"}]}`
	refusal := "ERROR " + someValue[len("ERROR "):]

	for _, c := range []struct {
		system, path, answer string
		code                 int // code is the HTTP status, if that is not 200.
		counts               bool
	}{
		{system: "pbft", path: "/request", answer: executed, counts: true},
		{system: "pbft", path: "/request", answer: executed, code: http.StatusTooManyRequests},
		{system: "pbft", path: "/request", answer: strings.Replace(executed, "OK", "EXPIRED", 1)},
		{system: "pbft", path: "/request", answer: strings.Replace(executed, `"result":"OK"`, `"result":"ERROR"`, 1)},
		{system: "pbft", path: "/request", answer: strings.Replace(executed, "false", "true", 1)},
		{system: "pbft", path: "/request", answer: `{"status":"OK","result":"OK"}`},
		{system: "pbft", path: "/read", answer: `{"status":"OK","result":"` + someValue + `"}`, counts: true},
		{system: "pbft", path: "/read", answer: `{"status":"OK","result":"NOT_FOUND"}`},
		{system: "pbft", path: "/read", answer: `{"status":"OK","result":"` + refusal + `"}`},
		{system: "etcd", path: "/v3/kv/put", answer: `{"header":{"revision":"2"}}`, counts: true},
		{system: "etcd", path: "/v3/kv/put", answer: `{}`},
		{system: "etcd", path: "/v3/kv/range", answer: found, counts: true},
		{system: "etcd", path: "/v3/kv/range", answer: `{"header":{"revision":"2"}}`},
	} {
		routes := http.NewServeMux()
		routes.HandleFunc("POST "+c.path, func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(max(c.code, http.StatusOK))
			fmt.Fprint(w, strings.Replace(c.answer, "KEY", r.Header.Get("Idempotency-Key"), 1))
		})
		server := httptest.NewServer(routes)

		reads := c.path == "/read" || c.path == "/v3/kv/range"
		err := dialFake(t, server, c.system, reads)(t.Context(), key(7), someValue)
		if (err == nil) != c.counts {
			t.Errorf("%+v: got the error %v", c, err)
		}
		server.Close()
	}
}

func TestPutsShareAConnectionButNoIdempotencyKey(t *testing.T) {
	const puts = 3
	idempotencyKeys := make(chan string, puts)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if want := `{"data":"put k00007 ` + someValue + `"}`; string(body) != want {
			t.Errorf("got the body %s, want %s", body, want)
		}

		idempotencyKeys <- r.Header.Get("Idempotency-Key")
		fmt.Fprintf(w, `{"status":"OK","result":"OK","idempotency_key":%q}`, r.Header.Get("Idempotency-Key"))
	}))

	var connections atomic.Int64
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	server.Start()
	defer server.Close()

	put := dialFake(t, server, "pbft", false)
	used := []string{""} // A put without a key is as wrong as one that repeats a key.
	for range puts {
		if err := put(t.Context(), key(7), someValue); err != nil {
			t.Fatal(err)
		}

		latest := <-idempotencyKeys
		if slices.Contains(used, latest) {
			t.Errorf("got the idempotency key %q, want a new one", latest)
		}
		used = append(used, latest)
	}

	if n := connections.Load(); n != 1 {
		t.Errorf("the puts opened %d connections, want 1", n)
	}
}

// fakeStub answers every put as executed for the first time, and then lets change alter the answer.
type fakeStub struct {
	pbftv1.ClientServiceClient
	change func(*pbftv1.SubmitResponse)
}

func (s fakeStub) Submit(
	_ context.Context, put *pbftv1.SubmitRequest, _ ...grpc.CallOption,
) (*pbftv1.SubmitResponse, error) {
	answer := &pbftv1.SubmitResponse{
		Status:         pbftv1.ReplyStatus_REPLY_STATUS_OK,
		Result:         []byte("OK"),
		IdempotencyKey: put.IdempotencyKey,
	}
	s.change(answer)
	return answer, nil
}

func TestOnlyTheRightAnswerToAPutInGRPCCounts(t *testing.T) {
	for name, change := range map[string]func(*pbftv1.SubmitResponse){
		"right":       func(*pbftv1.SubmitResponse) {},
		"expired":     func(a *pbftv1.SubmitResponse) { a.Status = pbftv1.ReplyStatus_REPLY_STATUS_EXPIRED },
		"refused":     func(a *pbftv1.SubmitResponse) { a.Result = []byte("ERROR") },
		"without key": func(a *pbftv1.SubmitResponse) { a.IdempotencyKey = nil },
		"repeated":    func(a *pbftv1.SubmitResponse) { a.Repeated = new(true) },
	} {
		err := proxyGRPC{writes: fakeStub{change: change}}.put(t.Context(), key(7), someValue)
		if (err == nil) != (name == "right") {
			t.Errorf("%s: got the error %v", name, err)
		}
	}
}

func TestTheLoadsThroughTheProxyHaveClustersOfTheirOwn(t *testing.T) {
	first := shapesNamed("proxy")[0]
	for _, s := range shapes {
		if s.sameSystems(first) != (strings.Contains(s.Name, "proxy") && !s.Large) { // Large loads run apart.
			t.Errorf("%q is in the wrong set, or has the wrong name for --only", s.Name)
		}
	}
}
