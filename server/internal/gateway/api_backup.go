package gateway

import (
	"context"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// PrepareBackup requests a checkpoint that includes every request that has been answered so far.
func (a handlers) PrepareBackup(ctx context.Context,
	in *pbftv1.PrepareBackupRequest) (*pbftv1.PrepareBackupResponse, error) {
	if err := a.may(ctx, request.RightBackup); err != nil {
		return nil, err
	}
	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.PrepareBackupResponse, error) {
		return a.backend.PrepareBackup(ctx, in.GetN())
	})
}

// ReadBackup streams the state of a stable checkpoint. Flow control sets the pace: the replica reads the next part of
// the state only as the client consumes the earlier ones.
func (a handlers) ReadBackup(
	in *pbftv1.ReadBackupRequest, out grpc.ServerStreamingServer[pbftv1.ReadBackupResponse],
) error {
	if err := a.may(out.Context(), request.RightBackup); err != nil {
		return err
	}

	// A graceful stop waits for all calls, and a download could take a long time.
	ctx, cancel := context.WithCancel(out.Context())
	defer cancel()
	a.port.Go(func() {
		select {
		case <-a.port.Stopping().Done():
			cancel()
		case <-ctx.Done():
		}
	})

	// The right is checked before each part, so that a revoked key cannot finish its download.
	var revoked error
	send := func(part []byte) error {
		revoked = a.mayNow(ctx, request.RightBackup)
		if revoked != nil {
			return revoked
		}
		return out.Send(&pbftv1.ReadBackupResponse{Data: part})
	}

	err := a.backend.ReadBackup(ctx, in.GetN(), in.GetFormat(), send)
	if revoked != nil {
		return revoked
	}
	if err != nil {
		return api.Unavailable(out.Context(), err)
	}
	return nil
}
