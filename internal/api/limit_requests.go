package api

import (
	"context"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/base/evict"
	"github.com/pbft-go/pbft/internal/net/grpclimit"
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
	errBusy = Later(codes.ResourceExhausted, time.Second,
		"too many large requests are in progress at this server: all clients share %d bytes, and each may use "+
			"as much as remains free; send fewer at once, or try again", maxBodies)
	errCrowded = Later(codes.ResourceExhausted, time.Second,
		"too many large requests without a known key are in progress at this server: try again, or show a key")
)

// A Load accounts for the memory that one request holds. It belongs to the goroutine that serves the request.
type Load struct {
	s       *Server
	account *Account // account is nil for a stranger.
	source  netip.Prefix
	abort   func() // abort interrupts a stranger's request. It must not block.

	// While a stranger's load is in the lobby, the lobby's mutex guards these fields.
	bytes   int64
	arrival int64
	evicted bool
}

// LoadOf returns the load of a call, or nil if its memory is not counted.
func LoadOf(ctx context.Context) *Load {
	l, _ := ctx.Value(loadKey{}).(*Load)
	return l
}

// Uncounted returns a context in which no load is found.
func Uncounted(ctx context.Context) context.Context { return context.WithValue(ctx, loadKey{}, nil) }

// Add counts n more bytes, and returns an error if the request must end for lack of room.
func (l *Load) Add(n int) error {
	if l.account == nil {
		return l.s.lobby.add(l, int64(n), l.s.LobbyBytes())
	}

	// The bytes stay counted even if they exceed the limit, because Release subtracts all of them.
	l.bytes += int64(n)
	total := l.s.bodies.Add(int64(n))
	own := l.account.bodies.Add(int64(n))
	if own > maxBodies-total {
		return errBusy
	}
	return nil
}

// Release stops counting the bytes, and returns their number. The load may be used again.
func (l *Load) Release() int {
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

// LobbyBytes returns the limit on the total size of strangers' requests, in bytes. It leaves room for several requests
// of the maximum size.
func (s *Server) LobbyBytes() int64 { return max(minLobby, 4*int64(s.maxMessage)) }

type loadKey struct{}

// withLoad stores the load of a request in its context.
func withLoad(ctx context.Context, l *Load) context.Context {
	return context.WithValue(ctx, loadKey{}, l)
}

// SignedBy moves a stranger's request to the account of the client that signed it, so that other strangers cannot cause
// it to be evicted while it waits for its outcome.
func (s *Server) SignedBy(ctx context.Context, name string) error {
	l := LoadOf(ctx)
	if l == nil || l.account != nil {
		return nil
	}

	// Once the load has left the lobby, nobody else can evict it, so the flag may be read without the lobby's mutex.
	l.MoveTo(s.AccountOf(name))
	if l.evicted {
		return errCrowded
	}
	return l.Add(0)
}

// MoveTo transfers the load to an account. The account's limit is checked by the next call of Add.
func (l *Load) MoveTo(a *Account) {
	n := l.Release()
	l.account = a
	_ = l.Add(n)
}

// A lobby tracks the large requests of strangers. Anybody may send such a request, because its signature cannot be
// checked until the whole request has arrived.
type lobby struct {
	mu       sync.Mutex
	loads    map[*Load]struct{}
	bytes    int64
	arrivals int64
}

// add counts n more bytes of l, and evicts loads until at most limit bytes are left.
func (b *lobby) add(l *Load, n, limit int64) error {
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
		worst, _ := evict.Choose(maps.Keys(b.loads), func(x *Load) evict.Claim[netip.Prefix] {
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
func (b *lobby) leave(l *Load) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.remove(l)
}

func (b *lobby) remove(l *Load) {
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

// memory tracks the total memory that the server holds on behalf of callers. Known clients are also charged to their
// accounts, and strangers have separate, smaller limits. It is safe for concurrent use.
type memory struct {
	accounts accounts
	bodies   atomic.Int64 // bodies is the size of known clients' requests in progress, in bytes.

	lobby     lobby
	unpacking *rate.Limiter // unpacking limits the bytes per second that are decompressed for strangers.
}

// An Account tracks the resources that one client holds across all of its connections, so that the client cannot get
// around a limit by opening more streams. Most limits allow a client to hold no more than the amount that remains free
// for others.
type Account struct {
	calls  atomic.Int64 // calls counts open gRPC calls.
	bodies atomic.Int64 // bodies is the size of its requests that are being handled, in bytes.
	pages  atomic.Int64 // pages is the size of the large pages that its followers have yet to take, in bytes.

	// A replica's session streams keep these.
	Handles atomic.Int64 // Handles counts the sessions on its streams.
	Replies atomic.Int64 // Replies is the size of the replies that are queued for it, in bytes.
}

// accounts holds an account for each client name that has made a call. There are at most as many names as grants and
// administrators.
type accounts struct{ byName sync.Map }

// AccountOf returns the account of a caller. Callers without a name cannot be told apart, so each of their calls gets
// a new account.
func (s *Server) AccountOf(name string) *Account {
	if name == "" {
		return new(Account)
	}

	a, ok := s.accounts.byName.Load(name)
	if !ok {
		a, _ = s.accounts.byName.LoadOrStore(name, new(Account))
	}
	return a.(*Account)
}

// A few kilobytes of gzip can decompress to megabytes, which then have to be parsed. Strangers may cause such work only
// in proportion to the bytes that they send. Anything more comes out of a small allowance that they all share.
const (
	// freeExpansion limits what a stranger's request may decompress to without using the allowance. The limit is smallBody
	// plus freeExpansion times the compressed size.
	freeExpansion = 4
	// strangerUnpackRate is the allowance that all strangers share, in decompressed bytes per second.
	strangerUnpackRate = 4 << 20
)

var errBomb = Later(codes.ResourceExhausted, time.Second,
	"requests without a known key may unpack to %d times their size, and to %d more bytes per second in all: "+
		"send it uncompressed, or show a key", freeExpansion, strangerUnpackRate)

// unpack decompresses a request of at most limit bytes, and counts the result in the load.
func (l *Load) unpack(packed []byte, limit int) ([]byte, error) {
	if l.account != nil {
		return grpclimit.Unpack(packed, limit, l.Add)
	}

	free := smallBody + freeExpansion*len(packed)
	return grpclimit.Unpack(packed, limit, func(n int) error {
		extra := max(n-free, 0)
		free -= n - extra
		if extra > 0 && !l.s.unpacking.AllowN(time.Now(), extra) {
			// A request that has been evicted is told so instead.
			if err := l.Add(0); err != nil {
				return err
			}
			return errBomb
		}
		return l.Add(n)
	})
}
