package gateway

import (
	"context"
	"errors"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// idleBackend never executes another batch.
type idleBackend struct{ bareMember }

func (idleBackend) Follow(ctx context.Context, _ feed.Kind, _ feed.Position, _ func(*feed.Page) error) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestAnIdleFollowerDoesNotHoldUpAStoppingReplica(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := &Server{backend: idleBackend{}, port: idlePort(t, unconfigured{})}
		const stopAt = time.Second
		time.AfterFunc(stopAt, func() { _ = s.port.Shutdown(t.Context()) })

		began := time.Now()
		question := &message.FetchSignature{Subject: int32(pbftv1.Subject_SUBJECT_LOG), Op: []byte("7.0")}
		err := s.findPageEnd(t.Context(), question, nil)
		if waited := time.Since(began); !errors.Is(err, api.ErrStopping) || waited != stopAt {
			t.Errorf("the wait for a page ended after %v with the error %v, want %v and %v",
				waited, err, stopAt, api.ErrStopping)
		}
	})
}
