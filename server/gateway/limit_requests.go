package gateway

import (
	"context"
	"maps"
	"net/netip"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/base/evict"
)

const (
	// maxBodies bounds the total size of known clients' requests that are being read or handled, in bytes. A client may
	// hold no more than the amount that remains free; further requests are refused.
	maxBodies = 256 << 20
	// minLobby is the corresponding bound for strangers, unless max_batch_bytes requires more. When it is exceeded, the
	// oldest request from the address that holds the most bytes is evicted.
	minLobby = 16 << 20
	// smallBody is the size up to which a stranger's request is not counted, so that large uploads cannot shut out small
	// requests. The limits on connections and calls bound the memory of the small ones.
	smallBody = 16 << 10
)

var (
	errBusy = later(codes.ResourceExhausted, time.Second,
		"too many large requests are in progress at this replica: all clients share %d bytes, and each may use "+
			"as much as remains free; send fewer at once, or try again", maxBodies)
	errCrowded = later(codes.ResourceExhausted, time.Second,
		"too many large requests without a known key are in progress at this replica: try again, or show a key")
)

// A load accounts for the memory that one request holds. It belongs to the goroutine that serves the request.
type load struct {
	s       *Server
	account *account // account is nil for a stranger.
	source  netip.Prefix
	abort   func() // abort interrupts a stranger's request. It must not block.

	// While a stranger's load is in the lobby, the lobby's mutex guards these fields.
	bytes   int64
	arrival int64
	evicted bool
}

// newLoad returns the empty load of a request. The caller must release it.
func (s *Server) newLoad(c principal, source netip.Prefix, abort func()) *load {
	l := &load{s: s, source: source, abort: abort}
	if !c.stranger() {
		l.account = s.accounts.of(c)
	}
	return l
}

// add counts n more bytes, and returns an error if the request must end for lack of room.
func (l *load) add(n int) error {
	if l.account == nil {
		return l.s.lobby.add(l, int64(n), l.s.lobbyBytes())
	}

	// The bytes stay counted even if they exceed the limit, because release subtracts all of them.
	l.bytes += int64(n)
	total := l.s.bodies.Add(int64(n))
	own := l.account.bodies.Add(int64(n))
	if own > maxBodies-total {
		return errBusy
	}
	return nil
}

// release stops counting the bytes, and returns their number. The load may be used again.
func (l *load) release() int {
	if l.account == nil {
		l.s.lobby.leave(l)
	} else {
		l.s.bodies.Add(-l.bytes)
		l.account.bodies.Add(-l.bytes)
	}

	n := l.bytes
	l.bytes = 0
	return int(n)
}

// lobbyBytes returns the limit on the total size of strangers' requests, in bytes. It leaves room for several requests
// of the maximum size.
func (s *Server) lobbyBytes() int64 { return max(minLobby, 4*int64(s.maxMessage)) }

type loadKey struct{}

// withLoad stores the load of a request in its context.
func withLoad(ctx context.Context, l *load) context.Context {
	return context.WithValue(ctx, loadKey{}, l)
}

// signedBy moves a stranger's request to the account of the client that signed it, so that other strangers cannot cause
// it to be evicted while it waits for its outcome.
func (s *Server) signedBy(ctx context.Context, signer principal) error {
	l, ok := ctx.Value(loadKey{}).(*load)
	if !ok || l.account != nil {
		return nil
	}

	// Once the load has left the lobby, nobody else can evict it, so the flag may be read without the lobby's mutex.
	l.moveTo(s.accounts.of(signer))
	if l.evicted {
		return errCrowded
	}
	return l.add(0)
}

// moveTo transfers the load to an account. The account's limit is checked by the next call of add.
func (l *load) moveTo(a *account) {
	n := l.release()
	l.account = a
	_ = l.add(n)
}

// A lobby tracks the large requests of strangers. Anybody may send such a request, because its signature cannot be
// checked until the whole request has arrived.
type lobby struct {
	mu       sync.Mutex
	loads    map[*load]struct{}
	bytes    int64
	arrivals int64
}

// add counts n more bytes of l, and evicts loads until at most limit bytes are left.
func (b *lobby) add(l *load, n, limit int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if l.evicted {
		return errCrowded
	}

	// The load is taken out while it grows, and put back with its new size. It keeps the arrival of its first bytes.
	b.remove(l)
	if l.bytes == 0 {
		b.arrivals++
		l.arrival = b.arrivals
	}
	l.bytes += n
	if l.bytes <= smallBody {
		return nil
	}
	b.loads[l] = struct{}{}
	b.bytes += l.bytes

	// Refusing the newcomer would let a few stalled uploads shut everybody else out. The address that holds the most
	// pays instead, which may mean this very request.
	for b.bytes > limit {
		worst, _ := evict.Choose(maps.Keys(b.loads), func(x *load) evict.Claim[netip.Prefix] {
			return evict.Claim[netip.Prefix]{Party: x.source, Weight: x.bytes, Rank: -x.arrival}
		})
		b.remove(worst)
		worst.evicted = true
		worst.abort()
	}
	if l.evicted {
		return errCrowded
	}
	return nil
}

// leave removes l. Its abort function is not called afterwards.
func (b *lobby) leave(l *load) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.remove(l)
}

func (b *lobby) remove(l *load) {
	if _, ok := b.loads[l]; ok {
		delete(b.loads, l)
		b.bytes -= l.bytes
	}
}

// size returns the number of bytes in the lobby.
func (b *lobby) size() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes
}
