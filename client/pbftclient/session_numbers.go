package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/internal/privateapi"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// maxAsking is the maximum number of concurrent queries for a client id's next number.
	maxAsking = 64

	// minSpread is the size of the range of free numbers from which a program first picks at random, if the replicas have
	// reserved none for it.
	minSpread = 16

	// maxDoubts is the maximum number of times that a query is repeated because one replica is far ahead.
	maxDoubts = 2

	// unreserved is the purpose of a query that reserves no number.
	unreserved request.Purpose = ""
)

// begin waits until the session's first number has been chosen, or ctx ends. Choosing it involves the replicas,
// because other programs may have used the client id before.
func (s *Session) begin(ctx context.Context) {
	s.beginChoosing()
	select {
	case <-s.first:
	case <-ctx.Done():
	}
}

// prepare implements writer.
func (s *Session) prepare() {
	if !s.drawn {
		s.beginChoosing()
	}
}

func (s *Session) beginChoosing() {
	// The choice is made on its own goroutine, because it serves all callers, and must not end with this one's context.
	s.begun.Do(func() {
		if !s.c.spawn(s.takeOver) {
			close(s.first)
		}
	})
}

// takeOver chooses the first number of a session. The number comes from the clock, unless another program has
// already used a higher one. In that case takeOver skips all numbers that the other program may still have in
// flight. If the replicas do not answer in time, the number from the clock stays.
//
// A session joins the numbers of programs that are busy under the same id. The replicas would refuse a jump for as long
// as those programs had requests pending.
func (s *Session) takeOver() {
	defer close(s.first)

	ctx, cancel := s.c.withPatience()
	defer cancel()
	found, err := s.c.survey(ctx, s.id, unreserved)
	if err == nil {
		s.startAfter(found)
	}
}

// startAfter is the part of takeOver that follows the replicas' answers.
func (s *Session) startAfter(found idSurvey) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if next := found.next; found.busy && next > 0 && s.renumbers() {
		s.next = next + s.c.limits.window/4
	} else if next > s.next {
		s.next = next + 2*s.c.limits.window
	}
}

// NextNumber returns one more than the highest request number that any program has used under the session's
// client id, or 0 if the replicas do not know the id. It needs answers from a quorum.
func (s *Session) NextNumber(ctx context.Context) (uint64, error) { return s.c.nextNumber(ctx, s.id) }

// freeNumber is like reserveNumber, for a request that is sent at once.
func (c *Client) freeNumber(ctx context.Context, id string, spread uint64) (uint64, error) {
	return c.reserveNumber(ctx, id, request.ToSend, spread)
}

// reserveNumber returns an unused number for a client id. If the replicas reserve none, it picks one at random from a
// range of at most spread numbers.
func (c *Client) reserveNumber(
	ctx context.Context, id string, purpose request.Purpose, spread uint64,
) (uint64, error) {
	found, err := c.survey(ctx, id, purpose)
	if err != nil {
		return 0, err
	}
	return c.pickNumber(found, id, purpose, spread)
}

// pickNumber is the part of reserveNumber that follows the replicas' answers.
func (c *Client) pickNumber(found idSurvey, id string, purpose request.Purpose, spread uint64) (uint64, error) {
	// A reserved number below next has been overtaken, and may be used or closed already.
	if found.reserved > 0 && found.reserved >= found.next {
		return found.reserved, nil
	}

	number := found.next
	if number == 0 {
		number = request.FirstNumber(purpose, c.o.Signer != nil)
	}

	// A larger step could move the window past numbers that other programs have in flight.
	c.mu.Lock()
	number += rand.N(max(1, min(spread, c.limits.window/8)))
	c.mu.Unlock()

	if number > request.MaxNumber {
		return 0, invalid("client %q has used up its numbers or has been retired: use another client id", id)
	}
	return number, nil
}

