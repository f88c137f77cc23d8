package gateway

import (
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// handle is one session that is open on the stream.
type handle struct {
	key     sessionKey
	digests bool
	tickets []wire.Ticket // tickets holds at most one ticket per member.
	vouched *subscription // vouched is the session's subscription to vouchers, or nil.
	closed  bool          // closed is set if the caller had no right to the client id at the last check.
	counted bool          // counted is set while a closed handle of a known client is counted by sessions.reserve.
}

// open opens a session on the stream. If the session cannot be opened, the client gets a refusal, and later another for
// each group of that session. If open returns an error, the stream ends.
func (t *stream) open(in *wire.Open) error {
	// A missing right does not refuse the session, because the grant may be on its way to this replica. The handle is
	// marked as closed instead, and gets no replies until reopen finds that the right has arrived.
	key := sessionKey{client: in.Client, session: in.Session}
	closed := t.mayListen(in.Client) != nil
	if !closed {
		t.recognise()
	}

	// A handle that is already subscribed to this session stays, so that no reply is lost while add replaces it. If its
	// right has gone, it stays only on a stream that is about to end anyway.
	if old := t.handles[in.Handle]; old != nil {
		subscribed := old.key == key && !old.closed
		if !subscribed || (closed && t.out.pass.Load().valid()) {
			t.close(in.Handle)
		}
	}

	isNew := t.handles[in.Handle] == nil
	reason := pbftv1.RefusalReason_REFUSAL_REASON_INVALID
	text := ""
	err := request.CheckClient(in.Client)
	switch n := len(in.Signature); {
	case err != nil:
		text = err.Error()
	case in.Session == 0:
		text = "the session must not be 0; choose a random number when the client starts"
	case n != 0 && n != crypto.SignatureSize:
		text = fmt.Sprintf("the signature has %d bytes, but must be absent or have %d", n, crypto.SignatureSize)
	case !isNew && closed:
		return nil // The key was just revoked. The session stays as it is for its last replies.
	case isNew && t.stranger && len(t.handles) >= maxStrangerHandles:
		// A refusal is not enough, because the client would not reopen the session once it has its grant.
		return status.Errorf(codes.Unauthenticated, "a stream without a known key may open at most %d sessions: %v",
			maxStrangerHandles, t.mayListen(in.Client))
	case isNew && len(t.handles) >= maxHandles:
		reason = pbftv1.RefusalReason_REFUSAL_REASON_CLIENT_QUOTA
		text = fmt.Sprintf("this stream has reached its limit of %d open sessions; close some of them", maxHandles)
	case isNew && t.account.Handles.Load() >= maxClientHandles:
		reason = pbftv1.RefusalReason_REFUSAL_REASON_CLIENT_QUOTA
		text = fmt.Sprintf("this key has reached its limit of %d open sessions at this replica; close some of them",
			maxClientHandles)
	default:
		h := &handle{key: key, digests: in.Digests, tickets: t.s.ofMembers(in.Tickets), closed: closed}
		if t.add(in.Handle, h) {
			return nil
		}
		reason = pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED
		text = fmt.Sprintf("this replica has reached its limit of %d open sessions; try another replica",
			maxSessions)
	}

	t.out.addRefusal(wire.Refusal{Handle: in.Handle, Reason: reason, Message: "open: " + text})
	return nil
}

// add adds a handle, or replaces an open handle for the same session. It returns false if too many sessions are open at
// this replica.
func (t *stream) add(number uint32, h *handle) bool {
	// A closed handle has no subscription, but takes memory all the same. Those of strangers are not counted here, so
	// that they cannot use up the sessions of known clients.
	h.counted = h.closed && !t.stranger
	if h.counted && !t.s.sessions.reserve(int(t.account.Handles.Load())) {
		return false
	}
	if !h.closed && !t.listen(number, h) {
		return false
	}

	if old := t.handles[number]; old != nil {
		t.s.subscriptions.close(old.vouched)
	} else {
		t.account.Handles.Add(1)
	}
	t.handles[number] = h
	return true
}

// listen subscribes the stream to a session's replies.
func (t *stream) listen(number uint32, h *handle) bool {
	vouched := t.s.subscriptions.open(h.key, t.out, number, h.tickets)
	sub := subscriber{out: t.out, handle: number, digests: h.digests, vouched: vouched}
	if !t.s.sessions.open(h.key, sub, int(t.account.Handles.Load())) {
		t.s.subscriptions.close(vouched)
		return false
	}

	h.vouched = vouched
	return true
}

// ofMembers filters tickets, keeping the first one for each member other than this replica.
func (s *Server) ofMembers(tickets []wire.Ticket) (valid []wire.Ticket) {
	for _, member := range *s.members.Load() {
		i := slices.IndexFunc(tickets, func(t wire.Ticket) bool { return t.Replica == member })
		if i >= 0 && member != s.index {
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
	return t.s.auth.Listens(t.key, client)
}

// mayQuery returns nil if the caller may read from the application as a client. Only administrators read under the
// name "admin", although other keys have client ids there too.
func (t *stream) mayQuery(client string) error {
	if t.s.auth != nil && request.NameOf(client) == request.AdminClient && !t.s.holderOf(t.key).listed() {
		return fmt.Errorf("only administrators may read as client %q", client)
	}
	return t.mayListen(client)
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

	t.recognise() // The grant may have been executed since this message arrived.
	h.closed = !t.listen(number, h)

	// The handle now counts as a subscription, and must not count twice.
	if !h.closed && h.counted {
		h.counted = false
		t.s.sessions.unreserve()
	}
	return nil
}

// mayAsk returns nil if the caller may ask for the outcomes of a handle's client. A caller may ask for its own
// outcomes, and needs the history right for anybody else's.
func (t *stream) mayAsk(number uint32, h *handle) error {
	if h.closed && t.mayListen(h.key.client) == nil {
		return t.reopen(number)
	}
	if err := t.s.maySeeNow(t.g.Context(), h.key.client); err != nil {
		return plain(err)
	}
	return nil
}

func (t *stream) close(number uint32) {
	if h := t.handles[number]; h != nil {
		t.s.sessions.close(h.key, t.out, number)
		t.s.subscriptions.close(h.vouched)
		if h.counted {
			t.s.sessions.unreserve()
		}
		t.account.Handles.Add(-1)
		delete(t.handles, number)
	}
}
