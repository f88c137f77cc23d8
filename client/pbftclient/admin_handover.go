package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// handoverPoll is the interval at which the replicas are asked whether the new view has begun.
const handoverPoll = 100 * time.Millisecond

// A Lead is a view and the index of its primary.
type Lead struct {
	View    uint64
	Primary int
}

// ErrRefused means that the replicas do not accept this client's key for a call, or that the primary does not accept it
// for a handover. A request that the replicas refuse to order fails with a [*RefusedError] instead.
var ErrRefused = errors.New("pbftclient: refused")

// A markedError has the text of the embedded error, and also matches the sentinel error mark.
type markedError struct {
	error
	mark error
}

func (e markedError) Unwrap() []error { return []error{e.error, e.mark} }

func (adm *admin) handOver(ctx context.Context) (Lead, error) {
	return withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (Lead, error) {
		old, agreed, err := findPrimary(ctx, v)
		if err != nil {
			return Lead{}, err
		}

		primary := pbftv1.NewHandoverServiceClient(v.Conns[old.Primary])
		r, err := primary.HandOver(ctx, &pbftv1.HandOverRequest{View: old.View})
		switch {
		case err != nil:
			return Lead{}, handoverError(old, err)
		case agreed:
			return awaitViewAfter(ctx, v, old) // The old primary may have lied.
		}

		// The other replicas do not accept this key, so the primary's answer cannot be confirmed.
		return Lead{View: r.GetView(), Primary: int(r.GetPrimary())}, nil
	})
}

// handoverError explains why the primary has not handed over.
func handoverError(old Lead, err error) error {
	because := func(why string) error {
		return fmt.Errorf("replica %d, the primary, does not hand over: %s", old.Primary, why)
	}

	why := clusterview.Describe(err)
	switch status.Code(err) {
	case codes.DeadlineExceeded, codes.Canceled:
		return errNoNewView(old)
	case codes.Unauthenticated, codes.PermissionDenied, codes.ResourceExhausted:
		return markedError{error: because(why), mark: ErrRefused}
	case codes.Unavailable:
		return because(why + "; if it is down, the others replace it as soon as a request waits")
	default:
		return because(why)
	}
}

func getPrimary(ctx context.Context, g grpc.ClientConnInterface) (Lead, error) {
	r, err := pbftv1.NewHandoverServiceClient(g).GetPrimary(ctx, &pbftv1.GetPrimaryRequest{})
	return Lead{View: r.GetView(), Primary: int(r.GetPrimary())}, err
}

// agreedLead returns the view and primary that f+1 replicas report.
func agreedLead(ctx context.Context, v *clusterview.View) (Lead, error) {
	return clusterview.AskAgreedOn(ctx, v, getPrimary, func(l Lead) Lead { return l })
}

// findPrimary returns the current view and its primary, and reports whether f+1 replicas agree on them. If the client
// uses a replica's own key, only that replica accepts it, so the answer of that replica alone is enough.
func findPrimary(ctx context.Context, v *clusterview.View) (found Lead, agreed bool, err error) {
	if err := v.Resolve(ctx, clusterview.AskTimeout); err != nil {
		return Lead{}, false, err
	}

	found, err = agreedLead(ctx, v)
	switch {
	case err != nil && ctx.Err() == nil:
		found, err = findOwnPrimary(ctx, v, err)
		return found, false, err
	case err == nil && (found.Primary >= len(v.Conns) || v.Conns[found.Primary] == nil):
		err = fmt.Errorf("the primary is replica %d, which is not among the known members: try again", found.Primary)
	}
	return found, true, err
}

// findOwnPrimary returns the view of a primary that accepts this client's key although other replicas refuse it.
// disagreement is the reason why f+1 replicas have not named the primary.
func findOwnPrimary(ctx context.Context, v *clusterview.View, disagreement error) (Lead, error) {
	var denied error
	answers := clusterview.AskAll(ctx, v, getPrimary)
	for _, a := range answers {
		if errors.Is(a.Err, clusterview.ErrDenied) {
			denied = a.Err
		}
	}

	// If no replica refuses the key, it is not a replica's own, and there is no reason to settle for one answer.
	if denied == nil {
		return Lead{}, fmt.Errorf("cannot tell which replica is the primary: %w", disagreement)
	}

	for i, a := range answers {
		switch {
		case a.Err != nil:
		case a.Value.Primary == i:
			return a.Value, nil
		default:
			denied = fmt.Errorf("only replica %d accepts it, and the primary is replica %d", i, a.Value.Primary)
		}
	}

	err := fmt.Errorf("handover needs an administrator's key or the primary's own: %w", denied)
	return Lead{}, markedError{error: err, mark: ErrRefused}
}

// awaitViewAfter waits until f+1 replicas report a later view.
func awaitViewAfter(ctx context.Context, v *clusterview.View, old Lead) (Lead, error) {
	for {
		next, err := agreedLead(ctx, v)
		if err == nil && next.View > old.View {
			return next, nil
		}
		if sleep(ctx, handoverPoll) != nil {
			return Lead{}, errNoNewView(old)
		}
	}
}

func errNoNewView(old Lead) error {
	return markedError{
		error: fmt.Errorf("replica %d was asked to give up view %d, but no later view began in time: "+
			"check the status of the replicas; if it is unwilling, see \"pbft accuse --help\"",
			old.Primary, old.View),
		mark: ErrOutcomeUnknown,
	}
}