// nextNumber returns one more than the highest number that a client id has used, or 0 if the replicas do not
// know the id.
func (c *Client) nextNumber(ctx context.Context, id string) (uint64, error) {
	found, err := c.survey(ctx, id, unreserved)
	return found.next, err
}

// An idSurvey is what a quorum knows about a client id.
type idSurvey struct {
	next     uint64
	reserved uint64 // reserved is a number that a replica has reserved for this query, or 0.
	busy     bool   // busy is set if f+1 replicas have single calls of the id waiting.
	spareIDs uint64 // spareIDs is how many more ids the key may use.
	readOnly bool   // readOnly is set if f+1 replicas say that the key may not submit under the id.
}

// survey asks the replicas about the numbers of a client id.
//
// It waits for a quorum, and takes the highest number that f+1 replicas have reached, so faulty
// replicas cannot raise it. If one answer is so much higher that this number may already have expired, then
// either that replica is faulty or the others are lagging. survey asks again a few times to let them catch up.
func (c *Client) survey(ctx context.Context, id string, purpose request.Purpose) (idSurvey, error) {
	// If other programs close the id's numbers, all of its writes come here at once. A renewal must not wait for them.
	if !privateapi.IsRenewal(ctx) {
		select {
		case c.asking <- struct{}{}:
			defer func() { <-c.asking }()
		case <-ctx.Done():
			return idSurvey{}, c.notAsked(ctx)
		}
	}

	asking := ctx
	if purpose != unreserved {
		asking = metadata.AppendToOutgoingContext(ctx, request.ReserveHeader, string(purpose))
	}

	backoff := wait.Backoff{First: redialFirst, Max: redialMost}
	for doubts := 0; ; {
		asked := c.now()
		numbers, voters, err := c.askNext(asking, id)

		// A refusal means nothing if it comes from another cluster.
		if unconfirmed := c.awaitLimits(ctx); err == nil || errors.Is(unconfirmed, ErrOutdatedConfig) {
			err = unconfirmed
		}
		if err != nil {
			return idSurvey{}, err
		}

		if highest, ok := voters.Covering(numbers.next.Of); ok {
			next, _ := voters.Reached(numbers.next.Of)
			if doubts == maxDoubts || !c.closes(highest, next) {
				last, _ := voters.Reached(numbers.executed.Of)
				c.noteSurveyed(last, asked)
				reserved, _ := voters.Reached(numbers.reserved.Of)
				spareIDs, _ := voters.Reached(numbers.spareIDs.Of)
				return idSurvey{
					next: next, reserved: reserved, spareIDs: spareIDs,
					busy: voters.Vouch(numbers.busy), readOnly: voters.Vouch(numbers.readOnly),
				}, nil
			}
			doubts++
		}

		select {
		case <-time.After(backoff.Next()):
		case <-ctx.Done():
			return idSurvey{}, c.notAsked(ctx)
		case <-c.ctx.Done():
			return idSurvey{}, errUnsent
		}
	}
}

// noteSurveyed records a batch that f+1 replicas have reached, according to a survey that began at the given time.
func (c *Client) noteSurveyed(n uint64, asked int64) {
	c.executed.Store(n)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.recent.note(n, asked)
}

// awaitLimits waits until the client has confirmed the cluster's members for the first time and knows its
// limits. It returns immediately if the members cannot change.
func (c *Client) awaitLimits(ctx context.Context) error {
	c.mu.Lock()
	fixed := !c.membersCanChange()
	c.mu.Unlock()

	if fixed {
		return nil
	}
	return c.awaitSettled(ctx)
}

// awaitSettled waits until the client knows the cluster's id and limits.
func (c *Client) awaitSettled(ctx context.Context) error {
	c.mu.Lock()
	var err error
	for err == nil && !c.settled && !c.closed && ctx.Err() == nil {
		if c.confirm.refusal != nil {
			err = c.checkRefusal(ctx)
		} else {
			c.awaitNews(ctx)
		}
	}
	settled := c.settled
	closed := c.closed
	c.mu.Unlock()

	switch {
	case err != nil || settled:
		return err
	case closed:
		return errUnsent
	}
	return c.notAsked(ctx)
}

