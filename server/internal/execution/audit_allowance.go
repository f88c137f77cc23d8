package execution

import (
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A holder of the admin right adds to the audit trail without anybody's approval, so it has an allowance. Only grants
// that replace an earlier one count. The first grants of names are limited by the client table, and each recorded
// revocation follows a grant, so revocations need no limit of their own.

// allowanceKey returns the key of the system entry that holds the start of a holder's period and the number of grants
// in it. While admin_quorum is 1, a holder can appoint further holders, so all of them share one allowance.
func (e *Engine) allowanceKey(holder string) []byte {
	if !e.adminRules().Separate() {
		holder = ""
	}
	return append([]byte{'h'}, holder...)
}

// ownAllowanceKey is like allowanceKey for the grants that an organisation makes without a vote. No name has a slash.
func ownAllowanceKey(organisation string) []byte { return append([]byte("h/"), organisation...) }

// planAllowance returns the values that the holder's system entry would have after grant g, or the reason for refusing
// the grant. used is 0 if the grant does not count.
func (e *Engine) planAllowance(holder string, g *request.Grant, timeUS int64) (sinceUS, used uint64, err error) {
	sinceUS, used, allowed := e.countRegrant(e.allowanceKey(holder), g, timeUS)
	if !allowed {
		return 0, 0, rules.TooManyRegrants.Err(holder, rules.MaxRegrants)
	}
	return sinceUS, used, nil
}

// countRegrant is like planAllowance for the system entry with the given key.
func (e *Engine) countRegrant(key []byte, g *request.Grant, timeUS int64) (sinceUS, used uint64, allowed bool) {
	if old := e.clients.GrantOf(g.Name); !e.keepsTrail() || g.Rights == 0 || old.IDs == 0 || old == *g {
		return 0, 0, true
	}

	sinceUS, used = e.pair(key)
	if used == 0 || timeUS-int64(sinceUS) >= rules.RegrantPeriod.Microseconds() {
		return uint64(timeUS), 1, true
	}
	return sinceUS, used + 1, used < rules.MaxRegrants
}

// renewAllowance gives a holder a new allowance when the administrators have made grant g.
func (e *Engine) renewAllowance(g *request.Grant) {
	if e.keepsTrail() && g.Rights&request.RightAdmin != 0 {
		e.setPair(e.allowanceKey(g.Name), 0, 0)
	}
}
