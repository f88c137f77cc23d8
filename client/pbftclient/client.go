package pbftclient

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/internal/request"
)

// Options describe a cluster and this client.
type Options struct {
	Replicas  []string           // addresses of the public ports, by index; empty: the replica was removed
	Keys      []string           // public keys of the replicas, by index, as in the configuration; nil: they have none
	ClusterID *crypto.ClusterID  // nil: taken from the replicas, once f+1 agree
	FormerIDs []crypto.ClusterID // of clusters from whose backup this one was made: SubmitNumber knows their requests
	Key       ed25519.PrivateKey // of this client, if the cluster requires signatures; ReadKey reads it from a file
	Signed    bool               // the cluster requires signatures, so Key must be set
	ClientID  string             // of the default session; empty: random. With a Key, a name that was granted to it, or one that starts with that name and a slash
	Retry     time.Duration      // least time without an answer until a request is sent to all replicas; distance and load stretch it; 0: 1 s
	Logger    *slog.Logger       // nil: discarded
	Streams   Streams            // to how many replicas it stays connected; 0: it decides by the load and the distance

	// Pool lets the commands of this module share their connections with the client. Other programs leave it nil.
	Pool *membership.Pool
}

// FromConfig takes the replicas, the cluster id and the retry interval from a
// configuration. A cluster id that is derived from the addresses is left out: the
// cluster may be older than they are, so its replicas report it.
func FromConfig(c *config.Config) Options {
	o := Options{Retry: c.ClientRetry, Signed: c.Signed(), FormerIDs: c.FormerIDs}
	if !c.Derived() {
		id := c.ClusterID
		o.ClusterID = &id
	}
	for _, n := range c.Nodes {
		addr := ""
		if !n.Removed {
			addr = n.Addr()
		}
		o.Replicas = append(o.Replicas, addr)
		if c.Keyed() {
			o.Keys = append(o.Keys, n.Key)
		}
	}
	return o
}

// Client is a connection to a cluster. It is safe for concurrent use.
type Client struct {
	o        Options
	log      *slog.Logger
	began    time.Time
	spread   uint64 // random; determines which replica sends full results first
	ctx      context.Context
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	first    *Session
	stirred  chan struct{}
	lookNow  chan struct{} // see lookSoon
	contexts atomic.Bool   // Start has had a context that can end
	waited   atomic.Bool   // see awaitReplicas
	asking   chan struct{} // one token per query for a client's numbers
	waiters  sync.Pool     // holds the waiters of calls that have ended

	mu          sync.Mutex          // guards the fields below, and those of sessions and conns
	conns       []*conn             // by index
	members     []int               // the replicas that vote, as far as known
	voters      agree.Voters        // the same, for counting their answers
	n           int                 // their number
	outdated    bool                // see noticeOutdated
	epoch       uint64              // whose configuration the client has
	known       *membership.Cluster // what the four fields above are taken from
	confirm     confirmation
	closed      bool
	arrived     chan struct{} // closed when another replica is connected, or the client has learned about the cluster
	settled     bool          // f+1 replicas agree on terms, and cluster is set
	terms       terms
	cluster     crypto.ClusterID
	view        uint64
	sessions    []*Session // by handle
	reader      *Session   // see readSession
	byID        map[string]*Session
	singles     map[uint32]*Session    // by handle; for requests whose callers chose their numbers
	singleOf    map[singleKey]*Session // the same by client and session
	single      uint32                 // latest handle
	waiting     []*Session             // with queued requests
	clock       int64                  // cached time, for requests that are placed together
	oldest      int64                  // when the oldest call in flight began, as of the last look
	gaveUp      int64                  // when a caller first gave up on a request that was sent, since the last answer; 0: none did
	longWait    bool                   // the next look is longLookInterval after the last
	outstanding int                    // requests
	questions   int                    // queries
	reads       map[uint64]*reading    // by id
	streams     streams
	pace        pacing
}

