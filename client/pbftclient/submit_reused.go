package pbftclient

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/client/clusterview"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// resultOfReusedNumber handles a request whose number was already used under another session. If the number was used
// for the same operation, it returns the stored result. This happens if Submit chose the number, and the program
// crashed before the reply arrived.
func (s *Session) resultOfReusedNumber(ctx context.Context, number uint64, op []byte) (Result, error) {
	o, err := s.Outcome(ctx, number)
	if refusal, ok := errors.AsType[*RefusedError](err); ok {
		return Result{}, s.unknownAfter(number, refusal)
	}
	if err != nil {
		return Result{}, err
	}
	if !s.c.wasFormer(o.Session, op) {
		if err := s.checkOperation(ctx, number, o.N, op); err != nil {
			return Result{}, err
		}
	}
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return Result{
		Number: number, N: o.N, View: s.c.view, Value: o.Value, Gone: o.Gone, Digest: o.Digest, Size: o.Size,
	}, nil
}

// wasFormer reports whether session is the session number that op had in one of the clusters from which this
// one was restored. Derived session numbers depend on the cluster id.
func (c *Client) wasFormer(session uint64, op []byte) bool {
	return slices.ContainsFunc(c.o.FormerIDs, func(id crypto.ClusterID) bool {
		return session == request.SessionOfData(id, op)
	})
}

// checkOperation returns nil if f+1 replicas say that batch n executed op under this number, and
// ErrNumberReused if they say that it was another operation. If they no longer hold the batch, it
// returns ErrExpired.
func (s *Session) checkOperation(ctx context.Context, number, n uint64, op []byte) error {
	ask := func(ctx context.Context, g grpc.ClientConnInterface) ([]byte, error) {
		return s.fetchOperation(ctx, g, number, n)
	}
	isOp := func(executed []byte) bool { return bytes.Equal(executed, op) }
	passes := func(err error) bool {
		return status.Code(err) == codes.ResourceExhausted || status.Code(err) == codes.NotFound
	}
	for began := time.Now(); ; {
		v, err := s.c.votersView()
		if err != nil {
			return s.unknown(number, reasonOf(err))
		}
		executed, err := quorum.Ask(ctx, v.Voters(), clusterview.Asking(v, ask), isOp)
		d, unsettled := errors.AsType[*quorum.Disagreement](err)
		switch {
		case !unsettled && isOp(executed):
			return nil
		case !unsettled:
			return ErrNumberReused
		}
		if err := s.c.pause(ctx, redialFirst); err != nil {
			return s.unknown(number, err)
		}
		if d.Failed(passes) == 0 || time.Since(began) > v.Timeout() {
			return ErrExpired
		}
	}
}

// fetchOperation asks one replica which operation batch n executed under a number. If the client has no right
// to read the log, it falls back on the receipt, which a client may always request for its own requests.
func (s *Session) fetchOperation(ctx context.Context, g grpc.ClientConnInterface, number, n uint64) ([]byte, error) {
	log, err := pbftv1.NewAdminServiceClient(g).ListLog(ctx, &pbftv1.ListLogRequest{From: n, Limit: 1})
	if clusterview.Denied(err) {
		x, err := pbftv1.NewReceiptServiceClient(g).GetReceipt(ctx, &pbftv1.GetReceiptRequest{Client: s.id, Number: number})
		return x.GetReceipt().GetOp(), err
	}
	if err != nil {
		return nil, err
	}
	if len(log.GetEntries()) == 0 {
		return nil, status.Error(codes.NotFound, "it has not executed the batch yet")
	}
	for _, e := range log.GetEntries() {
		for _, r := range e.GetRequests() {
			if e.GetHeader().GetN() == n && r.GetExecuted() && r.GetClient() == s.id && r.GetNumber() == number {
				return r.GetOp(), nil
			}
		}
	}
	return nil, errors.New("it no longer holds the batch")
}

// unknown returns the error for a number whose outcome the client could not learn. It takes the
// client's mutex.
func (s *Session) unknown(number uint64, cause error) error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return &UnknownError{Client: s.id, Number: number, Cause: cause, state: s.c.state()}
}
