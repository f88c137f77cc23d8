package liar

import (
	"context"
	"errors"
	"io"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// longestDelay exceeds the time after which clients ask another replica.
	longestDelay = 6 * time.Second
	// queueLength bounds the messages that wait to be sent on a stream. Further ones wait for room.
	queueLength = 1024
)

// A move is what a front does next in a call: it waits, and then sends a message or ends the call.
type move struct {
	wait    time.Duration
	message proto.Message
	err     error // err is io.EOF if a stream ends normally.
}

// unary answers a call that has a single response.
func (f *front) unary(ctx context.Context, m method, in proto.Message) (proto.Message, metadata.MD, error) {
	if group, ok := in.(*pbftv1.SubmitGroupRequest); ok {
		wait, err := f.plot(ctx, group)
		if err != nil {
			return nil, nil, err
		}
		defer wait()
	}
	in, moves := f.onRequest(m, in)

	// Even a liar that has answered already may carry the call out.
	var trailer metadata.MD
	if len(moves) == 0 || f.carriesOut() {
		out := m.newOutput()
		err := f.replica.Invoke(ctx, m.path, in, out, grpc.Trailer(&trailer))
		moves = append(moves, f.onResponse(m, in, out, err)...)
	}

	if len(moves) == 0 {
		<-ctx.Done()
		return nil, nil, ctx.Err()
	}
	if err := sleep(ctx, moves[0].wait); err != nil {
		return nil, nil, err
	}
	return moves[0].message, f.onTrailer(trailer), moves[0].err
}

