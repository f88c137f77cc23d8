package pbftclient

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/rules"
)

// This file chooses the client ids of requests under the name "admin". Administrative requests use the key's own id
// wherever possible, so that they share no numbers and no queue with the keys that they may have to revoke.

// listedAdminIDs is the number of ids that the name "admin" lists when it has none left. The register takes one more.
const listedAdminIDs = 1023

// A standing is what the client has learned about the position of its key in the cluster.
type standing struct {
	version  uint64 // version is the latest rules_version.
	unowned  bool   // unowned is set if that version is known to be 0, under which no id belongs to a single key.
	listed   bool   // listed is set if the key is listed under admins.
	several  bool   // several is set if admin_quorum is above 1.
	spent    bool   // spent is set if the id "admin" has no numbers left.
	readOnly bool   // readOnly is set if the key was last found to lack RightSubmit.

	removedIn uint64 // removedIn is the epoch in which a change by this client removes its own key, or 0.
}

func (c *Client) standing() standing {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.confirm.standing
}

// noteAdmins updates the client's standing. found must have been confirmed by a quorum.
func (c *Client) noteAdmins(found membership.Resolution) {
	if c.o.Signer == nil {
		return
	}
	latest, err := found.Latest()
	c.mu.Lock()
	defer c.mu.Unlock()
	x := &c.confirm.standing
	x.several = found.SeveralAdmins()
	if err == nil {
		x.version, x.listed = latest.Config.RulesVersion, slices.Contains(latest.Config.Admins, publicKey(c.o.Signer))
		x.unowned = x.version == 0
	}
}

func (c *Client) ownKey() request.Key { return request.Key(c.o.Signer.Public().(ed25519.PublicKey)) }

// AdminID returns the client id under which this client's key submits operations as an administrator. While
// admin_quorum is 1, the id is "admin", unless its numbers are found to be used up. Otherwise each key has an id of its
// own, and also owns all ids that begin with that id followed by a slash.
func (c *Client) AdminID(ctx context.Context) (string, error) {
	if err := c.awaitLimits(ctx); err != nil {
		return "", err
	}
	return c.adminID(request.KindOperation), nil
}

// adminID returns the preferred client id for a kind of request, according to what the client already knows.
func (c *Client) adminID(kind request.Kind) string {
	if x := c.standing(); c.o.Signer != nil && (x.several || x.spent || kind == request.KindConfig && !x.unowned) {
		return request.AdminID(c.ownKey())
	}
	return request.AdminClient
}

// SubmitAsAdmin orders an application operation under the client id that [Client.AdminID] returns. Like
// [Session.SubmitShared], it may be called by several programs at the same time.
func (c *Client) SubmitAsAdmin(ctx context.Context, op []byte) (Result, error) {
	return c.submitAsAdmin(ctx, op, request.KindOperation)
}

func (c *Client) submitAsAdmin(ctx context.Context, op []byte, kind request.Kind) (Result, error) {
	if s := c.revocationSession(ctx, op, kind); s != nil {
		return s.submitAlone(ctx, uint64(time.Now().UnixMicro()), op, random(), kind)
	}
	id, number, err := c.adminNumber(ctx, kind,
		func(id string) (uint64, error) { return c.freeNumber(ctx, id, minSpread) })
	switch {
	case err != nil, kind != request.KindConfig, c.hasRoomFor(ctx, id):
	case c.canRescue(ctx):
		op = request.Rescue(op)
	default:
		id = request.AdminClient
		number, err = c.freeNumber(ctx, id, minSpread)
	}
	x := c.standing() // A key without any rights cannot learn the version.
	tooEarly := x.unowned || x.version > 0 && x.version < rules.RightsSince
	if request.Lacks(err, request.RightAdmin) && kind == request.KindConfig && tooEarly {
		err = fmt.Errorf("%w; a client can revoke its own name only from rules_version %d on", err, rules.RightsSince)
	}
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

// revocationSession returns the session for a request with which the key revokes its own name. It returns nil for any
// other request, and if the cluster does not answer, which the caller's next query reports.
func (c *Client) revocationSession(ctx context.Context, op []byte, kind request.Kind) *Session {
	g, err := request.ParseGrant(op)
	if err != nil || g.Rights != 0 || kind != request.KindConfig || c.awaitLimits(ctx) != nil {
		return nil
	}
	if x := c.standing(); x.listed || x.version < rules.RightsSince {
		return nil
	}
	id := request.RevocationID(c.ownKey(), g.Name)
	if _, err := c.nextNumber(ctx, id); err != nil { // The replicas answer only if the name belongs to this key.
		return nil
	}
	s, _ := c.Session(id)
	return s
}

// adminNumber returns the client id and a free number for an administrator's next request.
func (c *Client) adminNumber(
	ctx context.Context, kind request.Kind, freeNumber func(id string) (uint64, error),
) (id string, number uint64, err error) {
	usedUp := func() bool {
		refused, ok := errors.AsType[*RefusedError](err)
		return ok && refused.Reason == "INVALID" && c.o.Signer != nil
	}
	// A new client does not know the right id until it has heard from the cluster, which happens while it asks for the
	// number. Guessing the id saves a round trip.
	id = c.adminID(kind)
	number, err = freeNumber(id)
	if usedUp() && id == request.AdminClient {
		c.mu.Lock()
		c.confirm.standing.spent = true
		c.mu.Unlock()
	}
	if right := c.adminID(kind); right != id {
		id = right
		number, err = freeNumber(id)
	}
	// Under version 0 of the rules, another administrator and a faulty replica may have colluded to use up this id's
	// numbers. The spare id is derived from a secret, so nobody else can predict it and use up its numbers too.
	if usedUp() {
		var secret []byte
		if secret, err = c.secret(ctx); err != nil {
			return id, 0, fmt.Errorf("%w: %w", ErrNotSent, err)
		}
		sum := sha256.Sum256(append(crypto.AppendString(nil, "pbft spare client id"), secret...))
		id = fmt.Sprintf("%s/%x", id, sum[:8])
		number, err = freeNumber(id)
	}
	return id, number, err
}

// hasRoomFor reports whether the cluster is known to have an entry, or room for one, for an id under the name "admin".
func (c *Client) hasRoomFor(ctx context.Context, id string) bool {
	x, most := c.standing(), request.MaxHolderPool-1
	if id == request.AdminClient || x.several || x.listed && x.version >= rules.RightsSince {
		return true
	}
	if x.listed {
		most = listedAdminIDs
	}
	ids, err := c.IDs(ctx, request.AdminClient)
	return err == nil && (len(ids) < most || slices.Contains(ids, id))
}

// canRescue reports whether this key may use request.Rescue. That would leave replicas of earlier releases behind, so
// it needs the support of all voters, or of a quorum if the id "admin" offers no alternative.
func (c *Client) canRescue(ctx context.Context) bool {
	if !c.standing().listed {
		return false
	}
	m, err := withView(ctx, c, confirmedMembers)
	if err != nil {
		return false
	}
	next := *m.Config
	next.RulesVersion = rules.RightsSince
	_, err = c.freeNumber(ctx, request.AdminClient, minSpread)
	return m.checkSupport(&next, errors.As(err, new(*RefusedError))) == nil
}
