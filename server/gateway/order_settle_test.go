package gateway

import (
	"context"
	"net/http/httptest"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// unproven is a stand-in that gets no proofs from its cluster.
type unproven struct {
	StandIn
	code codes.Code
}

// unlogged is a door without an access log.
type unlogged struct{ doorKeeper }

func (unlogged) NoteWrite(context.Context, string, uint64, bool) {}

func (unproven) ClientID(client string) string { return client }

func (u unproven) Relay(context.Context, *pbftv1.ProveRequest, *pbftv1.SubmitRequest) (*pbftv1.ProveResponse, error) {
	return nil, status.Error(u.code, "no proof")
}

func TestOnlyALastingFailureOfTheSearchMeansExpired(t *testing.T) {
	p := start(t)
	p.locked(func() { p.low = 10 })

	for failure, want := range map[codes.Code]struct{ lookUp, write codes.Code }{
		codes.OutOfRange:        {lookUp: codes.OK, write: codes.OutOfRange},
		codes.InvalidArgument:   {lookUp: codes.OK, write: codes.OutOfRange},
		codes.Unavailable:       {lookUp: codes.Unavailable, write: codes.DeadlineExceeded},
		codes.NotFound:          {lookUp: codes.Unavailable, write: codes.DeadlineExceeded},
		codes.DeadlineExceeded:  {lookUp: codes.DeadlineExceeded, write: codes.DeadlineExceeded},
		codes.ResourceExhausted: {lookUp: codes.ResourceExhausted, write: codes.DeadlineExceeded},
		codes.Unauthenticated:   {lookUp: codes.Unauthenticated, write: codes.DeadlineExceeded},
	} {
		s := &Server{backend: p.server.backend}
		s.role = proxyRole{s: s, cluster: unproven{code: failure}, front: unlogged{}}

		_, err := api{Server: s}.GetOutcome(t.Context(), &pbftv1.GetOutcomeRequest{Client: "a", Number: 1})
		if status.Code(err) != want.lookUp {
			t.Errorf("a look-up after %v: got %v, want %v", failure, err, want.lookUp)
		}

		_, err = s.settle(t.Context(), &order{client: "a", number: 1}, &request.Result{Status: request.StatusExpired})
		if status.Code(err) != want.write {
			t.Errorf("a write after %v: got %v, want %v", failure, err, want.write)
		}
	}
}

func TestA401HasAChallenge(t *testing.T) {
	w := httptest.NewRecorder()
	writeError(w, errUnsigned)
	if w.Code != 401 || w.Header().Get("WWW-Authenticate") == "" {
		t.Errorf("got %d with the headers %v", w.Code, w.Header())
	}
}