// stream relays a call that has a stream of responses.
func (f *front) stream(ctx context.Context, m method, client grpc.ServerStream) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replica, err := f.replica.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, m.path)
	if err != nil {
		return err
	}

	// A correct replica's messages keep their order, but a lie that is held back holds up no other.
	queue := make(chan func() error, queueLength)
	enqueue := func(next move) {
		due := time.Now().Add(next.wait)
		push := func() {
			select {
			case queue <- func() error { return perform(ctx, client, next, due) }:
			case <-ctx.Done():
			}
		}
		if f.lies && next.wait > 0 {
			time.AfterFunc(next.wait, push)
		} else {
			push()
		}
	}
	go f.passRequests(m, client, replica, enqueue)
	go f.passResponses(m, client, replica, enqueue)

	for err == nil {
		select {
		case next := <-queue:
			err = next()
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// perform makes a move on a stream, once its time has come.
func perform(ctx context.Context, client grpc.ServerStream, next move, due time.Time) error {
	if err := sleep(ctx, time.Until(due)); err != nil {
		return err
	}
	if next.err != nil {
		return next.err
	}
	return client.SendMsg(next.message)
}

func (f *front) passRequests(m method, client grpc.ServerStream, replica grpc.ClientStream, enqueue func(move)) {
	for {
		in := m.newInput()
		if client.RecvMsg(in) != nil {
			_ = replica.CloseSend() // It never fails.
			return
		}

		in, moves := f.onRequest(m, in)
		for _, next := range moves {
			enqueue(next)
		}
		_ = replica.SendMsg(in) // RecvMsg reports the error.
	}
}

func (f *front) passResponses(m method, client grpc.ServerStream, replica grpc.ClientStream, enqueue func(move)) {
	for {
		out := m.newOutput()
		if err := replica.RecvMsg(out); err != nil {
			client.SetTrailer(f.onTrailer(replica.Trailer()))
			enqueue(move{wait: f.l.o.Distance, err: err})
			return
		}

		for _, next := range f.onResponse(m, nil, out, nil) {
			enqueue(next)
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (f *front) isSevered() bool {
	f.l.mu.Lock()
	defer f.l.mu.Unlock()
	return !f.lies && f.l.tries(Sever)
}

func (f *front) carriesOut() bool {
	f.l.mu.Lock()
	defer f.l.mu.Unlock()
	return f.l.oneIn(2)
}

// onRequest returns the request to pass on to the replica, and what to say before the replica has answered.
func (f *front) onRequest(m method, in proto.Message) (proto.Message, []move) {
	l := f.l
	l.overhear(in)
	if !f.lies {
		return in, nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, open := range partsOf[*pbftv1.Open](in) {
		m.sessions[open.GetHandle()] = open.GetSession()
	}

	var moves []move
	if l.tries(Invent) {
		if early := l.invent(m.Output(), in); early != nil {
			l.told[Invent]++
			moves = l.deliver(m, early)
		}
	}

	l.spoil(Mispage, in, l.askForOtherPage)
	if !m.IsStreamingClient() && l.uses(Misask) {
		in = l.misask(in)
	}
	return in, moves
}

// onResponse returns what to do in place of passing on a replica's response or error. A unary call takes the first
// move. On a stream, the request in is nil.
func (f *front) onResponse(m method, in, out proto.Message, err error) []move {
	l := f.l
	if err == nil {
		l.overhear(out)
	}
	if f.lies {
		time.Sleep(l.o.Distance / 10) // The liar listens to the others first.
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	var stale proto.Message
	if in != nil && err == nil {
		stale = l.exchange(in, out)
	}

	switch {
	case !f.lies:
		return []move{{wait: l.o.Distance + l.upTo(4*l.o.Distance), message: out, err: err}}
	case err != nil:
		return []move{{err: err}}
	}

	// A stream that has ended, or whose greeting is false, gives the liar no further chances.
	session, _ := out.(*pbftv1.SessionResponse)
	if session.GetInfo() != nil && !l.oneIn(8) {
		return []move{{message: out}}
	}
	if (!m.IsStreamingServer() || l.oneIn(8)) && l.uses(Refuse) {
		return []move{{err: status.Error(l.refusal(), "this is a lie")}}
	}

	var moves []move
	for _, lie := range l.liesFor(m, out, stale) {
		moves = append(moves, l.deliver(m, lie)...)
	}
	return moves
}

// refusal returns an error code. Half of them are those on which clients give up.
func (l *Liar) refusal() codes.Code {
	if l.oneIn(2) {
		return pick(l, codes.AlreadyExists, codes.FailedPrecondition, codes.InvalidArgument, codes.OutOfRange)
	}
	return codes.Code(1 + l.random.IntN(int(codes.Unauthenticated)))
}

// liesFor returns what to say in place of a true response, which it may modify. stale is an earlier response to the
// same question, or nil.
func (l *Liar) liesFor(m method, truth, stale proto.Message) []proto.Message {
	l.spoil(Understate, truth, l.understate)
	l.spoil(Withhold, truth, l.withhold)
	l.notePage(truth)
	l.spoil(Mispage, truth, l.forgePage)

	var lie proto.Message
	switch {
	case l.uses(Alter):
		lie = l.falsify(truth)
		if session, ok := truth.(*pbftv1.SessionResponse); ok && l.oneIn(3) {
			lie = l.disguise(session, m.sessions)
		}
		if group, ok := truth.(*pbftv1.SubmitGroupResponse); ok && len(group.GetResults()) > 1 && l.oneIn(2) {
			lie = l.swapResults(group)
		}
	case l.uses(Replay):
		if lie = stale; stale == nil || l.oneIn(4) {
			lie = l.recall(m.Output())
		}
	default:
		return []proto.Message{truth}
	}
	return pick(l, [][]proto.Message{{lie}, {lie}, {lie, truth}, {truth, lie}}...)
}

// spoil applies a tactic that only some messages are open to, and counts it if it has had an effect.
func (l *Liar) spoil(t Tactic, m proto.Message, apply func(proto.Message)) {
	if !l.tries(t) {
		return
	}

	before := proto.Clone(m)
	apply(m)
	if !proto.Equal(before, m) {
		l.told[t]++
	}
}

// deliver decides how often, when and with what burden a message is sent.
func (l *Liar) deliver(m method, out proto.Message) (moves []move) {
	if l.uses(Drop) {
		return nil
	}

	all := []proto.Message{out}
	if m.IsStreamingServer() && l.uses(Repeat) {
		all = append(all, proto.Clone(out), proto.Clone(out))
	}
	var flood []proto.Message
	if m.IsStreamingServer() && l.tries(Flood) {
		flood = l.flood(out)
	}

	if l.tries(Pad) {
		if _, ok := out.(*pbftv1.SessionResponse); ok {
			all = append(split(out), all[1:]...)
		}
		for _, part := range all {
			l.pad(Pad, part)
		}
	}
	if l.tries(Junk) {
		l.attachJunk(out)
	}

	var wait time.Duration
	if l.uses(Delay) {
		wait = l.upTo(longestDelay)
	}
	for _, next := range append(all, flood...) {
		moves = append(moves, move{wait: wait, message: next})
	}
	return moves
}

// onTrailer returns the trailer to send in place of the replica's.
func (f *front) onTrailer(md metadata.MD) metadata.MD {
	l := f.l
	l.mu.Lock()
	defer l.mu.Unlock()

	md = metadata.Join(md)
	for _, key := range []string{request.ReservedTrailer, request.SpareIDsTrailer, request.ReadOnlyTrailer} {
		if f.lies && l.tries(Alter) {
			md.Set(key, strconv.FormatUint(1<<l.random.IntN(64)-1, 10))
		}
	}
	return md
}
