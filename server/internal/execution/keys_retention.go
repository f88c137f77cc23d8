package execution

import (
	"slices"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file executes the operations that read or set a name's retention for idempotency keys. They need no approvals,
// because a retention concerns only the name's own callers, and cannot enlarge its share of the memory. The results
// are replicated state, so the order of the checks is frozen.

// concernsRetention reports whether the engine executes a request itself, as an operation on a retention.
func (e *Engine) concernsRetention(req *request.Request) bool {
	return e.cfg.RulesVersion >= rules.RetentionsSince && idempotency.ConcernsRetention(req)
}

// executeRetention returns the result of an operation on a retention, or the reason for refusing it.
func (e *Engine) executeRetention(item *batchRequest, timeUS int64) (string, error) {
	op, ok := idempotency.ParseRetentionOp(item.retention)
	if !ok {
		return "", rules.RetentionMalformed.Err()
	}

	name, err := e.retentionTarget(op.Name, item, timeUS)
	if err != nil {
		return "", err
	}

	most := e.keyLimits().WithDefaults().Retention
	switch _, changes := e.keys.Retention(name); {
	case !op.Set:
	case e.cfg.Limits.Signed && !e.hasSignedRetention(op, *item.signer):
		return "", rules.RetentionUnsigned.Err()
	case op.Own > most:
		return "", rules.RetentionTooLong.Err(int64(op.Own/time.Second), int64(most/time.Second))
	case op.Changes != changes:
		return "", rules.RetentionChanged.Err(name)
	default:
		e.keys.SetRetention(name, op.Own)
		if e.coversSharedAdminID(op.Name, name) {
			e.keys.SetRetention(request.AdminClient, op.Own)
		}
	}

	own, changes := e.keys.Retention(name)
	return idempotency.Retention{Own: own, Cluster: most, Changes: changes}.Result(), nil
}

func (e *Engine) hasSignedRetention(op idempotency.RetentionOp, signer publicKey) bool {
	return crypto.Verify(signer[:], e.cfg.Cluster, idempotency.TagRetention, op.Unsigned(), op.Signature) == nil
}

// resetRetention gives a name the cluster's retention if a grant has passed it to somebody who may not know its own:
// if the name had been revoked, or has changed its organisation. A new key alone is routine, and changes nothing.
func (e *Engine) resetRetention(name string, before standing) {
	own, _ := e.keys.Retention(name)
	after := e.standingOf(name)
	if own > 0 && after.isGranted() && (!before.isGranted() || before.organisation() != after.organisation()) {
		e.keys.SetRetention(name, 0)
	}
}

func (s standing) isGranted() bool      { return s[0] != "" }
func (s standing) organisation() string { return s[4] }

// retentionTarget returns the scope that an operation names, or the reason why its sender has no say over that.
func (e *Engine) retentionTarget(name string, item *batchRequest, timeUS int64) (scope string, err error) {
	if !e.cfg.Limits.Signed {
		if name != "" {
			return "", rules.RetentionNameless.Err(name)
		}
		return "", nil
	}

	// A holder sends its requests under the name "admin" too, but has no keys under that name.
	signer := *item.signer
	sender := request.NameOf(item.client.Name())
	own := idempotency.Scope(sender, signer[:])
	isAdmin := slices.Contains(e.latestParams().Admins, signer)
	if (name == "" || name == sender || name == own) && (isAdmin || sender != request.AdminClient) {
		return own, nil
	}

	isAdminScope := slices.ContainsFunc(e.latestParams().Admins, func(k publicKey) bool {
		return request.AdminID(k) == name
	})
	switch {
	case !isAdminScope && e.clients.GrantOf(name).IDs == 0:
		return "", rules.RetentionUnknown.Err(name)
	case isAdmin && e.administers(signer, name):
		return name, nil
	case !isAdminScope && e.manages(e.clients.Holder(signer), name, timeUS):
		return name, nil
	}
	return "", rules.RetentionForeign.Err(name)
}

// administers reports whether an administrator has a say over the retention of a scope: either it needs nobody's
// approval for anything, or the scope belongs to its organisation.
func (e *Engine) administers(admin publicKey, name string) bool {
	if !e.adminRules().Separate() {
		return true
	}

	organisation := e.keyHost.OrganisationOf(request.AdminID(admin))
	return organisation != "" && organisation == e.keyHost.OrganisationOf(name)
}

// manages reports whether a holder of the admin right, which may be nil, could revoke a name.
func (e *Engine) manages(holder *request.Grant, name string, timeUS int64) bool {
	if holder == nil {
		return false
	}
	if desk, ok := e.holderAsAgent(holder, name); ok {
		return e.checkDesk(desk, &request.Grant{Name: name}) == nil
	}
	if e.adminRules().Separate() {
		return e.clients.Register().Managers[name] == holder.Name
	}
	return e.checkWriterName(holder.Name, &request.Grant{Name: name}, timeUS) == nil
}

// coversSharedAdminID reports whether an administrator's retention also applies to the keys that version 7 has stored
// under the id "admin", which may be any administrator's. named is the name in the operation.
func (e *Engine) coversSharedAdminID(named, scope string) bool {
	isMeant := named == request.AdminClient || len(e.latestParams().Admins) == 1
	return isMeant && request.NameOf(scope) == request.AdminClient && !e.adminRules().Separate()
}
