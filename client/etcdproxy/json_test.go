//go:build !quick

package etcdproxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// send sends a POST if there is a body, and otherwise a GET. header holds pairs of name and value.
func (r *running) send(path, body string, header ...string) *http.Response {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	q := must(http.NewRequestWithContext(r.t.Context(), method, "http://"+r.addr+path, strings.NewReader(body)))(r.t)
	for i := 0; i < len(header); i += 2 {
		q.Header.Set(header[i], header[i+1])
	}
	q.Host = q.Header.Get("Host")
	answer := must(testport.Transport().RoundTrip(q))(r.t)
	r.t.Cleanup(func() { answer.Body.Close() })
	return answer
}

func (r *running) want(status int, text, path, body string, header ...string) {
	r.t.Helper()
	answer := r.send(path, body, header...)
	got := string(must(io.ReadAll(answer.Body))(r.t))
	if answer.StatusCode != status || !strings.Contains(got, text) {
		r.t.Errorf("%s with %q: got %d %s, want %d with %s", path, header, answer.StatusCode, got, status, text)
	}
}

func TestEtcdsJSONPaths(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		events := bufio.NewReader(p.send("/v3/watch", `{"create_request":{"key":"aw=="}}`).Body)
		p.want(200, `"revision":"2"`, "/v3/kv/put", `{"key":"aw==","value":"dg==","unknown":1}`)
		for _, want := range []string{`"created":true`, `"value":"dg=="`} {
			if line := must(events.ReadString('\n'))(t); !strings.Contains(line, want) {
				t.Errorf("the watch sent %s, want %s", line, want)
			}
		}
		p.want(200, `"mod_revision":"2"`, "/v3beta/kv/range", `{"key":"aw=="}`)
		p.want(400, "etcdserver: key is not provided", "/v3/kv/range", `{}`)
		p.want(200, `"TTL":"60"`, "/v3/lease/grant", `{"ID":7,"TTL":60}`)
		p.want(200, `"TTL":"60"`, "/v3/lease/keepalive", `{"ID":7}`)
		p.want(200, "http://"+p.addr, "/v3/cluster/member/list", `{}`)
		p.want(501, "pbft grant", "/v3/auth/user/list", `{}`)
		p.want(200, `"etcdserver":"3.7.0"`, "/version", "")
		p.want(200, `"health":"true"`, "/health", "")
	})
}

func TestAHealthCheckNeedsNoHostHeader(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		conn := must(testport.Dial(t.Context(), l.start().addr))(t)
		defer conn.Close()
		must(io.WriteString(conn, "GET /health HTTP/1.0\r\n\r\n"))(t)
		if line := must(bufio.NewReader(conn).ReadString('\n'))(t); !strings.Contains(line, " 200 ") {
			t.Errorf("got the status line %q, want 200", line)
		}
	})
}

func TestWebPagesCannotUseTheProxy(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		const put = `{"key":"aw=="}`
		p := l.start()
		p.want(403, "web pages", "/v3/kv/put", put, "Origin", "https://other.example")
		p.want(403, "web pages", "/v3/kv/put", put, "Origin", "null")
		p.want(403, "web pages", "/health", "", "Sec-Fetch-Site", "cross-site")
		p.want(403, "rebound.example", "/v3/kv/put", put, "Host", "rebound.example")
		p.want(200, `"revision":"2"`, "/v3/kv/put", put, "Host", "LocalHost:2379")
		p.want(200, "true", "/health", "", "Sec-Fetch-Site", "none")

		// A balancer's checks have the name by which it knows the proxy.
		for _, path := range []string{"/health", "/livez", "/readyz", "/readyz/linearizable_read"} {
			p.want(200, "", path, "", "Host", "proxy-a.example.com")
		}
		p.want(403, "rebound.example", "/metrics", "", "Host", "rebound.example")
	})
}

func TestAJSONStreamMayPauseOnlyBetweenMessages(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		create := `{"create_request":{"key":"aw=="}` + strings.Repeat(" ", 4*smallBytes) + "}"
		finished := bufio.NewReader(p.send("/v3/watch", create).Body)
		conn := must(testport.Dial(t.Context(), p.addr))(t)
		defer conn.Close()
		must(io.WriteString(conn, "POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99999\r\n\r\n"+create))(t)
		open := bufio.NewReader(must(http.ReadResponse(bufio.NewReader(conn), nil))(t).Body)
		time.Sleep(2 * bodyTimeout)
		p.put("k", "v")
		for _, events := range []*bufio.Reader{finished, open} {
			must(events.ReadString('\n'))(t)
			if line := must(events.ReadString('\n'))(t); !strings.Contains(line, `"value":"dg=="`) {
				t.Errorf("after a pause, the watch sent %s, want the event", line)
			}
		}
		must(io.WriteString(conn, create[:len(create)-1]))(t)
		must(0, conn.SetDeadline(time.Now().Add(2*bodyTimeout)))(t)
		must(io.ReadAll(open))(t)
	})
}

