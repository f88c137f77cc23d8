//go:build !quick

package integration_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestATimeoutSaysWhyTheReplicasAcceptNothing(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		for _, r := range c.replicas {
			r.refuse = func(*wire.Group) *wire.Refusal {
				return &wire.Refusal{Reason: pbftv1.RefusalReason_REFUSAL_REASON_NOT_READY, Message: "the disk is low\x1b"}
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err := c.client(nil).Submit(ctx, []byte("x"))
		if !errors.Is(err, pbftclient.ErrOutcomeUnknown) || !strings.Contains(err.Error(), "the disk is low\\x1b") {
			t.Errorf("got %v, want an unknown outcome with the replicas' escaped reason", err)
		}
	})
}
