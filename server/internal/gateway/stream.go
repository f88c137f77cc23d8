package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/net/grpclimit"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// stream serves one call of Session. A reader goroutine owns the handles and the other mutable fields, and a sender
// goroutine drains the outbox. The reader never waits for the sender: if a client does not read, its outbox overflows,
// which ends the call and its sender.
type stream struct {
	s       *Server
	g       grpc.ServerStream
	out     *outbox
	handles map[uint32]*handle
	kept    int     // kept is the size of the receive buffer that is kept for reuse, in bytes.
	offers  []offer // offers holds the valid groups of the current message.

	rollCall uint64 // rollCall is the id of the stream's roll call, or 0 if it has made none.

	// caughtUp is set once authorize has called catchUp for the current message, and lag is that call's error.
	caughtUp bool
	lag      error
	waiting  chan struct{} // waiting holds a token for each query in answerLater.

	key      crypto.PublicKey // key is the key that the caller has proven, or nil.
	stranger bool             // stranger is set until the key is found to have rights.
	account  *api.Account
	load     *api.Load // load accounts for the message that is being handled.
}

// offer is a group that is ready to be submitted to the core.
type offer struct {
	view    request.GroupView
	source  consensus.Source
	refusal wire.Refusal // refusal is sent if the core refuses the group.
}

// Session serves one stream, which carries any number of sessions.
func (a handlers) Session(g grpc.BidiStreamingServer[pbftv1.SessionRequest, pbftv1.SessionResponse]) error {
	s := a.Server
	t := s.newStream(g)
	if s.o.Send != nil {
		t.out.ticket, t.out.key = s.vouching.issuer.Issue()
	}
	s.sessions.join(t.out, s.backend.Info)

	// Only returning from this method interrupts a blocked RecvMsg or SendMsg, so both run on other goroutines. The
	// reader cleans up, because it owns the handles.
	s.port.Go(func() {
		err := t.receive()
		for number := range t.handles {
			t.close(number)
		}
		s.rollCalls.end(t.rollCall)
		t.out.pass.Load().handBack()
		s.sessions.quit(t.out)
		t.out.fail(err)
	})
	s.port.Go(func() { t.out.ended(t.send()) })

	select {
	case <-t.out.over:
	case <-g.Context().Done():
		t.out.fail(status.FromContextError(g.Context().Err()).Err())
	case <-s.port.Leaving().Done():
		t.out.fail(status.Error(codes.Unavailable, api.ErrStopping.Error()))
	}
	return t.out.cause()
}

// newStream returns the stream for an admitted call. The stream has a stranger's limits until its key has rights.
func (s *Server) newStream(g grpc.ServerStream) *stream {
	t := &stream{
		s: s, g: g, out: newOutbox(&s.strangerReplies), handles: map[uint32]*handle{},
		key: callerOf(g.Context()), stranger: true, account: new(api.Account), load: api.LoadOf(g.Context()),
	}
	t.out.quota.most = maxStrangerOutboxes
	t.out.quota.mostEach = strangerOutboxBytes
	t.recognise()
	return t
}

// recognise upgrades a stranger's stream to the limits of its client, if its key now has rights.
func (t *stream) recognise() {
	if !t.stranger {
		return
	}
	who := t.s.holderOf(t.key)
	if who.rights == 0 {
		return
	}

	// Whatever the stream already holds moves to the client's account, from which it will later be subtracted.
	t.stranger = false
	t.account = t.s.port.AccountOf(who.name)
	t.account.Handles.Add(int64(len(t.handles)))
	t.out.setQuota(outboxQuota{all: &t.s.replies, client: &t.account.Replies, most: maxOutboxes, mostEach: outboxBytes})
	t.load.MoveTo(t.account)
	if who.rights&request.RightSubmit != 0 {
		t.s.sessions.addWriter(t.out)
	}

	if t.s.auth != nil {
		t.s.claim(grpclimit.ConnOf(t.g.Context()), who)
		t.out.pass.Store(t.s.issuePass(who, t.out))
	}
}

