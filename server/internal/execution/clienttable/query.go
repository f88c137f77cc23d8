package clienttable

import (
	"maps"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Len returns the number of clients.
func (t *Table) Len() int { return len(t.byName) }

// ClientInfo returns the lowest request number that is still open for a client, and one more than the highest number
// that has been executed. Both are 0 for an unknown client.
func (t *Table) ClientInfo(name string) (low, next uint64) {
	if c := t.known(name); c != nil {
		return c.low, c.high
	}
	return 0, 0
}

// Lookup returns the outcome of a request, as far as this replica knows it. A session of 0 matches any session.
// realSession is the session in which the number was executed. Later batches do not modify the result.
//
// If the table has no outcome and may have forgotten the client, the status depends on the session. For session 0 it
// is StatusExpired. For a specific session it is StatusNotExecuted, because the caller is waiting for a request that
// can still be executed.
//
// A number that was spent without an execution is as closed as one below the window, and reads so for session 0.
// Callers that ask about any session take StatusRejected for the answer to somebody else's question.
func (t *Table) Lookup(name string, session, number uint64) (r request.Result, realSession uint64) {
	c := t.known(name)
	open := c == nil || (number >= c.low && !c.executed(number))
	switch {
	case open && session == 0 && t.mayHaveForgotten(name):
		return request.Result{Number: number, Status: request.StatusExpired}, session
	case open:
		return request.Result{Number: number, Status: request.StatusNotExecuted}, session
	case number < c.low, session == 0 && t.Spent(name, number):
		return request.Result{Number: number, Status: request.StatusExpired}, session
	}

	realSession = c.reply(number).session
	if session == 0 {
		session = realSession
	}
	r = c.outcome(number, session)

	if r.Tombstone {
		// Check the digest, because the cached result may date from a wrong state that has since been replaced.
		if v, ok := t.cache.find(name, number, session, r.N); ok && t.cfg.Cluster.ValueDigest(v) == r.Digest {
			r.Tombstone = false
			r.Value = v
			r.Digest = crypto.Digest{}
			r.Size = 0
		}
	}
	return r, realSession
}

// Spent reports whether a number in a client's window was used up by a request that was not executed, such as a repeat
// of an idempotency key.
func (t *Table) Spent(name string, number uint64) bool {
	c := t.byName[name]
	return c != nil && c.executed(number) && c.reply(number).status == request.StatusRejected
}

// known returns the entry of a client, a stand-in if its id has been retired, or nil. It is for queries only.
func (t *Table) known(id string) *Client {
	c := t.byName[id]
	if c == nil && t.isRetired(id) {
		return retiredClient(id)
	}
	return c
}

// IDsFrom returns up to limit client ids that are in use and belong to the same name as first, in ascending order and
// starting at first.
func (t *Table) IDsFrom(first string, limit int) (ids []string) {
	name := request.NameOf(first)
	all := t.sortedClients()
	if first == name && t.byName[name] != nil {
		ids = append(ids, name)
	}

	// Other names, such as "a-b", sort between the name "a" and its ids.
	at, _ := slices.BinarySearchFunc(all, &Client{clientState: clientState{name: max(first, name+"/")}}, byID)
	for _, c := range all[at:] {
		if request.NameOf(c.name) != name || len(ids) == limit {
			break
		}
		if c.name != registerID {
			ids = append(ids, c.name)
		}
	}
	return ids
}

// IDs returns how many client ids each name has used.
func (t *Table) IDs() map[string]int { return maps.Clone(t.grants.ids) }

// Grants returns all grants, including revoked ones.
func (t *Table) Grants() (all []request.Grant) {
	for _, c := range t.sortedClients() {
		if c.grant != nil {
			all = append(all, *c.grant)
		}
	}
	return all
}
