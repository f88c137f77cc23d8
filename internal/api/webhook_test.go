package api

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// listener collects what is POSTed to it.
type listener struct {
	*httptest.Server
	bodies chan string
}

func listen(t *testing.T) *listener {
	l := &listener{bodies: make(chan string, 2048)}
	l.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		if err != nil || r.Method != http.MethodPost || r.Header.Get("Content-Type") != "application/json" {
			t.Errorf("got a %s with Content-Type %q, want a POST of JSON; error: %v",
				r.Method, r.Header.Get("Content-Type"), err)
		}
		l.bodies <- r.URL.Path + " " + string(b)
	}))
	t.Cleanup(l.Close)
	return l
}

func TestPostingAsJSON(t *testing.T) {
	s := start(t, Options{Index: 2})
	base := Reply{
		View: 1, Client: "12", Number: 3, URL: "http://localhost/", ClientTime: request.NoClientTime, Op: []byte("op"),
		Execution: Execution{Result: request.Result{N: 9, Status: request.StatusOK, Value: []byte("r")}},
	}
	for _, c := range []struct {
		name   string
		change func(*Reply)
		want   string
	}{
		{"plain", func(*Reply) {},
			`{"index":2,"view":1,"proposal":{"id":[12,3],"client_url":"http://localhost/","data":"op"},"type":"reply",` +
				`"seq":9,"status":"OK","result":"r"}`},
		{"client id that is not a number", func(p *Reply) { p.Client = `al"ice` }, `"id":["al\"ice",3]`},
		{"client id with leading zeros", func(p *Reply) { p.Client = "007" }, `"id":["007",3]`},
		{"client beyond 2^53", func(p *Reply) { p.Client = "9007199254740992" }, `"id":["9007199254740992",3]`},
		{"operation that is not text", func(p *Reply) { p.Op = []byte{0xff} }, `"data_base64":"/w=="},`},
		{"result that is not text", func(p *Reply) { p.Execution.Result.Value = []byte{0xff} },
			`"status":"OK","result_base64":"/w=="}`},
		{"refusal", func(p *Reply) { p.Execution.Result.Value = []byte("ERROR no") },
			`"status":"REFUSED","result":"ERROR no"}`},
		{"no result", func(p *Reply) { p.Execution.Result.Tombstone = true },
			`"status":"RESULT_GONE","warning":"the write was executed, but its result is gone`},
		{"rejected", func(p *Reply) { p.Execution.Result.Status = request.StatusRejected }, `"status":"REJECTED"}`},
		{"round time", func(p *Reply) { p.ClientTime = math.Float64bits(1.7e9) }, `"timestamp":1700000000,`},
		{"tiny time", func(p *Reply) { p.ClientTime = math.Float64bits(-1e-7) }, `"timestamp":-1e-07,`},
		{"infinite time", func(p *Reply) { p.ClientTime = math.Float64bits(math.Inf(1)) }, `"http://localhost/","data"`},
	} {
		p := base
		c.change(&p)
		if got := string(s.replyBody(&p)); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s does not contain %s", c.name, got, c.want)
		}
	}
}

func TestAReplyNeverPassesABeginningOffAsTheResult(t *testing.T) {
	s := start(t, Options{})
	const isGone = `"repeated":true,"warning":"the write was executed, but its result is gone`
	for _, c := range []struct{ op, beginning, want string }{
		{"put k v", "ERROR z\xc3", `"status":"REFUSED","result":"ERROR z... [the rest of this result is gone]","repeated"`},
		{"cas k a b", "MISMATCH a", `"status":"REFUSED",` + isGone},
		{"get k", "MISMATCH a", `"status":"RESULT_GONE",` + isGone},
		{"get k", "ERROR z", `"status":"RESULT_GONE",` + isGone},
		{"get k", "\xff\x00", `"result_beginning_base64":"/wA="`},
	} {
		gone := request.Result{Status: request.StatusOK, Tombstone: true}
		e := Execution{Result: gone, Beginning: []byte(c.beginning), Repeated: true}
		if got := string(s.replyBody(&Reply{Op: []byte(c.op), Execution: e})); !strings.Contains(got, c.want) {
			t.Errorf("%q: %s does not contain %s", c.beginning, got, c.want)
		}
	}
}

