package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// ErrStillCounted means that [Client.RetireID] has retired a client id, but that the id still counts towards the limit
// of its name. The cluster remembers every retired id, so it counts one in every 1024 of them towards that limit.
var ErrStillCounted = errors.New("the id is closed, but still counts towards its name's limit, as one retired id in " +
	"every 1024 does: retire another one, or ask an administrator for more (pbft grant NAME --update --ids N)")

// IDs returns the client ids that count towards the limit of a name, in ascending order, as f+1 replicas report them.
// If clients have keys, the client needs the name's own key or [RightRead].
func (c *Client) IDs(ctx context.Context, name string) (ids []string, err error) {
	for first := request.NameOf(name); first != ""; {
		page, err := c.describeID(ctx, first, true)
		if err != nil {
			return nil, err
		}
		ids = append(ids, page.GetIds()...)
		first = page.GetMoreIdsFrom()
	}
	return ids, nil
}

// RetireID gives up a client id of the form "name/...", so that the name can use a new id in its place. The client must
// have the name's key, and the cluster must have rules_version 2 or later.
//
// Retirement is permanent. No request under the id is ever executed again, no matter when it was signed, and the
// outcomes of its past requests are reported as expired. Before calling RetireID, stop the program that uses the id,
// and resolve any request whose outcome is unknown. Retiring an id that is already retired is not an error.
func (c *Client) RetireID(ctx context.Context, id string) error { return c.retireID(ctx, id, false) }

// DryRunRetireID makes the checks that [Client.RetireID] makes before it sends its request, and changes nothing. It
// cannot foresee [ErrStillCounted].
func (c *Client) DryRunRetireID(ctx context.Context, id string) error {
	return c.retireID(ctx, id, true)
}

func (c *Client) retireID(ctx context.Context, id string, dryRun bool) error {
	if c.o.Signer == nil {
		return invalid("there is no need to retire client ids if clients have no keys: the cluster forgets idle ids")
	}
	if err := errors.Join(request.CheckClient(id), request.CheckRetirable(id)); err != nil {
		return invalid("%v", err)
	}
	if name := request.NameOf(c.o.ClientID); dryRun && request.NameOf(id) != name {
		return invalid("client id %q does not belong to the name %q, whose key this client has", id, name)
	}

	info, err := c.describeID(ctx, id, false)
	if err != nil {
		return err
	}

	// Under older rules, the request would close the id without freeing it.
	if v := info.GetRulesVersion(); v < rules.RetiringSince {
		return invalid("retiring a client id needs rules_version %d, but the cluster has %d: "+
			"an administrator can raise it with \"pbft member set rules_version=%[1]d\"", rules.RetiringSince, v)
	}

	s, release, err := c.Borrow(id)
	if err != nil {
		return err
	}
	defer release()

	switch next, err := s.NextNumber(ctx); {
	case err != nil:
		return err
	case next == 0:
		return invalid("client id %q has never been used, so it does not count towards any limit", id)
	case dryRun:
		return nil
	}

	// The replicas recognise a retirement by this operation together with the highest number.
	r, err := s.submitAs(ctx, RequestID{Client: id, Number: request.MaxNumber}, []byte(request.RetireOp))
	switch {
	case errors.Is(err, ErrExpired): // The highest number expires only once the id has been retired.
		return nil
	case err != nil:
		return err
	case string(r.Value) == rules.RetiredButKept.With():
		return fmt.Errorf("client id %q: %w", id, ErrStillCounted)
	}
	return nil
}

// describeID asks the replicas about a client id. It returns a response once f+1 of them agree on the rules version
// and, if list is set, on the list of ids.
func (c *Client) describeID(ctx context.Context, id string, list bool) (*pbftv1.GetClientInfoResponse, error) {
	if err := request.CheckClient(id); err != nil {
		return nil, invalid("%v", err)
	}

	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.GetClientInfoResponse, error) {
		return pbftv1.NewClientServiceClient(g).GetClientInfo(ctx, &pbftv1.GetClientInfoRequest{Client: id, ListIds: true})
	}
	if err := c.awaitLimits(ctx); err != nil { // Only the confirmed members of this cluster may be believed.
		return nil, err
	}

	// The other fields change with every request, so correct replicas need not agree on them.
	statement := func(x *pbftv1.GetClientInfoResponse) string {
		s := fmt.Sprint(x.RulesVersion != nil, x.GetRulesVersion())
		if list {
			s += fmt.Sprintf("%q %q", x.GetIds(), x.GetMoreIdsFrom())
		}
		return s
	}

	backoff := wait.Backoff{First: redialFirst, Max: time.Second}
	for {
		view, err := c.confirmedView(ctx)
		if err != nil {
			return nil, err
		}

		info, err := quorum.Ask(ctx, view.Voters(), clusterview.Asking(view, ask), statement)
		disagreement, unsettled := errors.AsType[*quorum.Disagreement](err)
		switch {
		case err == nil && info.RulesVersion == nil:
			return nil, fmt.Errorf("pbftclient: %w", membership.ErrTooOld)
		case !unsettled:
			return info, err
		case view.Voters().Decide(disagreement.Failed(clusterview.Denied)):
			return nil, &RefusedError{Reason: "UNAUTHENTICATED", Message: disagreement.Error()}
		}

		if cause := c.pause(ctx, backoff.Next()); cause != nil {
			return nil, fmt.Errorf("%w: %w: %w", ErrNotSent, cause, disagreement)
		}
	}
}
