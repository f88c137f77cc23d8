package gateway

import (
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"
)

// memory tracks the total memory that the server holds on behalf of callers. Known clients are also charged to their
// accounts, and strangers have separate, smaller limits. It is safe for concurrent use.
type memory struct {
	accounts accounts
	bodies   atomic.Int64 // bodies is the size of known clients' requests in progress, in bytes.
	replies  atomic.Int64 // replies is the size of the replies queued for known clients, in bytes.
	kept     atomic.Int64 // kept is the size of the receive buffers that streams reuse, in bytes.

	lobby           lobby
	strangerReplies atomic.Int64  // strangerReplies is the size of the replies queued for strangers, in bytes.
	unpacking       *rate.Limiter // unpacking limits the bytes per second that are decompressed for strangers.
}

// An account tracks the resources that one client holds across all of its connections, so that the client cannot get
// around a limit by opening more streams. Most limits allow a client to hold no more than the amount that remains free
// for others.
type account struct {
	calls   atomic.Int64 // calls counts open gRPC calls.
	handles atomic.Int64 // handles counts the sessions on its streams.
	bodies  atomic.Int64 // bodies is the size of its requests that are being handled, in bytes.
	replies atomic.Int64 // replies is the size of the replies that are queued for it, in bytes.
	pages   atomic.Int64 // pages is the size of the large pages that its followers have yet to take, in bytes.
}

// accounts holds an account for each client name that has made a call. There are at most as many names as grants and
// administrators.
type accounts struct{ byName sync.Map }

// of returns the account of a caller. Callers without a name cannot be told apart, so each of their calls gets a new
// account.
func (all *accounts) of(c principal) *account {
	if c.name == "" {
		return new(account)
	}

	a, ok := all.byName.Load(c.name)
	if !ok {
		a, _ = all.byName.LoadOrStore(c.name, new(account))
	}
	return a.(*account)
}