func TestHostsThatAreNotAllowedAreNotCalled(t *testing.T) {
	p := start(t, Options{LoopbackReplies: true})
	for _, u := range []string{"http://example.com/", "ftp://localhost/", "http://u@localhost/", "::", ""} {
		p.Post(&Reply{URL: u})
	}
	p.poster.mu.Lock()
	defer p.poster.mu.Unlock()
	if n := len(p.poster.hosts); n != 0 {
		t.Errorf("%d hosts are being called, want 0", n)
	}
}

// newSink returns a poster that stops when the test ends, and a function that makes a post for a host.
func newSink(t *testing.T) (*poster, func(host string, n int) post) {
	t.Helper()
	p := newPoster(time.Minute, slog.New(slog.DiscardHandler))
	t.Cleanup(p.stop)
	return p, func(host string, n int) post {
		u, err := url.Parse("http://" + host + "/" + fmt.Sprint(n))
		if err != nil {
			t.Fatal(err)
		}
		return post{url: u, body: []byte("{}")}
	}
}

func TestSilentHostHoldsUpNobodyElse(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // The kernel accepts connections, but nobody answers.
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	l := listen(t)
	p, make := newSink(t)
	for i := range 100 {
		p.add(make(silent.Addr().String(), i))
	}
	for i := range 20 {
		p.add(make(l.Listener.Addr().String(), i))
	}
	for range 20 {
		<-l.bodies
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if h := p.hosts[postKey(make(silent.Addr().String(), 0).url)]; h.active != maxHostPosts ||
		len(h.queue) != 100-maxHostPosts {
		t.Errorf("the silent host has %d POSTs in flight and %d queued, want maxHostPosts and the rest",
			h.active, len(h.queue))
	}
}

func TestFullQueueDropsTheOldest(t *testing.T) {
	block := make(chan struct{})
	var mu sync.Mutex
	var paths []string
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		<-block
		mu.Lock()
		defer mu.Unlock()
		paths = append(paths, r.URL.Path)
	}))
	defer s.Close()
	p, mk := newSink(t)
	host := s.Listener.Addr().String()
	const more = 10
	for i := range maxHostPosts + maxHostQueued + more {
		p.add(mk(host, i))
	}
	if _, _, dropped := p.counts(); dropped != more {
		t.Errorf("%d dropped, want %d", dropped, more)
	}
	p.mu.Lock()
	oldest := p.hosts[postKey(mk(host, 0).url)].queue[0].url.Path
	p.mu.Unlock()
	if want := fmt.Sprint("/", maxHostPosts+more); oldest != want {
		t.Errorf("the oldest queued reply is %s, want %s", oldest, want)
	}
	close(block)
}

func TestAllQueuesTogetherAreBounded(t *testing.T) {
	p, mk := newSink(t)
	p.active = maxPosts // No worker is free.
	large := func(host string) post {
		x := mk(host, 1)
		x.body = make([]byte, 1<<20)
		return x
	}
	p.add(mk("127.0.0.1:1", 1))
	for range maxPostBytes>>20 + 5 {
		p.add(large("127.0.0.1:2"))
	}
	p.mu.Lock()
	if p.bytes > maxPostBytes || len(p.hosts["localhost:1"].queue) != 1 || p.dropped != 6 {
		t.Errorf("%d bytes are queued and %d POSTs were dropped; want at most maxPostBytes, and only 6 large POSTs dropped",
			p.bytes, p.dropped)
	}
	p.active = 0
	p.mu.Unlock()
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	l := listen(t)
	s := httptest.NewServer(http.RedirectHandler(l.URL+"/stolen", http.StatusTemporaryRedirect))
	defer s.Close()
	p, mk := newSink(t)
	if err := p.deliver(mk(s.Listener.Addr().String(), 1)); err == nil || !strings.Contains(err.Error(), "307") {
		t.Errorf("got %v, want an error with status 307", err)
	}
	if len(l.bodies) != 0 {
		t.Error("the redirect was followed")
	}
}