// New creates a client. It returns at once and connects in the background, with
// retries.
func New(o Options) (*Client, error) {
	drawn := o.ClientID == ""
	if err := o.check(); err != nil {
		return nil, err
	}
	known, err := o.cluster()
	if err != nil {
		return nil, fmt.Errorf("pbftclient: %w", err)
	}
	c := &Client{
		o: o, log: o.Logger, began: time.Now(), spread: random(),
		stirred: make(chan struct{}, 1), byID: make(map[string]*Session), singles: make(map[uint32]*Session),
		singleOf: make(map[singleKey]*Session), reads: make(map[uint64]*reading), arrived: make(chan struct{}),
		asking: make(chan struct{}, maxAsking), lookNow: make(chan struct{}, 1),
	}
	if o.Streams == AutoStreams {
		c.streams.hold = firstHold
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.know(known)
	c.confirm = confirmation{wake: make(chan struct{}, 1), wanted: c.membersCanChange()}
	for i := range o.Replicas {
		k, err := newConn(c, c.endpoint(i))
		if err != nil {
			_ = c.Close()
			return nil, err
		}
		c.conns = append(c.conns, k)
	}
	c.first = c.session(o.ClientID)
	c.first.drawn = drawn
	for _, k := range c.conns {
		k.start()
	}
	c.wg.Go(c.watch)
	c.wg.Go(c.follow)
	return c, nil
}

// check sets defaults and validates the options.
func (o *Options) check() error {
	n := len(o.Replicas)
	index := make(map[string]int, n)
	for i, addr := range o.Replicas {
		if addr == "" { // it was removed
			continue
		}
		if first, twice := index[addr]; twice {
			return fmt.Errorf("pbftclient: replicas %d and %d have the same address %s", first, i, addr)
		}
		index[addr] = i
	}
	if present := len(index); present != 1 && present < 4 || n > config.MaxNodes {
		return fmt.Errorf("pbftclient: %d replicas, allowed are 1 and 4 to %d", present, config.MaxNodes)
	}
	if o.Keys != nil && len(o.Keys) != n {
		return fmt.Errorf("pbftclient: %d keys for %d replicas, need one for each, or none", len(o.Keys), n)
	}
	for i, key := range o.Keys {
		if key == "" && o.Replicas[i] != "" {
			return fmt.Errorf("pbftclient: the key of replica %d is empty: set Options.Keys for every replica, or for none", i)
		}
	}
	switch {
	case o.Streams < AutoStreams || o.Streams > AllStreams:
		return fmt.Errorf("pbftclient: Options.Streams is %d, allowed are AutoStreams, OneStream and AllStreams", o.Streams)
	case o.Signed && o.Key == nil:
		return errors.New("pbftclient: clients sign their requests in this cluster: set Options.Key, and ClientID to a name that was granted to it")
	case o.Key != nil && o.Keys == nil:
		return errors.New("pbftclient: a client's key needs those of the replicas: set Options.Keys")
	case o.Key != nil && o.ClientID == "":
		return errors.New("pbftclient: a key needs the name that was granted to it: set Options.ClientID")
	}
	if o.Retry <= 0 {
		o.Retry = time.Second
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.ClientID == "" {
		o.ClientID = fmt.Sprintf("client-%016x", random())
	}
	if err := request.CheckClient(o.ClientID); err != nil {
		return fmt.Errorf("pbftclient: %w", err)
	}
	return nil
}

// keyOf returns the public key of a replica, or nothing if the replicas have none.
func (o *Options) keyOf(i int) string {
	if o.Keys == nil {
		return ""
	}
	return o.Keys[i]
}

// random returns a random number other than 0.
func random() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:]) | 1
}

// now returns the client's monotonic clock in nanoseconds.
func (c *Client) now() int64 { return int64(time.Since(c.began)) }

// Close ends all running calls and closes all connections. The error of each call matches ErrClosed.
// It is an *UnknownError with the request's number if the request was sent, and otherwise also
// matches ErrNotSent.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	var ended []*Call
	c.each(func(s *Session) { ended = s.endAll(ended) })
	for _, r := range c.reads {
		r.call.Err = errUnsent
		ended = append(ended, r.call)
	}
	clear(c.reads)
	c.mu.Unlock()
	finished(ended)
	c.cancel()
	c.wg.Wait()
	for _, k := range c.conns {
		if !k.absent() {
			_ = k.grpc.Close() // the error does not matter
		}
	}
	return nil
}

// Submit orders an operation in the default session. See Session.Submit.
func (c *Client) Submit(ctx context.Context, op []byte) (Result, error) {
	return c.first.Submit(ctx, op)
}

// Go orders an operation in the default session without waiting for its
// result. See Session.Go.
func (c *Client) Go(ctx context.Context, op []byte, done func(Result, error)) {
	c.first.Go(ctx, op, done)
}

// ID returns the client id of the default session.
func (c *Client) ID() string { return c.first.id }

// Connected returns the number of replicas with an open stream, or that answer through another
// one: see Streams.
func (c *Client) Connected() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range c.conns {
		if k.connected() {
			n++
		}
	}
	return n
}

// Session returns the session of a client id, and opens it if necessary. All sessions
// of a Client share its streams.
func (c *Client) Session(id string) (*Session, error) {
	if err := request.CheckClient(id); err != nil {
		return nil, fmt.Errorf("pbftclient: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, ErrClosed
	}
	if len(c.sessions) >= maxSessions && c.byID[id] == nil {
		return nil, fmt.Errorf("pbftclient: client %q: %d sessions are open, the most allowed: make another Client", id, maxSessions)
	}
	return c.session(id), nil
}

// maxSessions is the number of sessions that replicas allow per stream.
const maxSessions = 65536

func (c *Client) session(id string) *Session {
	if s := c.byID[id]; s != nil {
		return s
	}
	s := newSession(c, id, uint32(len(c.sessions)))
	c.sessions = append(c.sessions, s)
	c.byID[id] = s
	c.open(s)
	return s
}

// clusterID returns the cluster id. It is known once something was sent.
func (c *Client) clusterID() crypto.ClusterID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cluster
}

// open opens a session on all streams.
func (c *Client) open(s *Session) {
	for _, k := range c.conns {
		if k.up {
			k.open(s)
		}
	}
}

// each calls f for all sessions.
func (c *Client) each(f func(*Session)) {
	for _, s := range c.sessions {
		f(s)
	}
	for _, s := range c.singles {
		f(s)
	}
}

// at returns a session by its handle, or nil.
func (c *Client) at(handle uint32) *Session {
	if int(handle) < len(c.sessions) {
		return c.sessions[handle]
	}
	return c.singles[handle]
}
