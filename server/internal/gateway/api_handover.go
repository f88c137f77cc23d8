package gateway

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
)

// handoverPause is the minimum average time between the handovers that administrators can cause in a cluster. Each of
// the n replicas accepts one such handover every n*handoverPause. Administrators can therefore make any replica the
// primary without delay, but cannot keep the cluster busy with view changes. The limit does not apply to a replica's
// own key, because the holder of that key could stop the replica anyway.
const handoverPause = 15 * time.Second

// handoverService implements pbftv1.HandoverServiceServer.
type handoverService struct {
	pbftv1.UnimplementedHandoverServiceServer
	s *Server

	mu       sync.Mutex
	lastAt   time.Time // lastAt is when an administrator last made this replica hand over.
	lastView uint64    // lastView is the view that the replica gave up at that time.
}

// permit returns nil if the caller may ask this server to hand over.
func (h *handoverService) permit(ctx context.Context) error {
	return h.s.recheckCaller(ctx, func() error { return h.mayAsk(ctx) })
}

// mayAsk returns nil if the caller has this replica's key, or a key that is listed under admins. The "admin" right is
// not enough, because its holders only manage clients, and could use up the administrators' allowance of handovers.
func (h *handoverService) mayAsk(ctx context.Context) error {
	who := h.s.caller(ctx)
	switch {
	case h.s.auth == nil, who.operator, who.listed():
		return nil
	case who.rights == 0:
		return status.Error(codes.Unauthenticated, "this needs a key that is listed under admins, or this replica's own")
	}
	return status.Errorf(codes.PermissionDenied,
		"the key of client %q is not listed under admins, and no right that can be granted allows a handover", who.name)
}

// GetPrimary returns the current view and its primary.
func (h *handoverService) GetPrimary(
	ctx context.Context, _ *pbftv1.GetPrimaryRequest,
) (*pbftv1.GetPrimaryResponse, error) {
	if err := h.permit(ctx); err != nil {
		return nil, err
	}
	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.GetPrimaryResponse, error) {
		view, primary, err := h.s.backend.Primary(ctx)
		return &pbftv1.GetPrimaryResponse{View: view, Primary: uint32(primary)}, err
	})
}

// HandOver gives up a view, and waits for a later one.
func (h *handoverService) HandOver(ctx context.Context, in *pbftv1.HandOverRequest) (*pbftv1.HandOverResponse, error) {
	// GetPrimary also checks that the caller may ask for a handover.
	now, err := h.GetPrimary(ctx, nil)
	if err != nil {
		return nil, err
	}

	// The view is already over, perhaps through an earlier attempt of this very call.
	if now.GetView() > in.GetView() {
		return &pbftv1.HandOverResponse{View: now.GetView(), Primary: now.GetPrimary()}, nil
	}

	// This check comes first, so that an impossible handover does not use up the administrators' allowance.
	if err := h.s.backend.CanHandOver(in.GetView()); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	who := h.s.caller(ctx)
	if !who.operator {
		if err := h.admit(in.GetView()); err != nil {
			return nil, err
		}
	}

	h.s.log.Info("asked to hand over", "view", in.GetView(), "client", who.name, "own_key", who.operator)
	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.HandOverResponse, error) {
		view, primary, err := h.s.backend.HandOver(ctx, in.GetView())
		return &pbftv1.HandOverResponse{View: view, Primary: uint32(primary)}, err
	})
}

// admit limits the rate of handovers that administrators request. Repeating a call for the same view is free.
func (h *handoverService) admit(view uint64) error {
	h.mu.Lock()
	defer h.mu.Unlock()

	if err := h.checkRate(view); err != nil {
		return err
	}
	if h.lastAt.IsZero() || view != h.lastView {
		h.lastAt = time.Now()
		h.lastView = view
	}
	return nil
}

// checkRate returns an error if it is too soon for administrators to ask for another handover. h.mu must be held.
func (h *handoverService) checkRate(view uint64) error {
	pause := time.Duration(h.s.config().NumReplicas()) * handoverPause
	wait := pause - time.Since(h.lastAt)
	if h.lastAt.IsZero() || view == h.lastView || wait <= 0 {
		return nil
	}

	// The wait is rounded up, so that a caller who follows the advice is not refused again.
	wait = wait.Truncate(time.Second) + time.Second
	return api.Later(codes.ResourceExhausted, wait,
		"administrators may make this replica hand over only once every %v; try again in %v, or use the replica's own key",
		pause, wait)
}
