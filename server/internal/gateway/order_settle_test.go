package gateway

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// unproven is a replica that gets no proofs from its cluster.
type unproven struct {
	behindPort
	code codes.Code
}

func (u unproven) Answer(context.Context, *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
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
		s := &Server{backend: p.fake, collector: p.server.collector}
		s.present.Store(p.server.config())
		s.port = idlePort(t, unproven{behindPort: behindPort{s}, code: failure})

		_, err := handlers{Server: s}.GetOutcome(t.Context(), &pbftv1.GetOutcomeRequest{Client: "a", Number: 1})
		if status.Code(err) != want.lookUp {
			t.Errorf("a look-up after %v: got %v, want %v", failure, err, want.lookUp)
		}

		_, err = s.settle(t.Context(), &order{client: "a", number: 1}, &request.Result{Status: request.StatusExpired})
		if status.Code(err) != want.write {
			t.Errorf("a write after %v: got %v, want %v", failure, err, want.write)
		}
	}
}
