package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/pbft-go/pbft/internal/net/httpguard"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// These limits apply to webhooks, the POSTs to reply URLs. A slow or dead host blocks only its own workers and its own
// queue. Each name has separate queues, and may hold no more queues or workers than remain free.
const (
	// maxPosts bounds the number of concurrent POSTs.
	maxPosts = 256
	// maxHostPosts bounds the concurrent POSTs of one queue. Small programs accept few connections at once.
	maxHostPosts = 4
	// maxHostQueued bounds the number of POSTs in one queue.
	maxHostQueued = 1024
	// maxPostHosts bounds the number of queues, which the executor has to search when they are full.
	maxPostHosts = 1024
	// maxPostBytes bounds the total size of all queued POSTs.
	maxPostBytes = 64 << 20
	// maxAnswer is how many bytes of a response are drained so that the connection can be reused.
	maxAnswer = 64 << 10
)

// poster sends webhooks, each at most once and without a delivery guarantee: a client
// that misses one asks again.
type poster struct {
	client *http.Client
	log    *slog.Logger
	ctx    context.Context // ctx is cancelled by stop.
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu     sync.Mutex
	hosts  map[string]*postHost // hosts holds the hosts that have queued or running POSTs.
	ready  []*postHost          // ready is the round-robin queue of hosts that could start another POST.
	shares map[string]*postShare
	active int
	bytes  int // bytes is the total size of the queued bodies.

	sent, failed, dropped uint64
}

// A postShare is what the queues of one name hold together. If clients have no keys, each queue has its own.
type postShare struct {
	name                  string
	queues, active, bytes int
}

// postHost is the queue of one name for one host and port.
type postHost struct {
	share  *postShare
	name   string
	queue  []post // queue holds the waiting POSTs, oldest first.
	bytes  int
	active int
	listed bool // listed is set while the host is in poster.ready.
}

type post struct {
	owner string // owner is the client's name followed by a slash, or empty if clients have no keys.
	url   *url.URL
	body  []byte
	void  func() bool // void, if set, reports whether the client has lost its key since the post was queued.

	// complete, if set, returns the body to send instead. It may take a while.
	complete func(context.Context) []byte
}

func newPoster(timeout time.Duration, log *slog.Logger) *poster {
	ctx, cancel := context.WithCancel(context.Background())
	return &poster{
		log: log, ctx: ctx, cancel: cancel, hosts: map[string]*postHost{}, shares: map[string]*postShare{},
		client: &http.Client{
			Timeout: timeout,
			// A redirect could lead to a host that is not allowed.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
			Transport: &http.Transport{
				Proxy:                  nil, // A proxy would bypass the allow-list.
				DialContext:            (&net.Dialer{Timeout: timeout}).DialContext,
				TLSHandshakeTimeout:    timeout,
				MaxIdleConns:           maxPosts,
				MaxIdleConnsPerHost:    maxHostPosts,
				IdleConnTimeout:        30 * time.Second,
				MaxResponseHeaderBytes: 16 << 10,
				DisableCompression:     true,
			},
		},
	}
}

// add queues one POST. It never blocks.
func (p *poster) add(item post) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return
	}

	name := item.owner + postKey(item.url)
	host := p.hosts[name]
	if host == nil {
		owner := cmp.Or(item.owner, name)
		host = &postHost{name: name, share: cmp.Or(p.shares[owner], &postShare{name: owner})}

		// The name's own queues count twice in the sum, which limits it to as many as remain free.
		if len(p.hosts)+host.share.queues >= maxPostHosts {
			p.dropped++
			return
		}
		host.share.queues++
		p.hosts[name] = host
		p.shares[owner] = host.share
	}

	host.queue = append(host.queue, item)
	host.bytes += len(item.body)
	host.share.bytes += len(item.body)
	p.bytes += len(item.body)

	// Room is made at the expense of the name that holds the most, so that one client's dead host does not cost the
	// others their replies.
	if len(host.queue) > maxHostQueued {
		p.drop(host)
	}
	for p.bytes > maxPostBytes {
		p.drop(p.heaviest())
	}

	p.list(host)
	p.dispatch()
}

