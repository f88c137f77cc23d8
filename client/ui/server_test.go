//go:build !quick

package ui

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A lab is a simulated cluster together with its page.
type lab struct {
	*replicatest.Cluster
	t      *testing.T
	server *Server
	origin string
	http   *http.Client
}

func newLab(t *testing.T, c *replicatest.Cluster, edit func(*Options)) *lab {
	o := Options{Client: pbftclient.FromConfig(c.Config), Host: "page.example"}
	if c.Admin != nil {
		o.Client.Key, o.Client.ClientID = c.Admin, request.AdminClient
	}
	if edit != nil {
		edit(&o)
	}
	s, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	ln, transport := testport.Listen(t), testport.Transport()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- s.Serve(ctx, ln) }()
	t.Cleanup(func() {
		cancel()
		transport.CloseIdleConnections()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return &lab{c, t, s, "http://" + ln.Addr().String(), &http.Client{Transport: transport}}
}

func (l *lab) open(method, path, body string) io.ReadCloser {
	l.t.Helper()
	r, _ := http.NewRequestWithContext(l.t.Context(), method, l.origin+path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+l.server.secret)
	response, err := l.http.Do(r)
	if err != nil {
		l.t.Fatal(err)
	}
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		l.t.Fatalf("%s: %s: %s", path, response.Status, text)
	}
	return response.Body
}

func call[T any](l *lab, method, path, body string) (value T) {
	l.t.Helper()
	r := l.open(method, path, body)
	defer r.Close()
	if err := json.NewDecoder(r).Decode(&value); err != nil {
		l.t.Fatal(err)
	}
	return value
}

// await waits until the page's verdict contains a text.
func (l *lab) await(text string) (o overview) {
	l.t.Helper()
	for range 100 {
		o = call[overview](l, "GET", "/api/overview", "")
		if strings.Contains(o.Verdict.Text, text) {
			return o
		}
		time.Sleep(pollInterval)
	}
	l.t.Fatalf("the verdict is %q with the problems %q, want %q", o.Verdict.Text, o.Problems, text)
	return o
}

// send submits an operation as the browser does, which names it if the cluster allows that.
func (l *lab) send(name, op string) submission {
	l.t.Helper()
	if call[overview](l, "GET", "/api/overview", "").Unnamed {
		name = ""
	}
	return call[submission](l, "POST", "/api/submit?name="+name, op)
}

func (l *lab) submit(op string) *diagram {
	l.t.Helper()
	n := l.send(rand.Text(), op).Batch
	time.Sleep(100 * time.Millisecond) // This lets the last messages arrive.
	return call[*diagram](l, "GET", fmt.Sprint("/api/request?batch=", n), "")
}

// measured counts the arrows of each kind whose two ends were timed.
func measured(d *diagram) string {
	counts := map[string]int{}
	for _, a := range d.Arrows {
		if a.Doubt == "" {
			counts[a.Kind]++
		}
	}
	return fmt.Sprint(counts)
}

func TestThePageShowsARequestAndThenAViewChange(t *testing.T) {
	for name, start := range map[string]func(testing.TB, int, string) *replicatest.Cluster{
		"with keys": replicatest.StartSigned, "without keys": replicatest.Start,
	} {
		t.Run(name, func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				c := start(t, 4, "state_machine: kv\n")
				testport.Spread(t, c.Config.Nodes, 10*time.Millisecond)
				l := newLab(t, c, nil)
				l.await("All 4 replicas are working")
				d := l.submit("put <b> \x1b\u202e")
				if got, want := measured(d), "map[commit:12 pre-prepare:3 prepare:12 reply:4 request:1]"; got != want {
					t.Errorf("the measured arrows are %s, want %s", got, want)
				}
				for _, a := range d.Arrows {
					if a.End-a.Start != 10000 {
						t.Errorf("the links take 10 ms, but the diagram has the arrow %+v", a)
					}
				}
				log := l.open("GET", "/api/log?from=1", "")
				line, _ := bufio.NewReader(log).ReadString('\n')
				_ = log.Close()
				if !strings.Contains(line, `"op":"put \u003cb\u003e \\x1b\\u202e","result":"OK"`) {
					t.Errorf("the log begins with %s, want the escaped operation and its result", line)
				}

				c.StopReplica(0)
				l.await("working with 3 of 4 replicas")
				time.Sleep(2 * pollInterval)
				d = call[*diagram](l, "GET", "/api/view-change", "")
				if d == nil || !strings.Contains(d.Summary, "Replica 1 took over as the primary from replica 0") ||
					!strings.Contains(d.Summary, "the primary stepped down") {
					t.Fatalf("the view change is %+v, want a handover from replica 0 to replica 1", d)
				}
				c.StopReplica(3)
				l.await("Only 2 of 4 replicas can be seen to vote")
			})
		})
	}
}

