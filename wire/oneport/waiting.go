package oneport

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/crowd"
)

// waiting tracks the pending connections, oldest first.
type waiting struct {
	max, maxSource int

	mu      sync.Mutex
	closed  bool
	order   []*entry
	sources map[netip.Prefix]int
}

type entry struct {
	conn    net.Conn
	source  netip.Prefix
	settled bool        // classified, waits only for Accept
	served  atomic.Bool // its handshake waits for this side, or was answered

	answered atomic.Pointer[time.Time] // when this side first answered its handshake, or nil
}

// stallTime is how long an answered handshake is safe from other connections of its source. After
// that, its client is probably holding the place on purpose.
const stallTime = time.Second

// stalled reports whether the connection waits for a client that should have sent more by now.
func (e *entry) stalled() bool {
	at := e.answered.Load()
	return !e.served.Load() || at != nil && time.Since(*at) > stallTime
}

func newWaiting(most, mostSource int) waiting {
	return waiting{max: most, maxSource: mostSource, sources: make(map[netip.Prefix]int)}
}

// add adds c. Above a limit, it closes the oldest unclassified connection of the
// busiest source. It returns nil if there is none, or after close.
func (w *waiting) add(c net.Conn) *entry {
	e := &entry{conn: c, source: crowd.Source(c.RemoteAddr())}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || !w.makeRoom(e.source) {
		return nil
	}
	w.sources[e.source]++
	w.order = append(w.order, e)
	return e
}

// makeRoom reports whether source may have one more connection, after closing another
// one if necessary. A source does not displace its own handshakes: when they wait for their turn,
// each would be closed before it comes, and none of its clients would ever connect.
func (w *waiting) makeRoom(source netip.Prefix) bool {
	sourceFull := w.sources[source] >= w.maxSource
	if !sourceFull && len(w.order) < w.max {
		return true
	}
	var victim *entry
	for _, e := range w.order {
		if e.settled || sourceFull && (e.source != source || !e.stalled()) {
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
	w.drop(victim)
	return true
}

// settle marks e as classified, so that it is no longer closed in favour of others. It
// returns false if it was closed already.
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
	if w.sources[e.source]--; w.sources[e.source] == 0 {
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
