package execution

import (
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Capacity says how close the replicated state is to its limits.
type Capacity struct {
	State   request.Quota            // State is measured in bytes.
	Clients request.Quota            // If clients have keys, this counts the entries that are reserved.
	IDs     map[string]request.Quota // IDs holds the nearly full quotas of client ids, by name.

	// IdempotencyShare is measured in bytes, for IdempotencyName, which is the name that uses the most.
	IdempotencyShare request.Quota
	IdempotencyName  string
	IdempotencyKeys  int // IdempotencyKeys is the number of idempotency keys of all names.
}

// Capacity returns the current use of the limits.
func (e *Engine) Capacity() Capacity {
	keys := e.keys.Usage(e.lastTimeUS)
	capacity := Capacity{
		State:   request.Quota{Used: e.chargedBytes(), Most: e.cfg.MaxStateBytes},
		Clients: request.Quota{Used: e.Clients(), Most: e.cfg.MaxClients},
		IDs:     make(map[string]request.Quota),

		IdempotencyShare: keys.Share,
		IdempotencyName:  keys.Fullest,
		IdempotencyKeys:  keys.Keys,
	}
	if !e.cfg.Limits.Signed {
		return capacity
	}

	capacity.Clients.Used = e.clients.Reserved(e.latestParams())

	add := func(name string, used, most int) {
		if most > 1 && protocol.NearlyFull(used, most) { // A quota of one is full from the start, by design.
			capacity.IDs[name] = request.Quota{Used: used, Most: most}
		}
	}
	for name, q := range e.clients.Quotas() {
		add(name, q.Used, q.Most)
	}
	for name, q := range e.Administration().Quotas { //maporder: the result is a map
		add(name, q.Used, q.Most)
	}
	if !e.adminRules().Separate() {
		add(request.AdminClient, e.clients.IDsOf(request.AdminClient), AdminIDs)
	}
	return capacity
}
