package execution

import (
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// The client table is implemented by package clienttable. This file answers the host's queries about it.

// AdminIDs is the number of client ids that the administrators share while admin_quorum is 1. At least that many
// entries of the client table are always reserved for them.
const AdminIDs = clienttable.AdminIDs

// Clients returns the number of clients in the client table.
func (e *Engine) Clients() int { return e.clients.Len() }

// ClientInfo returns the lowest request number that is still open for a client, and one more than the highest number
// that has been executed. Both are 0 for an unknown client.
func (e *Engine) ClientInfo(name string) (low, next uint64) { return e.clients.ClientInfo(name) }

// Lookup returns the outcome of a request, as far as this replica knows it. A session of 0 matches any session.
// realSession is the session in which the number was executed. See [clienttable.Table.Lookup] for the details.
func (e *Engine) Lookup(name string, session, number uint64) (r request.Result, realSession uint64) {
	return e.clients.Lookup(name, session, number)
}

// Spent reports whether a number in a client's window was used up by a request that was not executed.
func (e *Engine) Spent(client string, number uint64) bool { return e.clients.Spent(client, number) }

// IDs returns how many client ids each name has used.
func (e *Engine) IDs() map[string]int { return e.clients.IDs() }

// IDsFrom returns up to limit client ids that are in use and belong to the same name as first, in ascending order and
// starting at first.
func (e *Engine) IDsFrom(first string, limit int) []string { return e.clients.IDsFrom(first, limit) }

// Grants returns all grants, including revoked ones.
func (e *Engine) Grants() []request.Grant { return e.clients.Grants() }

// Remembers reports whether it is certain that the cluster has never evicted a client.
func (e *Engine) Remembers() bool { return e.clients.Remembers() }
