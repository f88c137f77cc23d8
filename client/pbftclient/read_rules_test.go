package pbftclient

import (
	"context"
	"testing"

	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// While a session has other requests in flight, the replicas' refusals may not prove that a request was not executed.
func TestAReadFallsBackEvenIfTheRefusalOfItsKindIsUnproved(t *testing.T) {
	c, s := settled(t, 4)
	c.known = new(membership.Cluster)
	c.readRules.known = true

	// The client has no replicas to ask whether the operation writes.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	r, err := s.orderRead(ctx, []byte("get k"), func(kind request.Kind) (Result, error) {
		if kind == request.KindRead {
			return Result{}, s.unknownAfter(1, &RefusedError{Reason: "INVALID", Message: rules.ErrNoOrderedReads.Error()})
		}
		return Result{Value: []byte("v")}, nil
	})
	if err != nil || string(r.Value) != "v" {
		t.Errorf("the read got %q and the error %v, want its value", r.Value, err)
	}
}
