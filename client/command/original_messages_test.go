//go:build !quick

package command

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// replicas holds four HTTP servers that stand in for replicas, and the messenger that talks to them.
type replicas struct {
	*messenger
	testbed *testbed

	mu       sync.Mutex
	log      []string // the requests received, each as a replica's index followed by the path
	times    map[float64]bool
	contents []orderRequest
}

// newReplicas starts the servers. answer writes the response of replica i to POST /request.
func newReplicas(
	t *testing.T, timeout time.Duration, answer func(r *replicas, i int, w http.ResponseWriter),
) *replicas {
	r := &replicas{testbed: newTestbed(""), times: map[float64]bool{}}
	c := &cluster{cfg: &config.Config{NetworkTimeout: timeout, RetryTimesBeforeViewChange: 2}}
	for i := range 4 {
		s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.log = append(r.log, fmt.Sprintf("%d%s", i, q.URL.Path))
			if q.URL.Path == "/request" {
				var o orderRequest
				if err := json.NewDecoder(q.Body).Decode(&o); err != nil {
					t.Errorf("decoding the request body: %v", err)
				}
				r.contents = append(r.contents, o)
				r.times[o.Timestamp] = true
				answer(r, i, w)
			}
		})}
		ln := testport.Listen(t)
		go func() { _ = s.Serve(ln) }()
		t.Cleanup(func() { _ = s.Close() })
		c.addrs = append(c.addrs, ln.Addr().String())
	}
	r.messenger = &messenger{
		p: &r.testbed.program, c: c, client: "0", url: "http://localhost:1/reply", tally: newTally(quorum.Everybody(4), 0),
		http: http.Client{Transport: testport.Transport()},
	}
	return r
}

// reply delivers matching replies from two replicas for message 3.
func (r *replicas) reply(t *testing.T, more string) {
	for i := range 2 {
		said, err := parseReply([]byte(replyBody(i, more)))
		if err != nil {
			t.Error(err)
			return
		}
		r.tally.add(said)
	}
}

func TestASilentReplicaIsLeftAfterRetries(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := newReplicas(t, 20*time.Millisecond, func(r *replicas, i int, _ http.ResponseWriter) {
			if i == 1 {
				r.reply(t, "")
			}
		})
		if err := r.sendOne(t.Context(), 3); err != nil {
			t.Fatal(err)
		}
		const change = "/view_change_request"
		want := "0/request 0/request 0" + change + " 1" + change + " 2" + change + " 3" + change + " 1/request"
		if got := strings.Join(r.log, " "); got != want {
			t.Errorf("sent %s\nwant %s", got, want)
		}
		if len(r.times) != 3 {
			t.Errorf("%d attempts have %d distinct timestamps, want 3", len(r.contents), len(r.times))
		}
		if o := r.contents[0]; o.ID != [2]uint64{0, 3} || o.Data != "3" || o.ClientURL != r.url {
			t.Errorf("got the request %+v, want message 3 of client 0 with its reply URL", o)
		}
		text := r.testbed.stderr.String()
		if strings.Count(text, "client 0: message 3 sent fail") != 2 ||
			!strings.HasSuffix(text, "client 0: message 3 sent successfully\n") {
			t.Errorf("want two failures and then a success in the log, got:\n%s", text)
		}
	})
}

func TestRepliesToAnEarlierAttemptCount(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := newReplicas(t, time.Minute, func(r *replicas, _ int, w http.ResponseWriter) {
			r.reply(t, "") // The replies arrive even though the POST fails.
			w.WriteHeader(http.StatusServiceUnavailable)
		})
		if err := r.sendOne(t.Context(), 3); err != nil || len(r.contents) != 1 {
			t.Errorf("got %d requests and error %v, want one request and no error", len(r.contents), err)
		}
	})
}

func TestAMessageEndsOnceEnoughReplicasRefuseItPermanently(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		for code, exit := range map[int]int{400: exitRefused, 409: exitReused, 410: exitExpired} {
			r := newReplicas(t, time.Minute, func(_ *replicas, _ int, w http.ResponseWriter) {
				w.WriteHeader(code)
				fmt.Fprint(w, `{"code":"X","message":"because"}`)
			})
			err := r.sendOne(t.Context(), 3)
			if exitCode(t.Context(), err) != exit || !strings.Contains(err.Error(), "because") {
				t.Errorf("status %d: error %v, want exit code %d", code, err, exit)
			}
			want := "0/request 1/request"
			if exit == exitRefused { // It takes a quorum to show that a request was not executed.
				want += " 2/request"
			}
			if got := strings.Join(r.log, " "); got != want { // There must be no request for a view change.
				t.Errorf("status %d: sent %s, want only enough requests to confirm the refusal", code, got)
			}
		}
	})
}

func TestMessagesSkipNumbersThatOthersHaveUsed(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := newReplicas(t, time.Minute, func(r *replicas, _ int, w http.ResponseWriter) {
			if r.contents[len(r.contents)-1].ID[1] < 3 {
				w.WriteHeader(http.StatusConflict)
				return
			}
			r.reply(t, "")
		})
		if err := r.sendFrom(t.Context(), 2, 1); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(r.log, " "); got != "0/request 1/request 0/request" {
			t.Errorf("sent %s, want two refusals and the next number, and no complaint", got)
		}
		if text := r.testbed.stderr.String(); !strings.Contains(text, "message 2 was not executed") ||
			!strings.HasSuffix(text, "message 3 sent successfully\n") {
			t.Errorf("want message 2 skipped and message 3 sent in the log, got:\n%s", text)
		}
	})
}

func TestOutcomesOtherThanExecutionAreErrors(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		for status, exit := range map[string]int{"OK": exitOK, "EXPIRED": exitExpired, "REJECTED": exitReused} {
			r := newReplicas(t, time.Minute, func(r *replicas, _ int, _ http.ResponseWriter) {
				r.reply(t, `, "status": "`+status+`"`)
			})
			if err := r.sendOne(t.Context(), 3); exitCode(t.Context(), err) != exit {
				t.Errorf("%s: error %v, want exit code %d", status, err, exit)
			}
		}
	})
}

// onWrite calls f at the first write.
type onWrite struct {
	once sync.Once
	f    func()
}

func (o *onWrite) Write(b []byte) (int, error) {
	o.once.Do(o.f)
	return len(b), nil
}

func TestAnInterruptEndsEveryWait(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		ln := testport.Listen(t)
		defer ln.Close()
		gone := testport.Reserve(t) // Nothing listens on this port.
		file := filepath.Join(t.TempDir(), "pbft.yaml")
		text := fmt.Sprintf("nodes: [{host: 127.0.0.1, port: %d, peer_port: 1}]\nclients: [{host: 127.0.0.1, port: %d}]\n",
			gone, ln.Addr().(*net.TCPAddr).Port)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		signals := make(chan os.Signal, 1)
		b := newTestbed("")
		b.signals = signals
		b.program.stderr = &onWrite{f: func() { signals <- syscall.SIGINT }}
		b.listen = func(string, string) (net.Listener, error) { return ln, nil }
		b.want(t, 130, "-c", file, "-id", "0", "-nm", "5")
	})
}

func TestPortInUseIsNamed(t *testing.T) {
	b := newTestbed("")
	b.listen = func(_, addr string) (net.Listener, error) { return nil, errors.New("listen tcp " + addr + ": in use") }
	b.want(t, exitFailed, "-c", sample, "-id", "1")
	if !strings.Contains(b.stderr.String(), "localhost:20002: in use (is this client already running?") {
		t.Errorf("stderr is %q, want an error that names the port", &b.stderr)
	}
}
