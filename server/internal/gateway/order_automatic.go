package gateway

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file orders the requests of callers that bring no identity. The server fills in a client id, a number and a
// session, and the request then takes the same path as any other. A caller that is told this identity can therefore
// retry the request at another server, which needs to know nothing about the first attempt.

// checkAccepts refuses a write that would wait in vain for a number, or for the date of its attempt.
func (c *writeCall) checkAccepts() error {
	if err := c.backend.Accepts(); api.RefusesKind(err, c.request.Kind) {
		return api.NotReady(err)
	}
	return nil
}

// A sendFunc sends a request once. If it does not wait for the outcome, it may return a function that does.
type sendFunc func(context.Context) (await func() error, err error)

// withIdentity calls send for a request. If the request names no client, withIdentity first writes an identity into it,
// and repeats both steps for as long as it is certain that the operation can never be executed under that identity.
func (c *writeCall) withIdentity(ctx context.Context, send sendFunc) error {
	s, in := c.Server, c.w
	if !in.Unnamed {
		_, err := send(ctx)
		return err
	}

	if err := c.checkAccepts(); err != nil {
		return err
	}

	for {
		t, err := s.takeIdentity(ctx)
		if err != nil {
			return err
		}
		in.Client = t.client
		in.Number = t.number
		in.Session = t.session

		await, err := sendPatiently(ctx, send)
		if await != nil {
			s.port.Go(func() { t.end(await()) })
			return nil
		}

		t.end(err)
		if status.Code(err) != codes.AlreadyExists {
			return err
		}
	}
}

// takeIdentity waits for an identity. Its error never suggests that the request may have been executed.
func (s *Server) takeIdentity(ctx context.Context) (*automaticIdentity, error) {
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.port.Stopping(), cancel)()

	t, err := s.dispenser.take(waiting)
	if err == nil {
		return t, nil
	}

	reason := status.Convert(err).Message()
	if s.port.Stopping().Err() != nil {
		reason = api.ErrStopping.Error()
	} else if ctx.Err() != nil {
		reason = "the cluster is too busy, or too few replicas answer"
	}
	return nil, api.Later(codes.Unavailable, time.Second, "the request was not sent, so it is safe to repeat: %s", reason)
}

// sendPatiently repeats send while there is no room for the request. Callers share the quotas of an automatic id, so a
// refusal would punish one of them for the others' requests.
func sendPatiently(ctx context.Context, send sendFunc) (await func() error, err error) {
	pauses := wait.Backoff{First: api.ABatch, Max: api.MinOverloadPause}
	for {
		await, err = send(ctx)
		if status.Code(err) != codes.ResourceExhausted {
			return await, err
		}

		if !wait.Sleep(ctx, max(pauses.Next(), api.RetryDelay(status.Convert(err)))) {
			return nil, err
		}
	}
}

// A dispenser hands out client ids and request numbers. It is safe for concurrent use.
//
// Safety needs only that a counter hands out no number twice, because every request also gets a random session. The
// dispenser's job is to make lost numbers rare: it counts upwards under an id that nobody else uses, and never gets so
// far ahead of an unfinished request that it would close its number. Callers wait for room in the order of their
// arrival, until their deadlines. The limits on calls and connections bound their number.
type dispenser struct {
	// open returns a client id, and one more than the highest number that it has executed. It is called by one goroutine
	// at a time.
	open   func(context.Context) (client string, next uint64, err error)
	window uint64 // window is client_window, which never changes.

	turn  chan struct{} // turn is held by the caller at the head of the queue.
	moved wait.Bell     // moved rings whenever a request has finished.

	mu      sync.Mutex
	current *counter // current is nil if the next caller has to open a counter.
}

// replicaIDs is the number of automatic client ids that a replica uses in rotation.
const replicaIDs = 8

// newDispenser returns the server's dispenser. It is idle if clients have keys, because they number their requests.
func (s *Server) newDispenser() *dispenser {
	opened := 0
	return newDispenser(s.config().ClientWindow, func(ctx context.Context) (string, uint64, error) {
		client := fmt.Sprint(request.ReplicaStem(s.index), opened%replicaIDs)
		_, next, _, err := s.backend.ClientInfo(ctx, client)
		if err == nil {
			opened++
		}
		return client, next, err
	})
}

func newDispenser(window int, open func(context.Context) (string, uint64, error)) *dispenser {
	return &dispenser{open: open, window: uint64(window), turn: make(chan struct{}, 1), moved: wait.NewBell()}
}

// A counter is the state of one client id. The dispenser's mutex guards it.
type counter struct {
	client     string
	next       uint64 // next is the number of the next request.
	oldest     uint64 // oldest is the lowest unfinished number, or next if there is none.
	unfinished map[uint64]bool
	doubtful   uint64 // doubtful is the lowest number whose caller has not learned the outcome, or 0.
}

// An automaticIdentity is what the dispenser gives one request. Its holder must call end exactly once.
type automaticIdentity struct {
	client          string
	number, session uint64

	dispenser *dispenser
	counter   *counter
}

// take waits until there is room for another request, and returns its identity.
func (d *dispenser) take(ctx context.Context) (*automaticIdentity, error) {
	if err := wait.Send(ctx, d.turn, struct{}{}); err != nil {
		return nil, err
	}
	defer func() { <-d.turn }()

	for ctx.Err() == nil {
		t, hasCounter := d.next()
		switch {
		case t != nil:
			return t, nil
		case hasCounter:
			select {
			case <-d.moved:
			case <-ctx.Done():
			}
		default:
			if err := d.begin(ctx); err != nil {
				return nil, err
			}
		}
	}
	return nil, ctx.Err()
}

// next returns an identity if there is a current counter, and it has room.
func (d *dispenser) next() (t *automaticIdentity, hasCounter bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	s := d.current
	switch {
	case s == nil:
		return nil, false
	case s.next-s.oldest >= d.window/2:
		return nil, true
	case s.doubtful != 0 && s.next-s.doubtful >= d.window:
		// The next number would close one that a caller may yet retry. The window of an id that rests stays where it is.
		d.leave(s)
		return nil, false
	}

	t = &automaticIdentity{
		client: s.client, number: s.next, session: request.NewSession(),
		dispenser: d, counter: s,
	}
	s.unfinished[s.next] = true
	s.next++
	return t, true
}

// begin opens a counter, and makes it the current one.
func (d *dispenser) begin(ctx context.Context) error {
	client, next, err := d.open(ctx)
	if err != nil {
		return err
	}

	if next == 0 {
		next = request.FirstNumber(request.ToStore, false)
	} else {
		// A predecessor may have crashed with requests in flight. A longer step would close their numbers.
		next += d.window / 4
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.current = &counter{client: client, next: next, oldest: next, unfinished: map[uint64]bool{}}
	return nil
}

// leave stops handing out the numbers of a counter. The mutex must be held.
func (d *dispenser) leave(s *counter) {
	if d.current == s {
		d.current = nil
	}
}

// end records that the request was executed, or that its call has failed with err.
func (t *automaticIdentity) end(err error) {
	d := t.dispenser
	d.mu.Lock()
	defer d.mu.Unlock()
	defer d.moved.Ring()

	s := t.counter
	delete(s.unfinished, t.number)
	for s.oldest < s.next && !s.unfinished[s.oldest] {
		s.oldest++
	}

	switch status.Code(err) {
	case codes.DeadlineExceeded:
		if s.doubtful == 0 || t.number < s.doubtful {
			s.doubtful = t.number
		}
	case codes.AlreadyExists, codes.OutOfRange: // Somebody else is using the id after all.
		d.leave(s)
	default:
	}
}
