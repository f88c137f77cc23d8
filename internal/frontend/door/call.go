package door

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"sync"
	"time"
	"unicode"
	"unicode/utf16"

	"github.com/pbft-go/pbft/internal/base/escape"
)

// maxText is the length to which a field that a caller has chosen is cut, in bytes. Every client id fits.
const maxText = 512

// A Call collects one line of the access log. It is safe for concurrent use, and its methods do nothing if it is nil.
type Call struct {
	log   *AccessLog
	began time.Time

	name, from, forwardedFor, certificate string

	mu     sync.Mutex
	user   string
	writes []Write
	ticket string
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

// LogWrite writes a line of its own for one of the many writes on a stream.
func (c *Call) LogWrite(w Write, began time.Time, status string) {
	if c == nil {
		return
	}

	c.mu.Lock()
	user := c.user
	c.mu.Unlock()
	c.log.add(c.line(user, w, began, status))
}

// Ticket returns a text by which the gRPC server finds a call that an HTTP handler passes on to it, in the metadata
// TicketField. Both then share one line.
func (c *Call) Ticket() string {
	if c == nil {
		return ""
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ticket == "" {
		c.ticket = rand.Text()
		c.log.lent.Store(c.ticket, c)
	}
	return c.ticket
}

// end writes the call's line, or one for each write of its group.
func (c *Call) end(status string) {
	c.mu.Lock()
	writes := c.writes
	ticket := c.ticket
	c.mu.Unlock()

	if ticket != "" {
		c.log.lent.Delete(ticket)
	}

	if len(writes) == 0 {
		writes = []Write{{}}
	}
	for _, w := range writes {
		c.LogWrite(w, c.began, status)
	}
}

func (c *Call) line(user string, w Write, began time.Time, status string) []byte {
	now := time.Now()
	b := append(make([]byte, 0, 320), `{"time":"`...)
	b = now.UTC().AppendFormat(b, `2006-01-02T15:04:05.000Z"`)

	b = appendText(b, "caller", cmp.Or(user, c.certificate))
	if c.certificate != "" {
		b = appendText(b, "certificate", c.certificate)
	}
	b = appendText(b, "from", c.from)
	if c.forwardedFor != "" {
		b = appendText(b, "forwarded_for", c.forwardedFor)
	}

	b = appendText(b, "call", c.name)
	b = appendText(b, "status", status)
	b = strconv.AppendFloat(append(b, `,"ms":`...), float64(now.Sub(began).Microseconds())/1000, 'f', -1, 64)

	if w.Client != "" {
		b = appendText(b, "client", w.Client)
		b = strconv.AppendUint(append(b, `,"number":`...), w.Number, 10)
	}
	if w.Repeated {
		b = append(b, `,"repeated":true`...)
	}
	if w.Revision != 0 {
		b = strconv.AppendInt(append(b, `,"revision":`...), w.Revision, 10)
	}
	return append(b, "}\n"...)
}

// appendText appends a field. Unlike encoding/json, it escapes everything that a terminal would act upon.
func appendText(b []byte, name, text string) []byte {
	b = append(b, `,"`...)
	b = append(b, name...)
	b = append(b, `":"`...)

	for _, c := range escape.Clip(text, maxText) {
		switch {
		case c == '"' || c == '\\':
			b = append(b, '\\', byte(c))
		case unicode.IsPrint(c):
			b = append(b, string(c)...)
		default:
			for _, unit := range utf16.AppendRune(nil, c) {
				b = fmt.Appendf(b, `\u%04x`, unit)
			}
		}
	}
	return append(b, '"')
}