// postKey identifies the receiver behind a URL. All loopback addresses count as one
// host; otherwise a client could open a separate queue for each of them.
func postKey(u *url.URL) string {
	host := hostKey(u.Hostname())
	if a, err := netip.ParseAddr(host); err == nil && a.IsLoopback() {
		host = "localhost"
	}
	return net.JoinHostPort(host, strings.TrimLeft(u.Port(), "0"))
}

// drop discards the oldest POST of h: its client has waited longest, and has probably
// given up or asked again.
func (p *poster) drop(h *postHost) {
	p.pop(h)
	p.dropped++
}

func (p *poster) heaviest() *postHost {
	var most *postHost
	for _, h := range p.hosts {
		if most == nil || cmp.Or(h.share.bytes-most.share.bytes, h.bytes-most.bytes) > 0 {
			most = h
		}
	}
	return most
}

func (p *poster) pop(h *postHost) post {
	x := h.queue[0]
	h.queue[0] = post{}
	h.queue = h.queue[1:]
	h.bytes -= len(x.body)
	h.share.bytes -= len(x.body)
	p.bytes -= len(x.body)
	return x
}

// list appends h to the hosts that are ready for a worker.
func (p *poster) list(h *postHost) {
	if !h.listed && len(h.queue) > 0 && h.active < maxHostPosts {
		h.listed = true
		p.ready = append(p.ready, h)
	}
}

// dispatch starts as many workers as it may, taking the ready hosts in turn.
func (p *poster) dispatch() {
	for p.active < maxPosts {
		// A name that already has as many workers as remain free is passed over, but keeps its place in the line.
		i := slices.IndexFunc(p.ready, func(h *postHost) bool { return p.active+h.share.active < maxPosts })
		if i < 0 {
			return
		}

		host := p.ready[i]
		p.ready = slices.Delete(p.ready, i, i+1)
		host.listed = false
		if len(host.queue) == 0 {
			p.forget(host) // Its queue was dropped in the meantime.
			continue
		}

		item := p.pop(host)
		host.active++
		host.share.active++
		p.active++
		p.list(host)
		p.wg.Go(func() { p.work(host, item) })
	}
}

// forget removes a host without queued or running POSTs.
func (p *poster) forget(h *postHost) {
	if len(h.queue) == 0 && h.active == 0 && !h.listed {
		delete(p.hosts, h.name)
		h.share.queues--
		if h.share.queues == 0 {
			delete(p.shares, h.share.name)
		}
	}
}

func (p *poster) work(host *postHost, item post) {
	err := p.deliver(item)
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err // The path or the query of a webhook is often its secret.
	}
	if err != nil {
		p.log.Debug("reply not delivered", "host", host.name, "error", err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.sent++
	} else {
		p.failed++
	}

	host.active--
	host.share.active--
	p.active--
	p.list(host)
	p.forget(host)
	p.dispatch()
}

var errRevoked = errors.New("the client's key was revoked or replaced")

func (p *poster) deliver(item post) error {
	if item.void != nil && item.void() {
		return errRevoked
	}

	if item.complete != nil {
		item.body = item.complete(p.ctx)
	}

	r, err := http.NewRequestWithContext(p.ctx, http.MethodPost, item.url.String(), bytes.NewReader(item.body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("User-Agent", httpguard.ReplyAgent)

	resp, err := p.client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	// The connection can be reused only if the response has been read to its end.
	if _, err := io.CopyN(io.Discard, resp.Body, maxAnswer); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("answered %s", resp.Status)
	}
	return nil
}

// counts returns the numbers of POSTs that succeeded, that failed, and that were dropped from a queue.
func (p *poster) counts() (sent, failed, dropped uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.sent, p.failed, p.dropped
}

// idle reports whether no POST is queued or running.
func (p *poster) idle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.hosts) == 0
}

// stop drops the queue, cancels running POSTs and waits for all workers.
func (p *poster) stop() {
	p.mu.Lock()
	p.cancel()

	for _, h := range p.hosts {
		for len(h.queue) > 0 {
			p.drop(h)
		}
	}
	p.ready = nil
	p.mu.Unlock()

	// The workers need the lock in order to finish.
	p.wg.Wait()
	p.client.CloseIdleConnections()
}

