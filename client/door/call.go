package door

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/base/escape"
)

// maxText is the length to which a field that a caller has chosen is cut, in bytes. Every client id fits.
const maxText = 512

// A Call collects one line of the access log. It is safe for concurrent use, and its methods do nothing if it is nil.
type Call struct {
	log   *AccessLog
	began time.Time

	name, from, forwardedFor, certificate string

	mu      sync.Mutex
	user    string
	writes  []Write
	handoff string
}

// A Write names a request as the cluster knows it, which is how "pbft receipt" takes it.
type Write struct {
	Client   string
	Number   uint64
	Repeated bool  // Repeated is set if an earlier call with the same idempotency key has made the request.
	Revision int64 // Revision is the revision of etcd's store afterwards, or 0.
}

type callKey struct{}

// CallOf returns the call that a context belongs to, or nil if calls are not logged.
func CallOf(ctx context.Context) *Call {
	c, _ := ctx.Value(callKey{}).(*Call)
	return c
}

// Into returns a context that belongs to the call.
func (c *Call) Into(ctx context.Context) context.Context {
	if c == nil {
		return ctx
	}
	return context.WithValue(ctx, callKey{}, c)
}

// NoteUser records who is calling. The name must have been verified, since any other may be a misplaced password.
func (c *Call) NoteUser(name string) {
	if c == nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.user = name
}

// NoteWrite records the request that the call has made, or those of its group. It replaces any earlier attempt.
func (c *Call) NoteWrite(writes ...Write) {
	if c == nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.writes = writes
}

// Handoff returns a text by which the gRPC server finds a call that an HTTP handler passes on to it, in the metadata
// HandoffField. Both then share one line.
func (c *Call) Handoff() string {
	if c == nil {
		return ""
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.handoff == "" {
		c.handoff = rand.Text()
		c.log.lent.Store(c.handoff, c)
	}
	return c.handoff
}

// end writes the call's line, or one for each write of its group.
func (c *Call) end(status string) {
	c.mu.Lock()
	user, writes := c.user, c.writes
	handoff := c.handoff
	c.mu.Unlock()

	if handoff != "" {
		c.log.lent.Delete(handoff)
	}

	if len(writes) == 0 {
		writes = []Write{{}}
	}
	for _, w := range writes {
		c.log.add(c.line(user, w, status))
	}
}

// An entry is a line of the access log, as docs/reference/metrics.md describes it.
type entry struct {
	Time         string  `json:"time"`
	Caller       string  `json:"caller"`
	Certificate  string  `json:"certificate,omitempty"`
	From         string  `json:"from"`
	ForwardedFor string  `json:"forwarded_for,omitempty"`
	Call         string  `json:"call"`
	Status       string  `json:"status"`
	MS           float64 `json:"ms"`
	Client       string  `json:"client,omitempty"`
	Number       *uint64 `json:"number,omitempty"`
	Repeated     bool    `json:"repeated,omitempty"`
	Revision     int64   `json:"revision,omitempty"`
}

func (c *Call) line(user string, w Write, status string) []byte {
	now := time.Now()
	e := entry{
		Time: now.UTC().Format("2006-01-02T15:04:05.000Z"), MS: float64(now.Sub(c.began).Microseconds()) / 1000,
		Caller: clip(cmp.Or(user, c.certificate)), Certificate: clip(c.certificate),
		From: clip(c.from), ForwardedFor: clip(c.forwardedFor), Call: clip(c.name), Status: status,
		Client: clip(w.Client), Repeated: w.Repeated, Revision: w.Revision,
	}
	if w.Client != "" {
		e.Number = &w.Number
	}

	var line bytes.Buffer
	encoder := json.NewEncoder(escape.JSON(&line))
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(e) // Every entry can be encoded, and a buffer takes any line.
	return line.Bytes()
}

func clip(text string) string { return escape.Clip(text, maxText) }