func TestLongAnswerIsNotRead(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b := make([]byte, 32<<10)
		for r.Context().Err() == nil {
			if _, err := w.Write(b); err != nil {
				return
			}
		}
	}))
	defer s.Close()
	p, mk := newSink(t)
	if err := p.deliver(mk(s.Listener.Addr().String(), 1)); err != nil {
		t.Error(err)
	}
}

func TestHostsAreForgottenWhenIdle(t *testing.T) {
	l := listen(t)
	p, mk := newSink(t)
	for i := range 50 {
		p.add(mk(l.Listener.Addr().String(), i))
	}
	for range 50 {
		<-l.bodies
	}
	p.wg.Wait()
	sent, failed, dropped := p.counts()
	if len(p.hosts) != 0 || p.bytes != 0 || p.active != 0 || sent != 50 || failed+dropped != 0 {
		t.Errorf("got hosts %v, %d bytes, %d active, %d sent, %d failed and %d dropped; want 50 sent and nothing else",
			p.hosts, p.bytes, p.active, sent, failed,
			dropped)
	}
}

func TestStopCutsDeliveriesOff(t *testing.T) {
	entered := make(chan struct{})
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(entered)
		_, _ = io.Copy(io.Discard, r.Body) // This lets the server notice that the client has disconnected.
		<-r.Context().Done()
	}))
	defer s.Close()
	p, mk := newSink(t)
	p.add(mk(s.Listener.Addr().String(), 1))
	<-entered
	p.stop()
	p.add(mk(s.Listener.Addr().String(), 2))
	if _, failed, _ := p.counts(); failed != 1 || len(p.hosts) != 0 || p.ctx.Err() != context.Canceled {
		t.Errorf("%d POSTs failed and the hosts are %v, want 1 and none", failed, p.hosts)
	}
}

func TestOneNameCannotCrowdOutTheWebhooksOfAnother(t *testing.T) {
	p, mk := newSink(t)
	hold, started := make(chan struct{}), make(chan struct{}, 1)
	defer close(hold)
	add := func(owner string, port int, body []byte, void func() bool) {
		p.add(post{owner: owner, url: mk(fmt.Sprint("127.0.0.1:", port), 0).url, body: body, void: void})
	}
	stall := func() bool { <-hold; return true } // The POST occupies a worker, and is never sent.
	for range maxHostPosts + 1 {
		add("alice/", 1, make([]byte, 2<<20), stall)
	}
	body := make([]byte, 256<<10)
	for i := range 2 * maxPostHosts {
		add("mallory/", 1, nil, stall)
		add("mallory/", 2+i, body, stall)
	}
	add("bob/", 1, nil, func() bool { started <- struct{}{}; return true })
	select {
	case <-started:
	case <-time.After(time.Minute):
		t.Error("the flood has left bob no queue or no worker")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.hosts["alice/localhost:1"].queue) != 1 {
		t.Error("the flood has displaced alice's reply")
	}
}

func TestTheQueuesOfWebhooksAreBoundedInNumber(t *testing.T) {
	p := newPoster(0, nil)
	p.active = maxPosts // No worker is free, so nothing is sent.
	defer p.stop()
	for port := range maxPostHosts + 1 {
		p.add(post{url: &url.URL{Host: fmt.Sprint("localhost:", port+1)}})
	}
	if len(p.hosts) != maxPostHosts || p.dropped != 1 {
		t.Errorf("got %d queues and %d dropped replies, want %d and 1", len(p.hosts), p.dropped, maxPostHosts)
	}
}
