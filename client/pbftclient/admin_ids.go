package pbftclient

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file chooses the client ids of requests under the name "admin". Administrative requests use the key's own id
// wherever possible, so that they share no numbers and no queue with the keys that they may have to revoke.

// listedAdminIDs is the number of ids that the name "admin" lists when it has none left. The register takes one more.
const listedAdminIDs = 1023

// operationID implements Client.AdminID.
func (adm *admin) operationID(ctx context.Context) (string, error) {
	if err := adm.cluster.awaitLimits(ctx); err != nil {
		return "", err
	}
	return adm.idFor(request.KindOperation), nil
}

// idFor returns the preferred client id for a kind of request, according to what the client already knows.
func (adm *admin) idFor(kind request.Kind) string {
	known := adm.ids.standing()
	needsOwnID := known.several || adm.spent.Load() || (kind == request.KindConfig && !known.unowned)
	if adm.o.Signer != nil && needsOwnID {
		return request.AdminID(adm.o.ownKey())
	}
	return request.AdminClient
}

// submit orders an operation under the name "admin", and waits for its result.
func (adm *admin) submit(ctx context.Context, op []byte, kind request.Kind) (Result, error) {
	// A key revokes its own name under a special id, which a thief who has the key cannot use for anything else.
	if s := adm.revocationSession(ctx, op, kind); s != nil {
		a := s.attemptInTemporary(ctx, s.newID(uint64(time.Now().UnixMicro())), draft{op: op, kind: kind})
		return a.result, a.err
	}

	// The name "admin" may have no room for this key's own id. An administrative request must get through even then,
	// either marked as a rescue or under the shared id.
	id, number, err := adm.chooseNumber(ctx, kind)
	switch {
	case err != nil, kind != request.KindConfig, adm.hasRoomFor(ctx, id):
	case adm.ids.standing().listed:
		op = request.Rescue(op)
	default:
		id = request.AdminClient
		number, err = adm.ids.freeNumber(ctx, id, minSpread)
	}

	known := adm.ids.standing() // A key without any rights cannot learn the version.
	tooEarly := known.unowned || (known.version > 0 && known.version < rules.RightsSince)
	if request.Lacks(err, request.RightAdmin) && kind == request.KindConfig && tooEarly {
		err = fmt.Errorf("%w; a client can revoke its own name only from rules_version %d on", err, rules.RightsSince)
	}
	if err != nil {
		return Result{}, err
	}

	s, err := adm.ids.Session(id)
	if err != nil {
		return Result{}, err
	}
	result, err := s.submitFrom(ctx, number, op, kind)
	if executed := adm.o.shared().Executed; executed != nil && err == nil {
		executed(s.id, result.Number)
	}
	return result, err
}

// revocationSession returns the session for a request with which the key revokes its own name. It returns nil for any
// other request, and if the cluster does not answer, which the caller's next query reports.
func (adm *admin) revocationSession(ctx context.Context, op []byte, kind request.Kind) *Session {
	g, err := request.ParseGrant(op)
	if err != nil || g.Rights != 0 || kind != request.KindConfig || adm.cluster.awaitLimits(ctx) != nil {
		return nil
	}
	if x := adm.ids.standing(); x.listed || x.version < rules.RightsSince {
		return nil
	}

	id := request.RevocationID(adm.o.ownKey(), g.Name)
	if _, err := adm.ids.nextNumber(ctx, id); err != nil { // The replicas answer only if the name belongs to this key.
		return nil
	}
	s, _ := adm.ids.Session(id)
	return s
}

// chooseNumber returns the client id and a free number for an administrator's next request.
func (adm *admin) chooseNumber(ctx context.Context, kind request.Kind) (id string, number uint64, err error) {
	usedUp := func() bool {
		refused, ok := errors.AsType[*RefusedError](err)
		return ok && refused.Reason == "INVALID" && adm.o.Signer != nil
	}

	// A new client does not know the right id until it has heard from the cluster, which happens while it asks for the
	// number. Guessing the id saves a round trip.
	id = adm.idFor(kind)
	number, err = adm.ids.freeNumber(ctx, id, minSpread)
	if usedUp() && id == request.AdminClient {
		adm.spent.Store(true)
	}
	if right := adm.idFor(kind); right != id {
		id = right
		number, err = adm.ids.freeNumber(ctx, id, minSpread)
	}

	// Under version 0 of the rules, another administrator and a faulty replica may have colluded to use up this id's
	// numbers. The spare id is derived from a secret, so nobody else can predict it and use up its numbers too.
	if usedUp() {
		var secret []byte
		if secret, err = adm.o.secret(ctx); err != nil {
			return id, 0, fmt.Errorf("%w: %w", ErrNotSent, err)
		}
		sum := sha256.Sum256(append(crypto.AppendString(nil, "pbft spare client id"), secret...))
		id = fmt.Sprintf("%s/%x", id, sum[:8])
		number, err = adm.ids.freeNumber(ctx, id, minSpread)
	}
	return id, number, err
}

// hasRoomFor reports whether the cluster is known to have an entry, or room for one, for an id under the name "admin".
func (adm *admin) hasRoomFor(ctx context.Context, id string) bool {
	known := adm.ids.standing()
	most := request.MaxHolderPool - 1
	if id == request.AdminClient || known.several || (known.listed && known.version >= rules.RightsSince) {
		return true
	}

	if known.listed {
		most = listedAdminIDs
	}
	ids, err := adm.ids.IDs(ctx, request.AdminClient)
	return err == nil && (len(ids) < most || slices.Contains(ids, id))
}
