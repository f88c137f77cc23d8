package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
)

// Primary returns the replica's view and the index of its primary.
func (b served) Primary(ctx context.Context) (view uint64, primary int, err error) {
	info, err := askLoop(ctx, b.Replica, func() consensus.Info { return b.core.Info() })
	return info.View, info.Primary, err
}

// CanHandOver returns an error if the replica cannot give up the view now. A primary that has asked for the next view
// cannot vote until that view begins, so it hands over only if a quorum is able to follow.
func (b served) CanHandOver(view uint64) error {
	state := b.loopState.Load()
	switch {
	case state == nil:
		return errors.New("the replica is starting: try again")
	case len(state.info.Members) == 1:
		return errors.New("the cluster has a single replica, so no other can take over")
	case state.info.View != view || state.info.Primary != b.o.Index:
		return fmt.Errorf("replica %d is not the primary of view %d: it is in view %d, whose primary is replica %d",
			b.o.Index, view, state.info.View, state.info.Primary)
	case state.info.Status != message.Normal && state.info.Status != message.Changing:
		return fmt.Errorf("replica %d is %s and cannot hand over: "+
			"the others will replace it once a request is waiting",
			b.o.Index, state.info.Status)
	case b.connected() < b.quorum():
		return fmt.Errorf("%d replicas are connected, but a new view needs %d: start the others first",
			b.connected(), b.quorum())
	}
	return nil
}

// HandOver gives up the view if the replica is still its primary, and waits for a later view.
func (b served) HandOver(ctx context.Context, view uint64) (next uint64, primary int, err error) {
	// Only a primary acts on InDrain, and this replica will not be primary again until all others have had their turn.
	if !b.inbox.put(driver.Item{From: driver.FromSelf, Input: consensus.Input{Kind: consensus.InDrain}}) {
		return 0, 0, errStopping
	}
	return b.awaitViewAfter(ctx, view)
}

// accuseWait is how long Accuse waits to see whether the accusation ends the view.
const accuseWait = 2 * time.Second

// Accuse passes the operator's order on to the core, and reports the view that results.
func (b served) Accuse(ctx context.Context, in *pbftv1.AccuseRequest) (*pbftv1.AccuseResponse, error) {
	info, err := askLoop(ctx, b.Replica, func() consensus.Info { return b.core.Info() })
	if err != nil {
		return nil, err
	}

	order := consensus.Input{Kind: consensus.InAccuse, From: message.ReplicaID(info.Primary)}
	switch {
	case in.GetPrimary() != uint32(info.Primary):
		// The view may have changed since the operator looked, and the order must not hit the next primary.
		return nil, status.Errorf(codes.FailedPrecondition, "the primary is replica %d, not replica %d",
			info.Primary, in.GetPrimary())
	case in.GetWithdraw():
		order.Kind = consensus.InWithdraw
	case info.Primary == b.o.Index:
		return nil, status.Error(codes.FailedPrecondition, `it is the primary itself; use "pbft handover" instead`)
	case info.Status != message.Normal:
		return nil, status.Errorf(codes.Unavailable, "its status is %q; try again once it votes", info.Status)
	}

	if !b.inbox.put(driver.Item{From: driver.FromSelf, Input: order}) {
		return nil, errStopping
	}
	b.log.Info("the operator has changed this replica's verdict on the primary",
		"primary", info.Primary, "accused", !in.GetWithdraw())

	// It takes f+1 accusations to end the view. The other operators may act much later, so a timeout is not an error.
	if !in.GetWithdraw() {
		briefly, cancel := context.WithTimeout(ctx, accuseWait)
		defer cancel()
		_, _, _ = b.awaitViewAfter(briefly, info.View)
	}

	view, primary, err := b.Primary(ctx)
	return &pbftv1.AccuseResponse{View: view, Primary: uint32(primary)}, err
}

// awaitViewAfter waits until the replica is in a later view, and returns that view and its primary.
func (b served) awaitViewAfter(ctx context.Context, view uint64) (next uint64, primary int, err error) {
	for {
		next, primary, err = b.Primary(ctx)
		if err != nil || next > view {
			return next, primary, err
		}
		if !wait.Sleep(ctx, tick) {
			return 0, 0, ctx.Err()
		}
	}
}