func TestTheLogIsBrowsedBackwardsAcrossTheEmptyBatchesOfAnEpoch(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := newLab(t, replicatest.StartSigned(t, 4, "ckpt_interval: 16\n"), nil)
		l.await("All 4 replicas are working")
		var want []string
		for i := range logPage + 5 {
			want = append(want, fmt.Sprint("request ", i))
			call[submission](l, "POST", "/api/submit", want[i])
		}
		admin := l.AdminClient()
		edit := pbftclient.SetValues(config.Value{Name: "max_clients", Value: "20000"})
		plan, err := admin.PlanEdit(t.Context(), edit, false)
		if err == nil {
			_, err = admin.Apply(t.Context(), plan)
		}
		if err == nil {
			err = admin.AwaitEpoch(t.Context(), 1)
		}
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * pollInterval)
		position := fmt.Sprint(*l.await("All 4 replicas are working").Executed + 1)
		for _, want := range [][]string{want[5:], append([]string{"This is the beginning of the log."}, want[:5]...)} {
			var got []string
			body := l.open("GET", "/api/log?before="+position, "")
			for decoder := json.NewDecoder(body); decoder.More(); {
				var line logLine
				if err := decoder.Decode(&line); err != nil {
					t.Fatal(err)
				}
				if got == nil {
					position = fmt.Sprintf("%d.%d", line.Batch, line.Index)
				}
				got = append(got, line.Notice+line.Op)
			}
			_ = body.Close()
			if !slices.Equal(got, want) {
				t.Fatalf("the page holds %q, want %q", got, want)
			}
		}
	})
}

func TestAReplicaThatHangsDelaysNothing(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "")
		l := newLab(t, c, nil)
		l.await("All 4 replicas are working")
		testport.Shape(t, c.Addr(3), testport.Link{Delay: 20 * time.Second})
		began := time.Now()
		d := l.submit("hello")
		if took := time.Since(began); took > time.Second || !d.Lanes[4].Silent {
			t.Errorf("the diagram took %v and has the lanes %+v, want at most 1s and replica 3 silent", took, d.Lanes)
		}
		o := l.await("working with 3 of 4 replicas")
		if len(o.Problems) != 1 || !strings.HasPrefix(o.Problems[0].Text, "Replica 3 at "+c.Addr(3)+" does not answer") ||
			!strings.Contains(o.Problems[0].Text, "cut off only from this machine") {
			t.Errorf("the problems are %q, want replica 3 reported as silent and possibly cut off", o.Problems)
		}
		testport.Shape(t, c.Addr(3), testport.Link{})
	})
}

func TestAKeyWithoutTheReadRightSeesNothing(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "")
		admin := newLab(t, c, nil)
		key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
		_, err := admin.server.client.Grant(t.Context(),
			pbftclient.Grant{Name: "alice", Key: request.Key(key[32:]), Rights: pbftclient.RightSubmit, IDs: 1})
		if err != nil {
			t.Fatal(err)
		}
		l := newLab(t, c, func(o *Options) { o.Client.Key, o.Client.ClientID = key, "alice" })
		l.await("The cluster refuses this key")
		_, err = getTrace(nil)(t.Context(), l.server.client.ReplicaConn(0))
		if err == nil || !strings.Contains(err.Error(), "PermissionDenied") {
			t.Errorf("asking for the trace returned %v, want PermissionDenied", err)
		}
	})
}

func TestOnlyThePageItselfMayUseTheKey(t *testing.T) {
	s := &Server{o: Options{Host: "page.example"}, secret: "secret"}
	const own, bearer = "127.0.0.1:8080", "Authorization: Bearer secret"
	for _, c := range []struct {
		name, host string
		headers    []string
		want       int
	}{
		{"the page", own, []string{bearer, "Origin: http://" + own, "Sec-Fetch-Site: same-origin"}, 404},
		{"the page, with its origin hidden", own, []string{bearer, "Origin: null", "Sec-Fetch-Site: same-origin"}, 404},
		{"a tunnel", "localhost:9", []string{bearer}, 404},
		{"IPv6", "[::1]:8080", []string{bearer}, 404},
		{"the name in --listen", "Page.Example", []string{bearer}, 404},
		{"another user", own, nil, 401},
		{"a wrong secret", own, []string{"Authorization: Bearer secre"}, 401},
		{"a rebound name", "other.example:8080", []string{bearer, "Origin: http://other.example:8080"}, 403},
		{"a name below localhost", "localhost.other.example", []string{bearer}, 403},
		{"another site", own, []string{bearer, "Origin: http://other.example"}, 403},
		{"another port", own, []string{bearer, "Sec-Fetch-Site: same-site"}, 403},
		{"a sandboxed frame", own, []string{bearer, "Origin: null"}, 403},
	} {
		// Outside the demo this route does not exist, so 404 means that the request passed the checks.
		r, w := httptest.NewRequest("POST", "http://"+c.host+"/api/replicas/0/stop", nil), httptest.NewRecorder()
		for _, h := range c.headers {
			name, value, _ := strings.Cut(h, ": ")
			r.Header.Set(name, value)
		}
		s.handler().ServeHTTP(w, r)
		policy := strings.Split(w.Header().Get("Content-Security-Policy"), "; ")
		if w.Code != c.want || !slices.Contains(policy, "frame-ancestors 'none'") {
			t.Errorf("%s: the status is %d and the policy %q, want status %d", c.name, w.Code, policy, c.want)
		}
	}
}

func TestAPortAloneMeansLoopback(t *testing.T) {
	for listen, want := range map[string]string{
		"8080": "127.0.0.1:8080", ":8080": "127.0.0.1:8080", "[::1]:0": "[::1]:0", "localhost:1": "localhost:1",
		"": "", "localhost": "", "localhost:65536": "", "http://localhost:80": "",
	} {
		got, _, err := ParseAddress(listen)
		if got != want || (err != nil) != (want == "") {
			t.Errorf("ParseAddress(%q) = %q, %v; want %q", listen, got, err, want)
		}
	}
}
