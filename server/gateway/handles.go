package gateway

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/wire"
)

// handle is one session that is open on the stream.
type handle struct {
	key     sessionKey
	digests bool
	tickets []wire.Ticket // at most one per member
	vouched *subscription // or nil
	closed  bool          // the caller had no right to use this client id when last checked
}

// open opens a session on the stream. If it fails, the client gets a refusal, and later
// one for each group of that session.
func (t *stream) open(in *wire.Open) {
	key := sessionKey{in.Client, in.Session}
	if h := t.handles[in.Handle]; h != nil && (h.key != key || t.mayListen(in.Client) != nil) {
		t.close(in.Handle)
	}
	reason, text := pbftv1.RefusalReason_REFUSAL_REASON_INVALID, ""
	err := request.CheckClient(in.Client)
	switch n := len(in.Signature); {
	case err != nil:
		text = err.Error()
	case in.Session == 0:
		text = "session is 0, draw a random number when the program starts"
	case n != 0 && n != crypto.SignatureSize:
		text = fmt.Sprintf("signature of %d bytes, allowed are none or %d", n, crypto.SignatureSize)
	case len(t.handles) >= maxHandles && t.handles[in.Handle] == nil:
		reason = pbftv1.RefusalReason_REFUSAL_REASON_CLIENT_QUOTA
		text = fmt.Sprintf("%d sessions are open on this stream, the most allowed: close some", maxHandles)
	default:
		h := &handle{key: key, digests: in.Digests, tickets: t.s.ofMembers(in.Tickets), closed: t.mayListen(in.Client) != nil}
		if h.closed || t.listen(in.Handle, h) {
			if old := t.handles[in.Handle]; old != nil {
				t.s.subscriptions.close(old.vouched)
			}
			t.handles[in.Handle] = h
			return
		}
		reason = pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED
		text = fmt.Sprintf("too many sessions are open at this replica, the most allowed is %d: try another replica", maxSessions)
	}
	t.out.addRefusal(wire.Refusal{Handle: in.Handle, Reason: reason, Message: "open: " + text})
}

// listen subscribes the stream to a session's replies.
func (t *stream) listen(number uint32, h *handle) bool {
	vouched := t.s.subscriptions.open(h.key, t.out, number, h.tickets)
	if !t.s.sessions.open(h.key, subscriber{out: t.out, handle: number, digests: h.digests, vouched: vouched}, len(t.handles)) {
		t.s.subscriptions.close(vouched)
		return false
	}
	h.vouched = vouched
	return true
}

// ofMembers returns the first ticket of each other member.
func (s *Server) ofMembers(tickets []wire.Ticket) (valid []wire.Ticket) {
	for _, member := range *s.members.Load() {
		if i := slices.IndexFunc(tickets, func(t wire.Ticket) bool { return t.Replica == member }); i >= 0 && member != s.index {
			valid = append(valid, tickets[i])
		}
	}
	return valid
}

// mayListen returns nil if the caller may receive a client's replies.
func (t *stream) mayListen(client string) error {
	if t.s.auth == nil {
		return nil
	}
	_, err := t.s.auth.Speaks(callerOf(t.g.Context()), client)
	return err
}

// reopen checks again whether the caller may use the client id: the right may have been
// granted since the session was opened.
func (t *stream) reopen(number uint32) error {
	h := t.handles[number]
	if h == nil || !h.closed {
		return nil
	}
	if err := t.mayListen(h.key.client); err != nil {
		return err
	}
	h.closed = !t.listen(number, h)
	return nil
}

func (t *stream) close(number uint32) {
	if h := t.handles[number]; h != nil {
		t.s.sessions.close(h.key, t.out, number)
		t.s.subscriptions.close(h.vouched)
		delete(t.handles, number)
	}
}
