package pbftclient

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/internal/request"
)

// Rights is the set of things that a client may do: any combination of [RightSubmit], [RightRead] and [RightAdmin].
type Rights = request.Rights

// The rights that can be granted.
const (
	RightSubmit Rights = request.RightSubmit // RightSubmit allows a client to order operations.
	RightRead   Rights = request.RightRead   // RightRead allows it to read status, log, history and metrics.
	RightAdmin  Rights = request.RightAdmin  // RightAdmin allows it to grant and revoke rights.
)

// A Grant gives the holder of a key rights under a name. It has these fields:
//
//	Name   string   // the client id; the grant also covers all ids of the form "Name/..."
//	Key    [32]byte // the Ed25519 public key
//	Rights Rights   // 0 revokes the name, and then Key and IDs are ignored
//	IDs    uint32   // the number of client ids, from 1 to 65536, including the name itself
type Grant = request.Grant

// A Change replaces the members of a cluster and the values that they agree on. [Client.PlanChange] creates
// one. It has these fields:
//
//	From     crypto.Digest // the digest of the settings that it replaces
//	Settings []byte        // the new settings, which config.ParseShared decodes
type Change = request.Change

// Grant gives the holder of a key rights under a name, or revokes them, starting with the next batch. The
// client's own key must be listed under admins in the configuration, or have [RightAdmin].
//
// A nil error only means that the request was executed. If the grant has not taken effect, the result's Value
// begins with "ERROR", followed by the reason. If it is waiting for the approval of other administrators,
// [Result.Waiting] returns the id of its proposal.
func (c *Client) Grant(ctx context.Context, g Grant) (Result, error) {
	return c.submitAsAdmin(ctx, g.AppendOp(nil), request.KindConfig)
}

// Reconfigure changes the cluster's members, their addresses and keys, or the values that they agree on,
// starting with the next epoch. The client's key must be listed under admins in the configuration. The result
// has the same form as that of [Client.Grant].
func (c *Client) Reconfigure(ctx context.Context, change Change) (Result, error) {
	return c.submitAsAdmin(ctx, change.AppendOp(nil), request.KindConfig)
}

// PlanChange fetches the cluster's latest configuration, lets edit modify it, and returns the corresponding change for
// [Client.Reconfigure]. Only the values that all replicas share are meaningful in that configuration. The cluster
// refuses the change if somebody else changes the configuration first.
//
// Unlike [Client.PlanEdit], PlanChange does not check that enough replicas are running and support the change.
func (c *Client) PlanChange(ctx context.Context, edit func(next *config.Config) error) (Change, error) {
	c.mu.Lock()
	known := c.known
	c.mu.Unlock()
	found, err := membership.Resolver{Dialer: c.dialer(), Grace: c.o.Retry}.Resolve(ctx, known)
	if err != nil {
		return Change{}, fmt.Errorf("pbftclient: %w", err)
	}
	latest, err := found.Latest()
	if err != nil {
		return Change{}, fmt.Errorf("pbftclient: %w", err)
	}
	if err := edit(latest.Config); err != nil {
		return Change{}, err
	}
	settings, err := membership.Settings(latest.Config)
	if err != nil {
		return Change{}, fmt.Errorf("pbftclient: %w", err)
	}
	return Change{From: latest.Digest, Settings: settings}, nil
}

// AdminID returns the client id under which this client's key acts as an administrator. While admin_quorum is 1, the id
// is "admin". With a higher admin_quorum, each key has an id of its own, and also owns all ids that begin with that id
// followed by a slash.
func (c *Client) AdminID(ctx context.Context) (string, error) {
	if err := c.awaitLimits(ctx); err != nil {
		return "", err
	}
	return c.adminID(), nil
}

// noteAdmins records whether each administrator has separate client ids. found must have been confirmed by a quorum.
func (c *Client) noteAdmins(found membership.Resolution) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.confirm.severalAdmins = found.SeveralAdmins()
}

// adminID is like AdminID, but uses what the client already knows instead of waiting for the cluster.
func (c *Client) adminID() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.confirm.severalAdmins || c.o.Key == nil {
		return request.AdminClient
	}
	return request.AdminID(request.Key(c.o.Key.Public().(ed25519.PublicKey)))
}

// SubmitAsAdmin orders an application operation under the client id that [Client.AdminID] returns. Like
// [Session.SubmitShared], it may be called by several programs at the same time.
func (c *Client) SubmitAsAdmin(ctx context.Context, op []byte) (Result, error) {
	return c.submitAsAdmin(ctx, op, request.KindOperation)
}

func (c *Client) submitAsAdmin(ctx context.Context, op []byte, kind request.Kind) (Result, error) {
	id, number, err := c.adminNumber(func(id string) (uint64, error) { return c.freeNumber(ctx, id, minSpread) })
	if err != nil {
		return Result{}, err
	}
	s, err := c.Session(id)
	if err != nil {
		return Result{}, err
	}
	r, err := s.submitAlone(ctx, number, op, random(), kind)
	if errors.Is(err, ErrNumberReused) {
		return s.submitShared(ctx, op, kind)
	}
	return r, err
}

// adminNumber returns the client id and a free number for an administrator's next request.
func (c *Client) adminNumber(freeNumber func(id string) (uint64, error)) (id string, number uint64, err error) {
	// A new client does not know the right id until it has heard from the cluster, which happens while it asks for the
	// number. Guessing the id saves a round trip.
	id = c.adminID()
	number, err = freeNumber(id)
	if right := c.adminID(); right != id {
		id = right
		number, err = freeNumber(id)
	}
	// Under version 0 of the rules, another administrator and a faulty replica may have colluded to use up this id's
	// numbers. The spare id is derived from the private key, so nobody else can predict it and use up its numbers too.
	if refused, ok := errors.AsType[*RefusedError](err); ok && refused.Reason == "INVALID" && id != request.AdminClient {
		secret := sha256.Sum256(append(crypto.AppendString(nil, "pbft spare client id"), c.o.Key.Seed()...))
		id = fmt.Sprintf("%s/%x", id, secret[:8])
		number, err = freeNumber(id)
	}
	return id, number, err
}