// send sends the messages in the outbox until the stream ends, and returns the reason why it ended.
func (t *stream) send() error {
	for {
		<-t.out.wake
		messages, err := t.out.take()
		if err != nil {
			return err
		}

		for _, m := range messages {
			if err := t.g.SendMsg(&wire.Segments{Parts: m}); err != nil {
				return err
			}
			t.out.release(m)
			for _, r := range t.out.dueReads() {
				r.ask()
			}
		}
	}
}

// receive handles the client's messages until the stream ends, and returns the status to
// end it with.
func (t *stream) receive() error {
	raw := wire.Raw{Reuse: true} // The buffer is reused, so anything that outlives a message must be copied.
	var in wire.SessionRequest
	defer func() { t.keep(nil) }()
	defer t.load.Release()

	for {
		// Strangers keep no buffers, or they could use up the room that known clients have for theirs.
		if t.stranger {
			raw.Data = nil
		}
		raw.Data = t.keep(raw.Data)
		if raw.Data == nil {
			in = wire.SessionRequest{} // Drop the references to the old buffer.
		}

		err := t.g.RecvMsg(&raw)
		if errors.Is(err, io.EOF) {
			// The client has finished sending, but may still be waiting for replies.
			<-t.g.Context().Done()
			return status.FromContextError(t.g.Context().Err()).Err()
		}
		if err != nil {
			return err
		}

		if err := t.handle(&in, raw.Data); err != nil {
			return err
		}

		// An idle stream must not keep the lists of its last message.
		in = wire.SessionRequest{Reads: in.Reads}
		t.load.Release()
	}
}

// itemCost is the approximate memory, in bytes, that an item or a request takes while its message is handled.
const itemCost = 128

// handle parses a message into in, and does what it asks for.
func (t *stream) handle(in *wire.SessionRequest, message []byte) error {
	t.recognise()
	t.caughtUp = false

	if err := in.Parse(message); err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}

	// An item can take a few bytes on the wire and far more once it is parsed, so the message's size is not enough.
	items := len(in.Opens) + len(in.Groups) + len(in.Outcomes) + len(in.Reads)
	for i := range in.Groups {
		items += len(in.Groups[i].Requests)
	}
	if err := t.load.Add(items * itemCost); err != nil {
		return err
	}

	// Sessions are opened first and closed last, so that one message can open a session, use it and close it.
	for i := range in.Opens {
		if err := t.open(&in.Opens[i]); err != nil {
			return err
		}
	}
	if err := t.submit(in.Groups); err != nil {
		return err
	}
	for i := range in.Outcomes {
		if err := t.lookUp(t.g.Context(), &in.Outcomes[i]); err != nil {
			return err
		}
	}
	for i := range in.Reads {
		t.read(&in.Reads[i])
	}
	if in.RollCall != nil {
		t.callRoll(in.RollCall)
	}
	for _, number := range in.Closes {
		t.close(number)
	}
	return nil
}

// maxKeptOffers is the capacity of the largest list of offers that a stream reuses.
const maxKeptOffers = 64

// submit passes the groups of a message to the core. An invalid signature ends the
// stream, because no correct client sends one.
func (t *stream) submit(groups []wire.Group) error {
	t.offers = slices.Grow(t.offers[:0], len(groups))
	for i := range groups {
		t.check(&groups[i])
	}

	// The list is kept for the next message, but must not keep these groups in memory.
	defer func() {
		clear(t.offers)
		if cap(t.offers) > maxKeptOffers {
			t.offers = nil
		}
	}()

	// The signatures are verified together, and only for the groups that have passed the cheaper checks.
	if t.s.auth != nil {
		views := make([]request.GroupView, len(t.offers))
		for i := range t.offers {
			views[i] = t.offers[i].view
		}
		if err := t.s.verify(t.g.Context(), views); err != nil {
			return status.Error(codes.Unauthenticated, err.Error())
		}
	}

	for i := range t.offers {
		t.offer(&t.offers[i])
	}
	return nil
}