// A Reply is one webhook.
type Reply struct {
	View       uint64
	Client     string // Client and Number name the request to its sender.
	Number     uint64
	URL        string
	ClientTime uint64 // ClientTime holds IEEE 754 bits, or request.NoClientTime if the request had none.
	Op         []byte
	Execution  Execution

	// Owner is the name whose queues the reply uses, or "" if clients have no keys.
	Owner string
	// Void, if it is set, reports whether the client has lost its key since the reply was queued.
	Void func() bool
	// Complete, if it is set, may fill in a result that is gone before the reply is sent. It may take a while.
	Complete func(context.Context, *Execution)
}

// Post sends a reply in the background, unless its host is not allowed. It never blocks, and retains r only if Complete
// is set.
func (s *Server) Post(r *Reply) {
	u, err := s.hosts.parse("", r.URL)
	if err != nil {
		return // The replica that admitted the request is faulty, or has a different allow-list.
	}

	item := post{url: u, body: s.replyBody(r), void: r.Void}
	if r.Owner != "" {
		item.owner = r.Owner + "/"
	}
	if r.Complete != nil {
		item.complete = func(ctx context.Context) []byte {
			r.Complete(ctx, &r.Execution)
			return s.replyBody(r)
		}
	}
	s.poster.add(item)
}

// postBody is the JSON body of a webhook. The fields keep the order in which they were released, and the request is
// echoed as it was sent.
type postBody struct {
	Index    int    `json:"index"`
	View     uint64 `json:"view"`
	Proposal struct {
		ID         [2]any      `json:"id"`
		URL        string      `json:"client_url"`
		Timestamp  json.Number `json:"timestamp,omitempty"`
		Data       *string     `json:"data,omitempty"`
		DataBase64 []byte      `json:"data_base64,omitempty"`
	} `json:"proposal"`
	Type         string  `json:"type"`
	N            uint64  `json:"seq"`
	Status       string  `json:"status"`
	Result       *string `json:"result,omitempty"`
	ResultBase64 []byte  `json:"result_base64,omitempty"`
	Repeated     bool    `json:"repeated,omitempty"`

	Warning         *string `json:"warning,omitempty"`
	Beginning       *string `json:"result_beginning,omitempty"`
	BeginningBase64 []byte  `json:"result_beginning_base64,omitempty"`
}

// replyBody returns the JSON that this server sends.
func (s *Server) replyBody(p *Reply) []byte {
	e := &p.Execution
	out := postBody{
		Index: s.o.Index, View: p.View, Type: "reply", N: e.Result.N, Status: e.Result.Status.String(), Repeated: e.Repeated,
	}
	out.Proposal.ID = [2]any{p.Client, p.Number}
	if wire.IsNumber(p.Client) {
		out.Proposal.ID[0] = json.Number(p.Client)
	}
	out.Proposal.URL = p.URL
	if t := math.Float64frombits(p.ClientTime); !math.IsNaN(t) && !math.IsInf(t, 0) {
		out.Proposal.Timestamp = json.Number(wire.AppendFloat(nil, t))
	}

	out.Proposal.Data, out.Proposal.DataBase64 = textOrBytes(p.Op)
	if e.Result.Status == request.StatusOK {
		s.judge(p.Op, e)
		out.setResult(e)
	}

	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(out) // This cannot fail for these types.
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// setResult fills in the result of an execution, and says whether it is gone or a refusal.
func (b *postBody) setResult(e *Execution) {
	b.Warning = e.warning()
	if value, ok := e.value(); ok {
		b.Result, b.ResultBase64 = textOrBytes(value)
	} else {
		b.Status = resultGone
	}
	if e.refused {
		b.Status = statusRefused
	}

	if len(e.Beginning) > 0 {
		b.Beginning, b.BeginningBase64 = textOrBytes(idempotency.WholeCharacters(e.Beginning))
	}
}

// textOrBytes returns v as a string if it is valid UTF-8. Otherwise it returns v unchanged, to be sent as base64.
func textOrBytes(v []byte) (*string, []byte) {
	if !utf8.Valid(v) {
		return nil, v
	}
	return new(string(v)), nil
}
