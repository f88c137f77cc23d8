package oneport

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/base/evict"
)

// waiting tracks the pending connections, oldest first.
type waiting struct {
	max, maxSource int
	report         reporter

	mu      sync.Mutex
	closed  bool
	order   []*entry
	sources map[netip.Prefix]int
}

type entry struct {
	conn   net.Conn
	source netip.Prefix
	// settled is set once the connection has been classified and is only waiting for Accept.
	settled bool
	// served is set while the handshake is waiting for the server, and stays set once the server has answered.
	served atomic.Bool

	// answered is when the server first answered the handshake, or nil if it has not yet.
	answered atomic.Pointer[time.Time]
}

// stallTime is how long an answered handshake is protected from being displaced by other connections from its source.
// After that, its client is probably holding on to the slot on purpose.
const stallTime = time.Second

// stalled reports whether the connection is waiting for a client that should have sent more by now.
func (e *entry) stalled() bool {
	at := e.answered.Load()
	return !e.served.Load() || (at != nil && time.Since(*at) > stallTime)
}

func newWaiting(most, mostSource int) waiting {
	return waiting{max: most, maxSource: mostSource, sources: make(map[netip.Prefix]int)}
}

// add starts tracking c. If that would exceed a limit, it closes the oldest unclassified connection of the busiest
// source. It returns nil if no connection can be closed, or if close has been called.
func (w *waiting) add(c net.Conn) *entry {
	e := &entry{conn: c, source: evict.Source(c.RemoteAddr())}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return nil
	}
	if !w.makeRoom(e.source) {
		w.reportFull(c, w.sources[e.source] >= w.maxSource)
		return nil
	}

	w.sources[e.source]++
	w.order = append(w.order, e)
	return e
}

// makeRoom reports whether source may have one more connection, closing another one if necessary. A source at its limit
// displaces only those of its connections that have stalled. Otherwise each queued handshake would be closed before its
// turn came, and none of the source's clients would ever connect.
func (w *waiting) makeRoom(source netip.Prefix) bool {
	sourceFull := w.sources[source] >= w.maxSource
	if !sourceFull && len(w.order) < w.max {
		return true
	}

	var victim *entry
	for _, e := range w.order {
		if e.settled {
			continue
		}
		if sourceFull && (e.source != source || !e.stalled()) {
			continue
		}
		if victim == nil || w.sources[e.source] > w.sources[victim.source] {
			victim = e
		}
	}
	if victim == nil {
		return false
	}

	victim.conn.Close()
	w.reportFull(victim.conn, sourceFull)
	w.drop(victim)
	return true
}

// reportFull reports a connection that was closed for the limit on one source, or else for that on all.
func (w *waiting) reportFull(c net.Conn, sourceFull bool) {
	if sourceFull {
		w.report.exceeded(c, "new connections from one address", w.maxSource, anonymous)
		return
	}
	w.report.exceeded(c, "new connections to the port", w.max, anonymous)
}

// settle marks e as classified, so that it is no longer closed to make room for others. It returns false if e has
// already been closed.
func (w *waiting) settle(e *entry) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	e.settled = slices.Contains(w.order, e)
	return e.settled
}

// remove removes a connection that was accepted or closed.
func (w *waiting) remove(e *entry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.drop(e)
}

func (w *waiting) drop(e *entry) {
	i := slices.Index(w.order, e)
	if i < 0 {
		return
	}

	w.order = slices.Delete(w.order, i, i+1)
	w.sources[e.source]--
	if w.sources[e.source] == 0 {
		delete(w.sources, e.source)
	}
}

// close closes all unclassified connections and refuses new ones.
func (w *waiting) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	for _, e := range w.order {
		if !e.settled {
			e.conn.Close()
		}
	}
}