// check validates a group and adds it to the offers, or sends a refusal. The group's origin is 0, so each replica
// replies directly on the stream that the client has opened to it.
func (t *stream) check(in *wire.Group) {
	refusal := wire.Refusal{Handle: in.Handle, Reason: pbftv1.RefusalReason_REFUSAL_REASON_INVALID}
	if n := len(in.Requests); n > 0 {
		refusal.First = in.Requests[0].Number
		refusal.Last = in.Requests[n-1].Number
	}
	refuse := func(reason pbftv1.RefusalReason, err error) {
		refusal.Reason = reason
		refusal.Message = err.Error()
		t.out.addRefusal(refusal)
	}

	// A busy stream would otherwise never be finished.
	if t.s.port.Leaving().Err() != nil {
		refuse(pbftv1.RefusalReason_REFUSAL_REASON_NOT_READY, api.ErrStopping)
		return
	}

	if reason, err := t.authorize(func() error { return t.reopen(in.Handle) }); err != nil {
		refuse(reason, err)
		return
	}

	view, err := t.group(in)
	if err != nil {
		refuse(pbftv1.RefusalReason_REFUSAL_REASON_INVALID, err)
		return
	}

	var known uint64
	reason, err := t.authorize(func() (err error) {
		known, err = t.s.checkSigned(t.g.Context(), &view)
		return err
	})
	if err != nil {
		refuse(reason, err)
		return
	}

	// Numbers ascend, so only the last one needs checking.
	last := &in.Requests[len(in.Requests)-1]
	if err := t.s.port.CheckLeap(t.g.Context(), t.handles[in.Handle].key.client, last.Number, last.Op); err != nil {
		reason = pbftv1.RefusalReason_REFUSAL_REASON_NOT_READY
		if status.Code(err) == codes.InvalidArgument {
			reason = pbftv1.RefusalReason_REFUSAL_REASON_INVALID
		}
		refuse(reason, plain(err))
		return
	}

	t.offers = append(t.offers, offer{
		view:    view,
		source:  consensus.Source{Alone: in.Alone, Retry: in.Retry, Known: known},
		refusal: refusal,
	})
}

// offer submits a group to the core.
func (t *stream) offer(o *offer) {
	// The refusal is copied, because the core may decide after the list of offers has been cleared.
	refusal := o.refusal
	refuse := func(why coreRefusal) {
		refusal.Reason = why.reason
		refusal.Message = why.text
		refusal.RetryAfter = why.retry
		t.out.addRefusal(refusal)
	}

	queued := t.s.backend.Submit(o.view, o.source, func(reason consensus.Reason) {
		if reason != consensus.OK {
			refuse(t.s.refusalFor(reason))
		}
	})
	if queued == consensus.OK {
		return
	}

	// The group was not even queued, so the callback will never run.
	why := t.s.refusalFor(queued)
	if err := t.s.backend.Accepts(); err != nil && queued == consensus.NotReady {
		why.text = err.Error() // The backend's explanation is more specific.
	}
	refuse(why)
}

// group encodes and validates a group.
func (t *stream) group(in *wire.Group) (request.GroupView, error) {
	h := t.handles[in.Handle]
	if h == nil {
		return request.GroupView{}, fmt.Errorf("handle %d is not open; open a session with it first", in.Handle)
	}

	// If clients sign their requests, checkSigned applies the rules for kinds and client ids.
	signed := t.s.auth != nil
	if !signed && len(in.Signature) > crypto.SignatureSize {
		return request.GroupView{}, fmt.Errorf("the group has a signature of %d bytes, but clients have no keys in this "+
			"cluster",
			len(in.Signature))
	}
	if !signed && message.Reserved(h.key.client) {
		return request.GroupView{}, fmt.Errorf("client %q is reserved for the cluster's own requests; choose another "+
			"client id", h.key.client)
	}

	size := groupOverhead + len(h.key.client) + len(in.Signature)
	for i := range in.Requests {
		r := &in.Requests[i]
		if err := t.checkRequest(r, signed); err != nil {
			return request.GroupView{}, fmt.Errorf("request %d: %w", r.Number, plain(err))
		}
		size += requestOverhead + len(r.Key) + len(r.Op) + len(r.ReplyURL)
	}

	// Copy into a slice of exactly the right size: the group outlives the received message and must not keep it in
	// memory.
	g := request.Group{Client: h.key.client, Session: h.key.session, Requests: in.Requests, Signature: in.Signature}
	return request.ParseGroup(g.Append(make([]byte, 0, size)))
}

// These are the sizes, in bytes, of an encoded group and request without their variable parts: the client, signature,
// operation and reply URL.
const (
	groupOverhead   = 4 + 8 + 4 + 4 + 2
	requestOverhead = 8 + 1 + 4 + 8 + 4
)

