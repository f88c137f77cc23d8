package pbftclient

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAUsedNumberSettlesOnlyTheRequestThatUsedIt(t *testing.T) {
	pay := []byte("pay")
	under := func(session uint64) Outcome { return Outcome{Executed: true, Session: session} }
	ours := request.SignedSession(crypto.ClusterID{}, 5, pay)

	for _, c := range []struct {
		name string
		use  numberUse
		want error
	}{
		{name: "our session", use: numberUse{Outcome: under(ours)}},
		{name: "no execution", use: numberUse{Outcome: Outcome{Session: ours}}, want: ErrNumberReused},
		{
			name: "the same operation under another session", want: ErrNumberReused,
			use: numberUse{Outcome: under(request.SignedSession(crypto.ClusterID{}, 6, pay)), receipt: &pbftv1.Receipt{Op: pay}},
		},
		{name: "our stream and operation", use: numberUse{Outcome: under(5), receipt: &pbftv1.Receipt{Op: pay}}},
		{
			name: "our stream, but another operation", want: ErrNumberReused,
			use: numberUse{Outcome: under(5), receipt: &pbftv1.Receipt{Op: []byte("refund")}},
		},
	} {
		testport.Bubble(t, func(t *testing.T) {
			s := newSigningCluster(t)
			s.failAll(codes.OutOfRange)
			_, session := s.unconfirmedClient(t)

			err := session.checkSame(t.Context(), RequestID{Client: "me", Number: 7, Session: 5}, pay, &c.use)
			if !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", c.name, err, c.want)
			}
		})
	}
}

func TestASignedOutcomeShowsThatAClosedNumberWasLost(t *testing.T) {
	for _, c := range []struct {
		name    string
		outcome []byte
		session uint64
	}{
		{name: "closed unused", outcome: signedanswer.ClosedUnused()},
		{name: "another session", outcome: signedanswer.ExecutedUnder(6), session: 5},
	} {
		testport.Bubble(t, func(t *testing.T) {
			s := newSigningCluster(t)
			s.prove = func(q *pbftv1.ProveRequest) *pbftv1.Answer { return s.answer(q, string(c.outcome), 1, 2, 3) }
			_, session := s.unconfirmedClient(t)

			use, err := session.findClosedUse(withinAnHour(t), RequestID{Client: "me", Number: 7, Session: c.session})
			if err != nil || !use.Lost {
				t.Errorf("%s: the outcome is %+v (error: %v), want a loss", c.name, use.Outcome, err)
			}
		})
	}
}

// A receipt names no session, so it may be that of another program's equal operation.
func TestWithoutASignedOutcomeARequestWithASessionIsNotSettled(t *testing.T) {
	for code, want := range map[codes.Code]error{ //maporder: the cases are independent
		codes.Unavailable: errNoOutcome, // A later search may succeed.
		codes.OutOfRange:  ErrExpired,
	} {
		testport.Bubble(t, func(t *testing.T) {
			s := newSigningCluster(t)
			s.failAll(code)
			_, session := s.unconfirmedClient(t)

			// The epoch is confirmed, so the refusals are believed.
			session.c.confirm.asked = time.Now()
			_, err := session.findClosedUse(withinAnHour(t), RequestID{Client: "me", Number: 7, Session: 5})
			if !errors.Is(err, want) {
				t.Errorf("%v: got %v, want %v", code, err, want)
			}
		})
	}
}

func TestARefusedQueryDoesNotShowThatTheRequestWasNotExecuted(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		c, session := settled(t, 4)
		c.confirm.refusal = &RefusedError{Reason: "UNAUTHENTICATED"}
		c.confirm.refusedIn = 1

		_, err := session.settleRequest(t.Context(), RequestID{Client: "me", Number: 7}, nil, ErrNumberReused)
		if errors.As(err, new(*RefusedError)) || !errors.As(err, new(*UnknownError)) {
			t.Errorf("got %#v, want an *UnknownError that is no *RefusedError", err)
		}
	})
}

func TestOnlyTheExecutedRequestOfABatchSaysWhichOperationUsedItsNumber(t *testing.T) {
	batch := func(n uint64, requests ...*pbftv1.LoggedRequest) *pbftv1.LogEntry {
		return &pbftv1.LogEntry{Header: &pbftv1.Header{N: n}, Requests: requests}
	}

	testport.Bubble(t, func(t *testing.T) {
		s := newSigningCluster(t)
		s.responses[0] = &pbftv1.ListLogResponse{Entries: []*pbftv1.LogEntry{
			batch(4, &pbftv1.LoggedRequest{Client: "me", Number: 7, Executed: true, Op: []byte("another batch")}),
			batch(5,
				&pbftv1.LoggedRequest{Client: "you", Number: 7, Executed: true, Op: []byte("another client")},
				&pbftv1.LoggedRequest{Client: "me", Number: 6, Executed: true, Op: []byte("another number")},
				&pbftv1.LoggedRequest{Client: "me", Number: 7, Op: []byte("not executed")},
				&pbftv1.LoggedRequest{Client: "me", Number: 7, Executed: true, Op: []byte("pay")},
			),
		}}

		_, session := settled(t, 4)
		if op, err := session.fetchOperation(t.Context(), s.view.Conns[0], 7, 5); string(op) != "pay" {
			t.Errorf("got %q (error: %v), want \"pay\"", op, err)
		}
	})
}

// failAll makes every replica fail every call.
func (s *signingCluster) failAll(code codes.Code) {
	for i := range s.errs {
		s.errs[i] = status.Error(code, "no")
	}
}

// withinAnHour returns a context that turns a hang into a failure, on the fake clock.
func withinAnHour(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	t.Cleanup(cancel)
	return ctx
}