// closes reports whether high is so far above next that, if high is the true next number of the client id, the numbers
// at and just above next may already have expired.
func (c *Client) closes(high, next uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return high-next > c.limits.window/2
}

// notAsked returns the error for a call whose context ended while it was waiting for a free number or for the
// cluster's limits. The text does not mention numbers, because a read that reached no quorum also ends here.
func (c *Client) notAsked(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Errorf("%w: %w before enough replicas answered (%s)",
		ErrNotSent, ctx.Err(), c.state())
}

// idReports holds what the replicas have said about a client id.
type idReports struct {
	next     quorum.Tally[uint64]
	executed quorum.Tally[uint64] // executed holds each replica's last batch.
	reserved quorum.Tally[uint64]
	spareIDs quorum.Tally[uint64]
	busy     quorum.Set
	readOnly quorum.Set
}

func (all *idReports) add(replica int, r idReport) {
	all.next.Add(replica, r.GetNext())
	all.executed.Add(replica, r.GetLastExecuted())
	all.reserved.Add(replica, r.reserved)
	all.spareIDs.Add(replica, r.spareIDs)

	if r.GetBusy() {
		all.busy = all.busy.With(replica)
	}
	if r.readOnly {
		all.readOnly = all.readOnly.With(replica)
	}
}

// An idReport is one replica's answer about a client id.
type idReport struct {
	*pbftv1.GetClientInfoResponse
	reserved uint64
	spareIDs uint64
	readOnly bool
}

// askAboutID asks one replica about a client id.
func askAboutID(ctx context.Context, g grpc.ClientConnInterface, id string) (idReport, error) {
	var trailer metadata.MD
	in := &pbftv1.GetClientInfoRequest{Client: id}
	info, err := pbftv1.NewClientServiceClient(g).GetClientInfo(ctx, in, grpc.Trailer(&trailer))

	return idReport{
		GetClientInfoResponse: info,
		reserved:              numberIn(trailer, request.ReservedTrailer, 0),
		spareIDs:              numberIn(trailer, request.SpareIDsTrailer, math.MaxUint64),
		readOnly:              len(trailer.Get(request.ReadOnlyTrailer)) > 0,
	}, err
}

// numberIn returns the number under a key of a trailer, or absent if there is none.
func numberIn(trailer metadata.MD, key string, absent uint64) uint64 {
	for _, text := range trailer.Get(key) {
		if number, err := strconv.ParseUint(text, 10, 64); err == nil {
			return number
		}
	}
	return absent
}

// askNext asks the voters once for a client's next number, and returns as soon as a quorum has answered.
func (c *Client) askNext(ctx context.Context, id string) (*idReports, quorum.Voters, error) {
	view, err := c.votersView()
	if err != nil {
		return nil, quorum.Voters{}, err
	}

	ask := func(ctx context.Context, g grpc.ClientConnInterface) (idReport, error) { return askAboutID(ctx, g, id) }
	var numbers idReports
	var denials quorum.Tally[string]
	for a := range clusterview.Poll(ctx, view, ask) {
		if a.Err == nil {
			numbers.add(a.Replica, a.Value)
		} else if clusterview.Denied(a.Err) {
			denials.Add(a.Replica, a.Err.Error())
		}

		// A refusal takes a quorum, because some replicas may not have executed the key's grant yet.
		if view.Voters().Decide(denials.Heard()) {
			return nil, view.Voters(), &RefusedError{Reason: "UNAUTHENTICATED", Message: quorum.Explain(&denials, view.Voters())}
		}
		if view.Voters().Decide(numbers.next.Heard()) {
			break
		}
	}
	return &numbers, view.Voters(), nil
}
