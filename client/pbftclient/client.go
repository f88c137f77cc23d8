package pbftclient

import (
	"context"
	gocrypto "crypto"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Options describe the cluster and the client's own identity. [FromConfig] fills in the description of the cluster.
type Options struct {
	// Replicas lists the addresses of the replicas' public ports, by index. An empty address stands for a replica
	// that was removed.
	Replicas []string

	// Keys lists the replicas' public keys by index, as they are written in the configuration file. It is nil if
	// the replicas have no keys.
	Keys []string

	// ClusterID is the id of the cluster. If it is nil, the client adopts the id that f+1 replicas report.
	ClusterID *crypto.ClusterID

	// FormerIDs lists the ids of the clusters from whose backups this cluster was restored. SubmitNumber uses them
	// to recognise requests that were executed before the restore.
	FormerIDs []crypto.ClusterID

	// Key is the client's private key. It is needed if the cluster requires signatures. ReadKey reads one from a file.
	Key ed25519.PrivateKey

	// Signer takes the place of Key for an Ed25519 key that is held elsewhere, such as in ssh-agent ([ReadSigner]) or
	// in an HSM. It signs once for each connection and for each group of requests, and must be safe for concurrent use.
	//
	// It may be slow: calls still end with their contexts, and Close does not wait for it. But it must return
	// eventually, and replicas allow only 5 seconds for a handshake. If it fails to sign a new request, that call's error
	// matches both the signer's error and [ErrNotSent]. Failed handshakes and retransmissions are tried again.
	Signer gocrypto.Signer

	// Signed says that the cluster requires signatures, so that New fails if both Key and Signer are nil.
	Signed bool

	// ClientID is the client id of the default session. If it is empty, a random id is used. If Key is set,
	// ClientID must be a name that was granted to the key, or begin with such a name and a slash.
	ClientID string

	// Service is for a process that shares its key with others, as all processes of a service may. [Open] sets it.
	//
	// The client's Submit, SubmitOnce and Read then use a client id that no other running process is using, such as
	// "alice/go-0", and find another if they lose it. A restarted process uses the same ids again. If the name is short
	// of ids, the process shares ClientID, which is slower. [Result.Client] says which id a write has used. A [Session]
	// always keeps to its own id.
	//
	// Service implies [AllStreams].
	Service bool

	// Retry is the minimum time that the client waits for an answer before it sends a request to all replicas. The
	// client waits longer if the cluster is distant or busy. Zero means one second.
	Retry time.Duration

	// Logger receives the client's log messages. If it is nil, they are discarded.
	Logger *slog.Logger

	// Streams determines how many replicas the client stays connected to. The default, AutoStreams, decides by
	// load and distance.
	Streams Streams

	// Unchecked makes a call succeed whenever its operation was executed, so that none returns an [*ApplicationError] or
	// [ErrResultGone]. It is for programs that only pass results on, or measure.
	Unchecked bool

	// optionsPart holds the connections that the client shares with this module's commands. Without the tag, package
	// yaml would panic on it, because it does not skip unexported fields that are embedded.
	optionsPart `yaml:"-"`
}

// FromConfig returns the options for the cluster that a configuration describes. If the cluster requires
// signatures, the caller must still set Key and ClientID.
//
// If the configuration derives the cluster id from the replicas' addresses, ClusterID is left nil. The
// addresses may have changed since the cluster was created, so the client asks the replicas for the id instead.
func FromConfig(c *config.Config) Options {
	o := Options{Retry: c.ClientRetry, Signed: c.Signed(), FormerIDs: c.FormerIDs}
	private.Set(&o, privateapi.Shared{ExpiryMargin: kvop.ExpiryMargin(c.MaxDrift, c.ViewChangeTimeout)})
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

// A Client is a connection to a cluster. It owns the streams to the replicas, the sessions that share those
// streams, and the goroutines that serve them. It must be created with [Open] or [New], and released with
// [Client.Close].
//
// A Client and its sessions are safe for concurrent use by multiple goroutines. The callbacks of [Session.Start]
// usually run on the client's own goroutines, so they must not block or call Close.
//
// Methods such as [Client.Submit] and [Client.Read] use the default session, whose client id is
// [Options.ClientID], unless [Options.Service] is set. [Client.Session] opens sessions for other ids.
//
// As long as at most f replicas are faulty, a Client guarantees the following:
//
//   - It returns the result of an ordered operation only once f+1 voting replicas have confirmed it, and the
//     result of a read that was not ordered only once a quorum has.
//   - A request keeps its number however often it is sent, so retries do not execute it twice, unless the
//     cluster has forgotten the client id in between (see [ErrExpired]). An operation gets another number only
//     once f+1 replicas have confirmed that the first can never execute it.
//   - Every call ends exactly once: when it is answered or refused, when its context ends, or when the client
//     is closed.
//   - A client with a key follows changes of the cluster's members. It counts the replies on a new stream only
//     after a quorum has confirmed the current members.
type Client struct {
	// Goroutines. Each conn has a reader (conn.run), which also reconnects, and a sender (conn.send). The retry
	// loop checks the outstanding calls for timeouts and ended contexts, and trackMembers confirms the cluster's
	// members. Callers queue their requests and wake a sender. Close cancels ctx and waits for wg.
	//
	// Locks. mu guards the mutable state of the Client, its sessions and its conns. An unexported method that touches this
	// state either locks mu itself or expects its caller to hold it. mu is not held during network I/O, while groups are
	// signed or blocks are hashed, or while Call.Done runs. Functions therefore collect the calls that they complete in a
	// slice named ended, which is passed to the function finished after unlocking. The only other lock in this package is
	// conn.sending, which is acquired before mu. Followers are served by a feed.Hub, which has goroutines and a lock of
	// its own, and never holds that lock while it calls the client.
	//
	// Invariants. No request is sent until the field settled is set. A number is added to a session only if it fits into
	// limits.window together with the session's outstanding numbers. conns never shrinks, has no nil entries, and connects
	// only to voters. Until Close is called, the fields outstanding and questions are the totals of Session.out.count and
	// len(Session.queries) over all sessions.
	//
	// Throughout this package, a point in time of type int64 is a reading of Client.now.
	//
	// Files. The name of a file begins with its subject. A request passes through submit_*.go, session*.go, conn*.go
	// and reply_*.go, and retry*.go decides when and where to send it again. Package replies decides what to believe.
	// Reads are in read*.go, outcome queries in outcome*.go, receipts in receipt*.go, and the feeds in follow*.go.
	// cluster_*.go tracks the members and the limits, and asks all replicas at once. Administration and status are the
	// job of the type admin, in admin*.go. service*.go chooses the client id of a service. client*.go sets the client up
	// and passes calls on to its parts, and errors.go declares its errors. result.go decides which results are errors too.

	clientPart // the API for the rest of this module; see client_private.go

	o       Options
	log     *slog.Logger
	began   time.Time // the origin of the client's clock
	spread  uint64    // a random offset that spreads different clients over the replicas
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	first   *Session      // the default session
	service *service      // nil unless Options.Service is set, and other programs may use the client id
	waited  atomic.Bool   // set once reads no longer wait for the first connections; see awaitReplicas
	asking  chan struct{} // a semaphore that limits the concurrent calls of nextNumber
	waiters sync.Pool     // idle *waiter values
	feeds   *feed.Hub     // serves the followers; it has a lock of its own
	admin   admin         // inspects and administers the cluster

	retryLoop  retryLoop
	executed   atomic.Uint64               // a recent batch that a correct replica has executed
	lastSigned atomic.Pointer[signedGroup] // see signExternally
	app        atomic.Pointer[string]      // the application's name; see cluster_application.go

	// mu guards the fields below, and the mutable fields of all sessions and conns.
	mu sync.Mutex

	// These parts are embedded, because the whole package uses their fields.
	roster
	sessionTable

	conns       []*conn // the connections, by replica index
	confirm     confirmation
	gathering   gathering
	closed      bool
	arrived     chan struct{} // closed and replaced when a replica connects or the client learns about the cluster
	settled     bool          // set once f+1 replicas agree on the limits and the cluster id
	limits      clusterLimits
	cluster     crypto.ClusterID
	view        uint64              // the highest view that f+1 replicas have reported
	reader      *Session            // the session for ordered reads, or nil; see readSession
	waiting     []*Session          // the sessions that have queued requests
	clock       int64               // a cached reading of now, shared by requests that are handled together
	oldest      int64               // when the oldest call in flight began, as of the last check
	gaveUp      int64               // when a sent request was first abandoned after the last answer, or 0
	outstanding int                 // the number of outstanding requests in all sessions
	questions   int                 // the number of pending outcome queries in all sessions
	reads       map[uint64]*reading // the pending reads, by id
	ranking     []*conn             // a scratch buffer for ranked
	recent      recentBatch         // dates the attempts of SubmitOnce
	streams     streams
	readRules   readRules
	held        ledgers
	dissent     dissenters
	pace        pacing
}

// New creates a client. It returns immediately and connects in the background, retrying until the client is
// closed, so it does not fail if the cluster is unreachable.
func New(o Options) (*Client, error) {
	// This must be noted first, because check replaces an empty id with a random one.
	drawn := o.ClientID == ""
	if err := o.check(); err != nil {
		return nil, escape.RedactError(err)
	}
	known, err := o.cluster()
	if err != nil {
		return nil, fmt.Errorf("pbftclient: %w", err)
	}

	c := &Client{
		o:            o,
		log:          o.Logger,
		began:        time.Now(),
		spread:       random(),
		retryLoop:    newRetryLoop(),
		sessionTable: newSessionTable(),
		reads:        make(map[uint64]*reading),
		arrived:      make(chan struct{}),
		asking:       make(chan struct{}, maxAsking),
	}
	if o.Streams == AutoStreams {
		c.streams.hold = firstHold
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.feeds = feed.NewHub(c.ctx, feedSource{c}, ErrClosed)
	c.admin = admin{o: &c.o, cluster: c, ids: c}

	c.know(known)
	c.confirm = confirmation{wake: wait.NewBell(), wanted: c.membersCanChange()}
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
	if o.Service && !drawn {
		c.service = &service{c: c}
	}
	private.Set[privateapi.Client](c, privateClient{c})

	// The goroutines start last, which is why nothing above needs the mutex.
	for _, k := range c.conns {
		k.start()
	}
	c.wg.Go(c.runRetryLoop)
	c.wg.Go(c.trackMembers)
	return c, nil
}

// check sets defaults and validates the options.
func (o *Options) check() error {
	if err := o.checkSigner(); err != nil {
		return err
	}

	n := len(o.Replicas)
	index := make(map[string]int, n)
	for i, addr := range o.Replicas {
		if addr == "" { // the replica was removed
			continue
		}
		if escape.Redact(addr) != addr { // Every later error about the replica would quote its address.
			return fmt.Errorf("pbftclient: the address of replica %d must be HOST:PORT, without a password or a key", i)
		}
		if first, twice := index[addr]; twice {
			return fmt.Errorf("pbftclient: replicas %d and %d have the same address %s", first, i, addr)
		}
		index[addr] = i
	}

	if present := len(index); (present != 1 && present < 4) || n > config.MaxNodes {
		return fmt.Errorf("pbftclient: got %d replicas, but a cluster must have 1, or between 4 and %d",
			present, config.MaxNodes)
	}
	if o.Keys != nil && len(o.Keys) != n {
		return fmt.Errorf("pbftclient: got %d keys for %d replicas; give one key for each replica, or none at all",
			len(o.Keys), n)
	}
	for i, key := range o.Keys {
		if key == "" && o.Replicas[i] != "" {
			return fmt.Errorf("pbftclient: the key of replica %d is empty: set Options.Keys for every replica, or for none", i)
		}
	}

	switch {
	case o.Streams < AutoStreams || o.Streams > AllStreams:
		return fmt.Errorf("pbftclient: Options.Streams must be AutoStreams, OneStream or AllStreams, got %d", o.Streams)
	case o.Signed && o.Signer == nil:
		return errors.New("pbftclient: clients sign their requests in this cluster: " +
			"set Options.Key, and ClientID to a name that was granted to it")
	case o.Signer != nil && o.Keys == nil:
		return errors.New("pbftclient: a client with a key also needs the replicas' keys: set Options.Keys")
	case o.Signer != nil && o.ClientID == "":
		return errors.New("pbftclient: a key needs the name that was granted to it: set Options.ClientID")
	}

	if o.Service {
		o.Streams = AllStreams // A claim lasts only while a quorum has the session open.
	}
	if shared := o.shared(); shared.Pool == nil {
		shared.Pool = new(membership.Pool)
		private.Set(o, shared)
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

// keyOf returns the public key of replica i, or "" if the replicas have no keys.
func (o *Options) keyOf(i int) string {
	if o.Keys == nil {
		return ""
	}

	// Keys are compared as text, so they must all be written in the same form.
	if key, err := crypto.ParsePublicKey(o.Keys[i]); err == nil {
		return crypto.FormatPublicKey(key)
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

// Close ends all pending calls, closes all connections and waits for the client's goroutines to exit. It always
// returns nil.
//
// The error of each pending call matches [ErrClosed]. If the request was already sent, the error is an
// [*UnknownError] with the request's number. Otherwise it also matches [ErrNotSent].
func (c *Client) Close() error {
	// There is no default session yet if New is cleaning up after an error.
	if c.o.shared().Linger && c.first != nil {
		c.linger()
	}

	// No call is admitted once closed is set, so one pass ends them all. A read that was not ordered has no effect, and
	// therefore counts as not sent even if the replicas have received it.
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
	c.feeds.Wait()
	c.wg.Wait()
	for _, k := range c.conns {
		if !k.absent() {
			_ = k.grpc.Close() // the error does not matter
		}
	}
	return nil
}

// Submit orders an operation and waits for its result. See [Session.Submit].
func (c *Client) Submit(ctx context.Context, op []byte) (Result, error) {
	r, err := c.writer().submit(ctx, op)
	return c.checked(ctx, op, r, err)
}

// ID returns the client id of the default session.
func (c *Client) ID() string { return c.first.id }

// Connected returns the number of replicas that the client is connected to. This includes replicas that answer
// through the primary's stream; see [Streams].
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

// Session returns the session for a client id, opening it if necessary. The session stays open until the client
// is closed, and a Client can have at most 65,536 such sessions. See [Client.Borrow] for temporary sessions.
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
		return nil, fmt.Errorf("pbftclient: client %q: the limit of %d open sessions has been reached; create another Client",
			id, maxSessions)
	}

	return c.session(id), nil
}

// session returns the permanent session for a client id, creating it if necessary.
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

// clusterID returns the cluster id, which is known by the time the first request is sent. It locks c.mu.
func (c *Client) clusterID() crypto.ClusterID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cluster
}

// open opens a session on every stream that is up.
func (c *Client) open(s *Session) {
	for _, k := range c.conns {
		if k.up {
			k.open(s)
		}
	}
}
