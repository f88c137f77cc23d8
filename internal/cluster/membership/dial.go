package membership

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/net/tcp"
)

// An Endpoint tells a client how to reach the public port of one replica.
type Endpoint struct {
	Index int
	Key   string   // Key is the replica's public key, or empty in a cluster without keys.
	Addrs []string // Addrs lists the addresses in the order in which to try them. A removed replica has none.
}

// Endpoint returns how a client reaches a replica. The addresses are those that Attempts returns.
func (c *Cluster) Endpoint(i int) Endpoint {
	e := Endpoint{Index: i}
	for _, r := range c.Attempts(i) {
		e.Key = r.Key
		if !slices.Contains(e.Addrs, r.Addr) {
			e.Addrs = append(e.Addrs, r.Addr)
		}
	}
	return e
}

// A Dialer connects a client to replicas.
type Dialer struct {
	Key     keys.Signer // Key is the client's own key, or nil if it has none.
	Name    string      // Name is the name that was granted to Key.
	Options []grpc.DialOption

	// Pool, if it is not nil, holds connections to share. A shared connection keeps the Name and Options of the
	// Dialer that opened it.
	Pool *Pool
}

// A Link is a connection to one replica, at the first of its addresses that works.
type Link struct {
	*grpc.ClientConn
	pool    *Pool
	channel *channel
	closed  sync.Once
}

// Close closes the connection, unless another link shares it. Further calls do nothing.
func (l *Link) Close() (err error) {
	l.closed.Do(func() { err = l.pool.release(l.channel) })
	return err
}

// RoundTrip returns the round-trip time that was measured during the TLS handshake. It returns 0 if the link has not
// connected yet, or if the replica has no key.
func (l *Link) RoundTrip() time.Duration { return time.Duration(l.channel.handshake.Load()) }

// Hop returns the kernel's estimate of the round trip to the other end of the TCP connection, or 0 if it is not
// known. A busy host does not inflate the estimate, but the other end may be a tunnel rather than the replica.
func (l *Link) Hop() time.Duration { return time.Duration(l.channel.hop.Load()) }

// Reached returns the address at which the link last found its replica, without any zone. It returns "" if the link has
// not connected yet, or if the replica has no key.
func (l *Link) Reached() string {
	addr, _ := l.channel.reached.Load().(string)
	return addr
}

// Received returns the number of bytes that have arrived so far, including those for links that share the connection.
func (l *Link) Received() int64 { return l.channel.meter.Received() }

// TLS returns the TLS configuration for a connection that only accepts the holder of the given public key.
func (d Dialer) TLS(key string) (*tls.Config, error) {
	public, err := crypto.ParsePublicKey(key)
	if err != nil {
		return nil, fmt.Errorf("its key is %w", err)
	}
	return d.showKey(keys.Pinned(public))
}

// showKey adds the client's certificate to c, if the client has a key.
func (d Dialer) showKey(c *tls.Config) (*tls.Config, error) {
	if d.Key == nil {
		return c, nil
	}
	return c, keys.Present(c, d.Key, d.Name)
}

// Dial returns a link to an endpoint, which must have an address. The link connects when it is first used.
func (d Dialer) Dial(e Endpoint) (*Link, error) {
	if d.Pool != nil && d.Pool.Intercept != nil {
		d.Options = append(slices.Clip(d.Options), grpc.WithChainStreamInterceptor(d.Pool.Intercept(e.Index)))
	}
	return cmp.Or(d.Pool, new(Pool)).link(e, func() (*channel, error) {
		if e.Key == "" {
			return d.dial(e.Addrs, nil)
		}
		pinned, err := d.TLS(e.Key)
		if err != nil {
			return nil, err
		}
		return d.dial(e.Addrs, pinned)
	})
}

// dialAnybody prepares a link to whoever answers at the addresses. Nothing that arrives on it
// may be believed unless it carries its own proof.
func (d Dialer) dialAnybody(addrs []string) (*Link, error) {
	unpinned, err := d.showKey(keys.Config(func(crypto.PublicKey) error { return nil }))
	if err != nil {
		return nil, err
	}
	return new(Pool).link(Endpoint{}, func() (*channel, error) { return d.dial(addrs, unpinned) })
}

func (d Dialer) dial(addrs []string, secure *tls.Config) (*channel, error) {
	ch := &channel{resolver: manual.NewBuilderWithScheme("replica")}
	ch.resolve(addrs)
	options := slices.Concat(noticeTooOld(), d.Options, tcp.DialInTurn(), ch.watchdog.options())
	options = append(options, grpc.WithChainUnaryInterceptor(decodeCarefully))
	transport := insecure.NewCredentials()
	if secure != nil {
		transport = credentials.NewTLS(secure)
		options = append(options, grpc.WithReadBufferSize(0)) // TLS has a buffer of its own.
	}
	options = append(options, grpc.WithTransportCredentials(measuring{
		TransportCredentials: transport,
		channel:              ch,
	}), grpc.WithResolvers(ch.resolver))
	target := url.URL{Scheme: ch.resolver.Scheme(), Path: "/" + withoutZone(addrs[0])}
	var err error
	ch.conn, err = grpc.NewClient(target.String(), options...)
	if err != nil {
		return nil, err
	}

	w := &ch.watchdog
	w.channel = ch
	w.ctx, w.stop = context.WithCancel(context.Background())
	w.redial = func() (*channel, error) { return d.dial(*ch.addrs.Load(), secure) }
	return ch, nil
}

// SetAddrs replaces the addresses of the link. An open connection to one of them stays open.
func (l *Link) SetAddrs(addrs []string) {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	if !slices.Equal(l.channel.to.Addrs, addrs) {
		l.channel.redirected = l.GetState() != connectivity.Ready
	}
	l.channel.to.Addrs = addrs
	l.channel.resolve(addrs)
}

func (ch *channel) resolve(addrs []string) {
	ch.addrs.Store(&addrs)

	var state resolver.State
	for _, addr := range addrs {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: addr, ServerName: withoutZone(addr)})
	}
	ch.resolver.UpdateState(state)
}

// withoutZone removes the zone from an IPv6 address, because the zone is meaningful only on this host.
func withoutZone(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if host, _, zoned := strings.Cut(host, "%"); err == nil && zoned {
		return net.JoinHostPort(host, port)
	}
	return addr
}