func TestWhatJSONCallersSeeWithoutAQuorum(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p, leader := l.start(), []string{"Grpc-Metadata-Hasleader", "true"}
		p.put("k", "v")
		p.want(200, "[+]linearizable_read ok", "/readyz?verbose", "")
		p.want(200, "etcd_server_has_leader 1", "/metrics", "")
		p.want(200, `"OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1`, "/metrics", "")
		watch := p.send("/v3/watch", `{"create_request":{"key":"aw=="}}`, leader...)
		l.StopReplica(2)
		l.StopReplica(3)
		p.want(200, `"value":"dg=="`, "/v3/kv/range", `{"key":"aw==","serializable":true}`)
		if text := string(must(io.ReadAll(watch.Body))(t)); !strings.Contains(text, "no leader") {
			t.Errorf("the watch sent %s, want no leader", text)
		}
		p.want(503, "no leader", "/v3/kv/range", `{"key":"aw=="}`, leader...)
		p.want(503, "timed out", "/v3/cluster/member/list", `{"linearizable":true}`)
		p.want(503, "[-]linearizable_read", "/readyz/linearizable_read", "")
		p.want(200, "ok", "/readyz?exclude=linearizable_read", "")
		p.want(200, "ok", "/livez/serializable_read", "")
		p.want(200, "true", "/health?serializable=true", "")
		p.want(200, "etcd_server_has_leader 0", "/metrics", "")
		p.want(503, "RAFT NO LEADER", "/health", "")
		const stale = `{"compare":[{"key":"aw=="}],"failure":[{"request_range":{"key":"aw==","serializable":true}}]`
		p.want(200, `"value":"dg=="`, "/v3/kv/txn", stale+"}")
		p.want(503, "timed out", "/v3/kv/txn", stale+`,"success":[{"request_range":{"key":"aw=="}}]}`)
		p.want(503, "timed out", "/v3/kv/txn", `{"compare":[{"key":"aw=="}]}`)
		p.want(503, "no leader", "/v3/lease/keepalive", `{"ID":7}`)
		wantRevisions(t, p.watch(t.Context(), &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 1}), 2, 2)
		p.want(400, "future revision", "/v3/kv/range", `{"key":"aw==","range_end":"AA==","revision":9,"serializable":true}`)
		l.StopReplica(1)
		p.want(503, "RANGE ERROR:etcdserver: request timed out", "/health?serializable=true", "")
		p.want(503, "[-]serializable_read", "/livez/serializable_read", "")
		p.want(200, "ok", "/livez", "")
		p.want(503, "timed out", "/v3/kv/range", `{"key":"aw==","serializable":true}`)
	})
}

func TestCallsOverWebSocket(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		d := websocket.Dialer{NetDial: func(_, addr string) (net.Conn, error) { return testport.Dial(t.Context(), addr) }}
		open := func(path, origin string) (*websocket.Conn, error) {
			c, _, err := d.Dial("ws://"+p.addr+path, http.Header{"Origin": {"http://" + origin}})
			return c, err
		}
		exchange := func(c *websocket.Conn, send, want string) {
			t.Helper()
			must(0, c.WriteMessage(websocket.TextMessage, []byte(send)))(t)
			if _, got, err := c.ReadMessage(); !strings.Contains(string(got), want) {
				t.Fatalf("got %s, %v, want %s", got, err, want)
			}
		}
		if _, err := open("/v3/watch", "other.example:80"); err == nil {
			t.Error("a web page could open a WebSocket")
		}
		watch := must(open("/v3/watch", p.addr))(t)
		for range 5 { // The limit on a body applies to each message.
			exchange(watch, strings.Repeat(" ", 1<<20)+`{"create_request":{"key":"aw=="}}`, `"created":true`)
		}
		time.Sleep(bodyTimeout + time.Second)
		exchange(must(open("/v3/kv/put", p.addr))(t), `{"key":"aw==","value":"dg=="}`, `"revision":"2"`)
		exchange(watch, "", `"value":"dg=="`)
		p.want(200, "mvcc_watcher_total 5", "/metrics", "")
		must(0, watch.Close())(t)
		time.Sleep(time.Second)
		p.want(200, "mvcc_watcher_total 0", "/metrics", "")
	})
}

func TestCallersCannotInventVersionsForTheMetrics(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		for _, version := range []string{"3.5", "3.500", "other"} {
			p.want(200, "", "/v3/kv/range", `{"key":"aw=="}`, "Grpc-Metadata-Client-Api-Version", version)
		}
		p.want(200, `etcd_server_client_requests_total{client_api_version="3.5",type="unary"} 1`, "/metrics", "")
		p.want(200, `etcd_server_client_requests_total{client_api_version="unknown",type="unary"} 2`, "/metrics", "")
	})
}
