package gateway

import (
	"context"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A dispenser hands out client ids and request numbers. It is safe for concurrent use.
//
// Safety needs only that a counter hands out no number twice, because every request also gets a random session, which
// is its own or that of its counter. The dispenser's job is to make lost numbers rare: it counts upwards under an id
// that nobody else uses, and never gets so far ahead of an unfinished request that it would close its number.
// Callers wait for room in the order of their arrival, until their deadlines. The limits on calls and connections bound
// their number.
type dispenser struct {
	open   func(context.Context) (Counter, error) // open is called by one goroutine at a time.
	window uint64                                 // window is client_window, which never changes.

	// keyless is set if clients have no keys. Ids are then plentiful, but the outcome of a closed number is lost.
	keyless bool

	turn  chan struct{} // turn is held by the caller at the head of the queue.
	moved wait.Bell     // moved rings whenever a request has finished.

	mu      sync.Mutex
	current *counter // current is nil if the next caller has to open a counter.
}

// newDispenser returns a dispenser whose field open has yet to be set.
func newDispenser(window int) *dispenser {
	return &dispenser{window: uint64(window), turn: make(chan struct{}, 1), moved: wait.NewBell()}
}

// A counter is the state of one client id. The dispenser's mutex guards it.
type counter struct {
	Counter
	oldest     uint64 // oldest is the lowest unfinished number, or Next if there is none.
	unfinished map[uint64]bool
	doubtful   uint64 // doubtful is the lowest number whose caller has not learned the outcome, or 0.
}

// An automaticIdentity is what the dispenser gives one request. Its holder must call end exactly once.
type automaticIdentity struct {
	client                 string
	number, session, since uint64

	dispenser *dispenser
	counter   *counter
	place     uint64 // place is the position in the counter's order. It differs from number only if that was reserved.
}

// take waits until there is room for another request, and returns its identity.
func (d *dispenser) take(ctx context.Context) (*automaticIdentity, error) {
	t, err := d.awaitPlace(ctx)
	if err != nil || t.counter.Reserve == nil {
		return t, err
	}

	t.number, err = t.counter.Reserve(ctx)
	if err != nil {
		t.end(0, err)
		return nil, err
	}
	return t, nil
}

func (d *dispenser) awaitPlace(ctx context.Context) (*automaticIdentity, error) {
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
	case s.Next-s.oldest >= s.Span:
		return nil, true
	case d.keyless && s.doubtful != 0 && s.Next-s.doubtful >= d.window:
		// The next number would close one that a caller may yet retry. The window of an id that rests stays where it is.
		d.leave(s)
		return nil, false
	}

	t = &automaticIdentity{
		client: s.Client, number: s.Next, session: request.NewSession(), since: s.Since,
		dispenser: d, counter: s, place: s.Next,
	}
	s.unfinished[s.Next] = true
	s.Next++
	return t, true
}

// begin opens a counter, and makes it the current one.
func (d *dispenser) begin(ctx context.Context) error {
	opened, err := d.open(ctx)
	if err != nil {
		return err
	}

	if opened.Next == 0 {
		// Number 0 is avoided, because protobuf's JSON leaves it out of a response.
		opened.Next = max(request.FirstNumber(request.ToStore, !d.keyless), 1)
	} else {
		// A predecessor may have crashed with requests in flight. A longer step would close their numbers.
		opened.Next += d.window / 4
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.current = &counter{Counter: opened, oldest: opened.Next, unfinished: map[uint64]bool{}}
	return nil
}

// restart makes the next caller open a new counter.
func (d *dispenser) restart() {
	d.mu.Lock()
	defer d.mu.Unlock()
	defer d.moved.Ring()

	if d.current != nil {
		d.leave(d.current)
	}
}

// leave stops handing out the numbers of a counter. The mutex must be held.
func (d *dispenser) leave(s *counter) {
	if d.current != s {
		return
	}

	d.current = nil
	if s.Release != nil {
		s.Release()
	}
}

// end records that the request was executed in batch n, or that its call has failed with err.
func (t *automaticIdentity) end(n uint64, err error) {
	d := t.dispenser
	d.mu.Lock()
	defer d.mu.Unlock()
	defer d.moved.Ring()

	s := t.counter
	delete(s.unfinished, t.place)
	for s.oldest < s.Next && !s.unfinished[s.oldest] {
		s.oldest++
	}
	if !d.keyless {
		s.Since = max(s.Since, n)
	}

	switch status.Code(err) {
	case codes.DeadlineExceeded:
		if s.doubtful == 0 || t.place < s.doubtful {
			s.doubtful = t.place
		}
	case codes.AlreadyExists, codes.OutOfRange, codes.Unauthenticated:
		// Somebody else is using the id after all, or the key may not use it.
		if s.Reserve == nil {
			d.leave(s)
		}
	default:
	}
}