func (t *stream) checkRequest(r *request.Request, signed bool) error {
	if r.Kind != request.KindOperation && !signed {
		if err := t.s.port.CheckKind("kind", pbftv1.RequestKind(r.Kind)); err != nil {
			return err
		}
	}

	if r.Key != nil && !t.s.port.HonoursKeys() {
		return rules.ErrNoKeys
	}
	if err := t.s.port.CheckEncoding("op", r); err != nil {
		return err
	}
	if err := t.s.port.CheckOp("op", len(r.Op)); err != nil {
		return err
	}

	if len(r.ReplyURL) == 0 {
		return nil
	}
	return t.s.port.CheckReplyURL("reply_url", string(r.ReplyURL))
}

// plain strips the code from a status error, because a refusal has a code of its own.
func plain(err error) error { return errors.New(status.Convert(err).Message()) }

// lookUp answers one outcome query from this replica's own state. Unless answerLater takes the query, lookUp blocks the
// stream's reader, which limits the queries that a client can have in progress.
func (t *stream) lookUp(ctx context.Context, q *wire.OutcomeQuery) error {
	refusal := wire.Refusal{Handle: q.Handle, First: q.Number, Last: q.Number,
		Reason: pbftv1.RefusalReason_REFUSAL_REASON_INVALID}

	h := t.handles[q.Handle]
	if h == nil {
		refusal.Message = fmt.Sprintf("outcome of number %d: handle %d is not open; open a session with it first",
			q.Number, q.Handle)
	} else if reason, err := t.authorize(func() error { return t.mayAsk(q.Handle, h) }); err != nil {
		refusal.Reason = reason
		refusal.Message = err.Error()
	} else if q.Number > request.MaxNumber {
		refusal.Message = fmt.Sprintf("outcome of number %d: the number must be between 0 and %d",
			q.Number, uint64(request.MaxNumber))
	} else {
		if !t.answerLater(ctx, *q, h.key.client) {
			t.answer(ctx, q, h.key.client)
		}
		return status.FromContextError(ctx.Err()).Err()
	}

	t.out.addRefusal(refusal)
	return nil
}

// answer sends the outcome that a valid query asks for. It does not use the reader's state.
func (t *stream) answer(ctx context.Context, q *wire.OutcomeQuery, client string) {
	view, session, result, err := t.s.backend.Lookup(ctx, client, q.Session, q.Number)
	if err == nil {
		err = t.s.maySeeNow(ctx, client) // The key may have been revoked during the wait.
	}
	if err == nil {
		session = cmp.Or(q.Session, session) // REJECTED refers to the session that the query named.
		t.out.addSingle(wire.Single{Handle: q.Handle, View: view, Client: client, Session: session,
			Replica: t.s.index, Result: result})
		return
	}

	why := t.s.refusalFor(consensus.NotReady)
	switch status.Code(err) { // These codes come from the check of rights above.
	case codes.Unauthenticated:
		why = coreRefusal{reason: pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED}
		err = plain(err)
	case codes.InvalidArgument:
		why = coreRefusal{reason: pbftv1.RefusalReason_REFUSAL_REASON_INVALID}
		err = plain(err)
	default:
	}
	t.out.addRefusal(wire.Refusal{
		Handle: q.Handle, First: q.Number, Last: q.Number, Reason: why.reason, RetryAfter: why.retry,
		Message: fmt.Sprintf("outcome of number %d: %v", q.Number, err),
	})
}

// maxKept bounds the total size of the receive buffers that session streams keep for reuse, in bytes. The bound is
// small because even idle streams hold on to their buffers, and a stream without a buffer merely has to allocate one.
const maxKept = 32 << 20

// keep returns b if the stream may reuse it for its next message, or nil.
func (t *stream) keep(b []byte) []byte {
	// The total already includes the previous buffer, so only the difference is added. That makes it include all of b,
	// which is subtracted again if there is no room.
	grown := cap(b) - t.kept
	total := t.s.kept.Add(int64(grown))
	if total > maxKept && cap(b) > 0 {
		t.s.kept.Add(int64(-cap(b)))
		t.kept = 0
		return nil
	}

	t.kept = cap(b)
	return b
}
