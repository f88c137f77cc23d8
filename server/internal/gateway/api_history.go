package gateway

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// historyWait is how long a call of ReadHistory may go without sending anything.
const historyWait = 20 * time.Second

// ReadHistory streams the records at the start of a range of batches.
func (a handlers) ReadHistory(
	in *pbftv1.ReadHistoryRequest, out grpc.ServerStreamingServer[pbftv1.ReadHistoryResponse],
) error {
	ctx, cancel := context.WithCancel(out.Context())
	defer cancel()
	if err := a.mayReadRange(ctx, in.GetFirst(), in.GetLast()); err != nil {
		return err
	}

	reader := a.historyReader(ctx)
	late := time.NewTimer(historyWait)
	defer late.Stop()

	// The sender needs a goroutine of its own, because only returning from this method can interrupt Send.
	ended := make(chan error, 1)
	a.port.Go(func() {
		ended <- a.backend.ReadHistory(ctx, reader, in.GetFirst(), in.GetLast(), func(part []byte) error {
			if err := a.mayNow(ctx, request.RightHistory); err != nil {
				return err
			}
			if err := a.maySeeWritesNow(ctx); err != nil && reader.SeesWrites {
				return err
			}
			late.Reset(historyWait)
			return out.Send(&pbftv1.ReadHistoryResponse{Data: part})
		})
	})

	select {
	case err := <-ended:
		if err != nil {
			return api.Unavailable(ctx, err)
		}
		return nil
	case <-late.C:
		return status.Errorf(codes.Unavailable, "no history could be sent for %v: ask again", historyWait)
	case <-a.port.Stopping().Done():
		return status.Error(codes.Unavailable, api.ErrStopping.Error())
	}
}

// AttestHistory signs a list of the records at the start of a range of batches.
func (a handlers) AttestHistory(
	ctx context.Context, in *pbftv1.AttestHistoryRequest,
) (*pbftv1.AttestHistoryResponse, error) {
	if err := a.mayReadRange(ctx, in.GetFirst(), in.GetLast()); err != nil {
		return nil, err
	}
	const want = len(crypto.Digest{})
	if got := len(in.GetState()); got != want {
		return nil, api.Invalid("state", "must have %d bytes, got %d", want, got)
	}

	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.AttestHistoryResponse, error) {
		reader := a.historyReader(ctx)
		b, err := a.backend.AttestHistory(ctx, reader, in.GetFirst(), in.GetLast(), crypto.Digest(in.GetState()))
		return &pbftv1.AttestHistoryResponse{Attestation: b}, err
	})
}

func (a handlers) historyReader(ctx context.Context) HistoryReader {
	return HistoryReader{Name: turnOwner(ctx, ""), SeesWrites: a.maySeeWritesNow(ctx) == nil}
}

func (a handlers) mayReadRange(ctx context.Context, first, last uint64) error {
	err := a.may(ctx, request.RightHistory)
	if err == nil && (first == 0 || first > last) {
		return api.Invalid("first", "must be between 1 and last, which is %d, got %d", last, first)
	}
	return err
}
