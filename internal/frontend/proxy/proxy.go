// Package proxy gives programs without keys access to a cluster that requires them. It
// offers the API of a replica and submits requests with a key of its own. To those
// programs it looks like a cluster of one replica. Its answers are confirmed by f+1
// replicas, but its users must trust the proxy itself unless they ask for proofs, so it
// should run on their machine.
package proxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/client/private"
	"github.com/pbft-go/pbft/internal/frontend/service"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/replica/backend"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/gateway"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/wire"
)

const (
	// maxOrders is the maximum number of groups and reads in progress.
	maxOrders = 8192
	// maxOrderBytes limits the memory of the groups in progress, at requestCost for each request plus their size.
	maxOrderBytes, requestCost = 128 << 20, 4 << 10
	// orderTimeout is how long the proxy keeps trying a request. Callers give up sooner.
	orderTimeout = 2 * time.Minute
	// connectTime is the period after start-up during which requests wait for the replicas to be connected.
	connectTime = 10 * time.Second
	// reconnectTime is how long they wait later on. A change of the voters can end all streams at once.
	reconnectTime = 2 * time.Second
	// keyInterval is the time between two checks that the cluster still accepts the proxy's key.
	keyInterval = 5 * time.Second
	// readyInterval is the time between two checks that the cluster can order requests.
	readyInterval = time.Second
)

// Options configure a proxy.
type Options struct {
	// Client is the client of the cluster, which holds the proxy's key. It should use pbftclient.AllStreams, without which
	// the proxy cannot claim a client id.
	Client *pbftclient.Client
	// Name is the name to which the key was granted. A caller's client id 7 becomes NAME/7 in the cluster.
	Name string
	// Config is the cluster's configuration.
	Config  *config.Config
	Version string
	Logger  *slog.Logger
	// Origins lists the web origins whose pages may call the proxy.
	Origins []string
	// Probes lists further ports, which serve only the health paths and metrics.
	Probes []service.Port
	// StopDelay is how long a stopping proxy goes on taking calls, while it reports that it is not ready.
	StopDelay time.Duration

	// Log returns log entries that f+1 replicas confirm.
	Log func(ctx context.Context, from uint64, limit int) (*pbftv1.ListLogResponse, error)
	// Complain passes a request for a view change on to the replicas.
	Complain func(ctx context.Context)
}

// Serve runs a proxy on ln until ctx ends, and then finishes the requests that it has accepted.
func Serve(ctx context.Context, ln net.Listener, o Options) error {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()

	d := &proxy{o: o, ctx: life, began: time.Now(), places: make(chan struct{}, maxOrders)}
	options := gateway.Options{Config: alone(o.Config, ln.Addr()), Logger: o.Logger, Version: o.Version}
	options.WebOrigins = o.Origins
	monitor := service.NewMonitor(o.Client, d.Ready, o.Logger)
	options.Metrics = monitor
	d.warnings.Interval = service.WarnInterval
	server, err := gateway.New(options, d)
	if err != nil {
		return err
	}
	d.server = server

	d.orders.Go(func() { d.watchKey(life) })
	d.orders.Go(func() { d.watchOrdering(life) })
	d.orders.Go(func() { monitor.ServeProbes(life, o.Probes, d.probeHandler(monitor)) })
	// Even without callers, the proxy must know when an outage began.
	d.orders.Go(func() { wait.Every(life, reconnectTime/10, func() { _ = d.Accepts() }) })

	port := service.NewDrainable(ln)
	served := make(chan error, 1)
	go func() { served <- d.server.Serve(monitor.Watch(port)) }()
	select {
	case err = <-served:
	case <-ctx.Done():
		d.stopping.Store(true)
		d.server.Changed()
		service.Drain(o.StopDelay, port)
	}

	late, cancel := context.WithTimeout(life, service.StopTimeout)
	defer cancel()
	stopped := d.server.Stop(late)

	end()
	d.orders.Wait()
	if err == nil {
		err = errors.Join(<-served, stopped)
	}
	return err
}

// alone returns the configuration of a cluster whose only replica is the proxy.
func alone(c *config.Config, addr net.Addr) *config.Config {
	one := *c
	one.ClientAuth = config.NoAuth
	one.Admins = nil
	node := config.Node{Host: "localhost"}
	if a, ok := addr.(*net.TCPAddr); ok {
		node = config.Node{Host: a.IP.String(), Port: a.Port}
	}
	if config.IsLoopback(node.Host) { // Its callers can reach this machine's other ports anyway.
		one.ReplyPolicy = config.ReplyLoopback
	}
	one.Nodes = []config.Node{node}
	return &one
}

var _ backend.StandIn = (*proxy)(nil)

// proxy is the gateway's backend.
type proxy struct {
	o      Options
	ctx    context.Context //nolint:containedctx // what is ordered outlives the call that asked for it
	server *gateway.Server
	places chan struct{}
	bytes  atomic.Int64 // bytes is the memory of the groups in progress.
	orders sync.WaitGroup
	began  time.Time

	accepted     atomic.Int64  // accepted is how long after began Accepts last succeeded.
	stopping     atomic.Bool   // stopping is set once the proxy has been told to stop.
	complaining  atomic.Bool   // complaining is set while a complaint is being passed on.
	lastExecuted atomic.Uint64 // lastExecuted is the latest batch that has answered a request.
	view         atomic.Uint64 // view is the cluster's view as of the latest answer.

	refusal  atomic.Pointer[pbftclient.RefusedError] // refusal is set while the cluster refuses the proxy's key.
	ordering atomic.Pointer[error]                   // ordering is the result of the latest check of the cluster.
	warnings rate.Sometimes                          // warnings limits the log lines about refused requests.
}

// watchKey keeps d.refusal current until ctx ends. It polls the cluster instead of relying on callers' requests: a load
// balancer sends none to a proxy that is not ready, so the proxy would never learn that its key was granted again.
func (d *proxy) watchKey(ctx context.Context) {
	for {
		err := d.checkKey(ctx)
		if refused, ok := errors.AsType[*pbftclient.RefusedError](err); ok || err == nil {
			d.refusal.Store(refused)
		}
		if !wait.Sleep(ctx, keyInterval) {
			return
		}
	}
}

// watchOrdering keeps d.ordering current until ctx ends. Connections alone say little, because a connected replica may
// hang or have no vote.
func (d *proxy) watchOrdering(ctx context.Context) {
	for {
		err := private.Of(d.o.Client).CheckOrdering(ctx)
		d.ordering.Store(&err)

		pause := readyInterval
		if err != nil { // Callers are waiting for the proxy to become ready.
			pause /= 5
		}
		if !wait.Sleep(ctx, pause) {
			return
		}
	}
}

// checkKey tests the proxy's key with a query that needs a grant but orders nothing.
func (d *proxy) checkKey(ctx context.Context) error {
	s, release, err := d.o.Client.Borrow(d.o.Name)
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	_, err = s.NextNumber(ctx)
	return err
}

// borrow returns the cluster session for a caller's client id. Callers may use any number of ids, so a session lasts
// only while it is in use. The error is a gRPC status.
func (d *proxy) borrow(client string) (s *pbftclient.Session, release func(), err error) {
	if err := d.checkClient(client); err != nil {
		return nil, nil, err
	}

	s, release, err = d.o.Client.Borrow(d.ClientID(client))
	if err != nil {
		return nil, nil, unavailable(err.Error())
	}
	return s, release, nil
}

// unavailable returns the status for a failure that will pass.
func unavailable(text string) error {
	delay := &errdetails.RetryInfo{RetryDelay: durationpb.New(time.Second)}
	s, _ := status.New(codes.Unavailable, text).WithDetails(delay) // This type can always be encoded.
	return s.Err()
}

// explain converts a refusal by the cluster to a gRPC status that gives the reason. It returns other errors unchanged.
func explain(err error) error {
	refused, ok := errors.AsType[*pbftclient.RefusedError](err)
	if !ok {
		return err
	}
	code := codes.InvalidArgument
	if refused.Reason == "UNAUTHENTICATED" {
		code = codes.Unauthenticated
	}
	return status.Error(code, "the cluster refuses this proxy's request: "+refused.Message)
}

func (d *proxy) Info() wire.ServerInfo {
	c := d.o.Config
	return wire.ServerInfo{
		Replicas: 1, Cluster: c.ClusterID, ClientWindow: uint64(c.ClientWindow),
		MaxGroup: request.MaxGroup, MaxGroupBytes: request.MaxGroupBytes,
		MaxOperationBytes: c.MaxOperationBytes(), Normal: true, Reads: true,
		View: d.view.Load(),
	}
}

// Stopping implements backend.StandIn.
func (d *proxy) Stopping() bool { return d.stopping.Load() }

// Busy implements backend.StandIn.
func (d *proxy) Busy() bool { return d.bytes.Load() > 0 && d.Accepts() == nil }

func (d *proxy) Ready() error {
	if d.Stopping() {
		return service.ErrStopping
	}
	if err := private.Of(d.o.Client).Unusable(); err != nil {
		return err
	}
	if refused := d.refusal.Load(); refused != nil {
		return fmt.Errorf("the cluster refuses this proxy's key: %s", refused.Message)
	}
	if err := d.connected(); err != nil {
		return err
	}
	if checked := d.ordering.Load(); checked != nil {
		return *checked
	}
	return errors.New("the replicas have not said yet whether they are ready")
}

// voters has the size of the cluster, from which the thresholds follow. The indexes of its members may differ.
func (d *proxy) voters() quorum.Voters { return quorum.Everybody(d.o.Client.Members()) }

// connected returns nil if a quorum of the replicas is connected.
func (d *proxy) connected() error {
	voters := d.voters()
	if up := d.o.Client.Connected(); up < voters.Quorum() {
		return fmt.Errorf("%d of %d replicas are connected, but %d are needed", up, voters.Len(), voters.Quorum())
	}
	return nil
}

// Accepts implements gateway.Backend. It fails while fewer than f+1 replicas are connected, except just after start-up,
// so that callers do not wait for an answer that cannot come.
func (d *proxy) Accepts() error {
	if err := private.Of(d.o.Client).Unusable(); err != nil {
		return err
	}
	if time.Since(d.began) < connectTime || d.o.Client.Connected() >= d.voters().Witnesses() {
		d.accepted.Store(int64(time.Since(d.began)))
		return nil
	}
	return d.connected()
}

// AwaitReplicas implements backend.StandIn.
func (d *proxy) AwaitReplicas(ctx context.Context) {
	for ctx.Err() == nil && d.Accepts() != nil && time.Since(d.began) < time.Duration(d.accepted.Load())+reconnectTime {
		wait.Sleep(ctx, reconnectTime/100)
	}
}

// Submit implements gateway.Backend. The gateway calls Forward instead.
func (d *proxy) Submit(request.GroupView, consensus.Source, func(consensus.Reason)) consensus.Reason {
	return consensus.NotSupported
}

// Forward submits each request of a group separately. As soon as one of them has finished, it calls decided with the
// cluster's refusal, or with nil.
func (d *proxy) Forward(g request.GroupView, decided func(refusal error)) consensus.Reason {
	if d.bytes.Load() > maxOrderBytes {
		return consensus.Overloaded
	}
	select {
	case d.places <- struct{}{}:
	default:
		return consensus.Overloaded
	}
	size := int64(len(g.Raw) + requestCost*g.Count)
	d.bytes.Add(size)
	d.orders.Go(func() {
		defer d.bytes.Add(-size)
		defer func() { <-d.places }()
		s, release, err := d.borrow(string(g.Client))
		if err != nil {
			decided(err)
			return
		}
		defer release()
		var first sync.Once
		var all sync.WaitGroup
		var r request.Request
		for cur := g.Cursor(); cur.Next(&r); {
			one := r
			all.Go(func() {
				refusal := d.order(s, &g, one)
				first.Do(func() { decided(refusal) })
			})
		}
		all.Wait()
	})
	return consensus.OK
}

// order submits a request and delivers its outcome. It returns a gRPC status if the request was refused.
func (d *proxy) order(s *pbftclient.Session, g *request.GroupView, r request.Request) error {
	ctx, cancel := context.WithTimeout(d.ctx, orderTimeout)
	defer cancel()
	got, err := s.SubmitUnder(ctx, r.Number, g.Session, r.Op)
	if request.Lacks(err, request.RightSubmit) { // The operation may be a read that has raced with a write.
		if read, ok, _ := s.TryRead(ctx, r.Op); ok {
			got = read
			err = nil
		} else if lost := d.connected(); lost != nil {
			return unavailable(lost.Error())
		}
	}
	result := request.Result{
		N: got.N, Number: r.Number, Status: request.StatusOK, Value: got.Value,
		Tombstone: got.Gone, Digest: got.Digest, Size: got.Size,
	}
	switch {
	case err == nil:
		d.executed(got.N)
		d.view.Store(got.View)
	case errors.Is(err, pbftclient.ErrNumberReused):
		used, _ := s.Outcome(ctx, r.Number) // The session does not matter, since only the batch number is needed.
		result = request.Result{N: used.N, Number: r.Number, Status: request.StatusRejected}
		if used.Lost { // A reply has no other way to say that a number is closed.
			result.Status = request.StatusExpired
		}
	case errors.Is(err, pbftclient.ErrExpired):
		result = request.Result{Number: r.Number, Status: request.StatusExpired}
	case errors.As(err, new(*pbftclient.RefusedError)):
		d.warnings.Do(func() {
			d.o.Logger.Warn("the cluster refused a request", "client", s.ID(), "number", r.Number, "err", err)
		})
		return explain(err)
	case errors.Is(err, pbftclient.ErrNotSent):
		return unavailable(err.Error())
	default:
		return nil // The outcome is unknown, so the caller is left to time out.
	}
	d.server.DeliverReply(&message.Reply{View: got.View, Client: string(g.Client), Session: g.Session, Result: result})
	if len(r.ReplyURL) > 0 && result.Status == request.StatusOK {
		d.server.PostReply(gateway.Posting{
			View: got.View, Client: string(g.Client), Number: r.Number, N: result.N,
			URL: r.ReplyURL, ClientTime: r.ClientTime, Op: r.Op, Result: result,
		})
	}
	return nil
}

// executed records that the cluster has executed batch n.
func (d *proxy) executed(n uint64) {
	for last := d.lastExecuted.Load(); n > last && !d.lastExecuted.CompareAndSwap(last, n); {
		last = d.lastExecuted.Load()
	}
}

// RelayAll implements gateway.Backend. The client library retries by itself.
func (d *proxy) RelayAll(request.GroupView) {}

// FetchReplies implements gateway.Backend. The gateway asks a proxy for outcomes through Lookup.
func (d *proxy) FetchReplies(string, uint64, uint64) {}

func (d *proxy) Lookup(ctx context.Context, client string,
	session, number uint64) (view, real uint64, r request.Result, err error) {
	s, release, err := d.borrow(client)
	if err != nil {
		return 0, 0, r, err
	}
	defer release()
	o, err := s.Outcome(ctx, number)
	switch {
	case errors.Is(err, pbftclient.ErrExpired), o.Lost:
		return 0, session, request.Result{Number: number, Status: request.StatusExpired}, nil
	case err != nil:
		return 0, 0, r, explain(err)
	case !o.Executed:
		return 0, session, request.Result{Number: number, Status: request.StatusNotExecuted}, nil
	case session != 0 && o.Session != session:
		return 0, session, request.Result{N: o.N, Number: number, Status: request.StatusRejected}, nil
	}
	return 0, o.Session, request.Result{
		N: o.N, Number: number, Status: request.StatusOK, Value: o.Value, Tombstone: o.Gone, Digest: o.Digest, Size: o.Size,
	}, nil
}

// Configuration implements gateway.Backend. Clients of a proxy need not follow configuration changes, because the proxy
// does that for them.
func (d *proxy) Configuration(context.Context) (*pbftv1.GetConfigurationResponse, error) {
	return nil, d.Unserved("the configuration")
}

// AnswerReads implements gateway.Backend. To its clients, the proxy is a cluster of one replica.
func (d *proxy) AnswerReads(_ int, ops [][]byte, answer func(i int, epoch uint64, result []byte, ok bool)) {
	for i, op := range ops {
		select {
		case d.places <- struct{}{}:
		default:
			answer(i, 0, nil, false)
			continue
		}
		d.orders.Go(func() {
			// If the read fails, the caller submits it as an ordered request instead, which reports any error.
			r, ok, _ := d.o.Client.TryRead(d.ctx, op)
			answer(i, 0, r.Value, ok)
			<-d.places
		})
	}
}

// Receipt implements gateway.Backend.
func (d *proxy) Receipt(context.Context, string, uint64) (*pbftv1.Receipt, request.Result, error) {
	return nil, request.Result{}, d.Unserved("receipts")
}

func (d *proxy) ClientInfo(ctx context.Context, client string) (low, next, last uint64, err error) {
	s, release, err := d.borrow(client)
	if err != nil {
		return 0, 0, 0, err
	}
	defer release()
	next, err = s.NextNumber(ctx)
	return next - min(next, uint64(d.o.Config.ClientWindow)), next, d.lastExecuted.Load(), explain(err)
}

// Unserved returns the error for something that only a replica can provide. Retrying does not help.
func (d *proxy) Unserved(what string) error {
	return status.Errorf(codes.Unimplemented, "this is a proxy (pbft serve), which does not serve %s: ask a replica, "+
		"or use the pbft command; there, client 7 of this proxy is %q", what, d.o.Name+"/7")
}

func (d *proxy) Status(context.Context) (*pbftv1.GetStatusResponse, error) {
	return nil, d.Unserved("the status")
}

func (d *proxy) Log(ctx context.Context, from uint64, limit int) (*pbftv1.ListLogResponse, error) {
	return d.o.Log(ctx, from, limit)
}

func (d *proxy) Dump(context.Context, uint64, int) (*pbftv1.DumpResponse, error) {
	return nil, d.Unserved("the history")
}

func (d *proxy) PrepareBackup(context.Context, uint64) (*pbftv1.PrepareBackupResponse, error) {
	return nil, d.Unserved("backups")
}

func (d *proxy) ReadBackup(context.Context, uint64, func([]byte) error) error {
	return d.Unserved("backups")
}

// Complain implements gateway.Backend. Complaints that arrive while one is being passed on are merged into it.
func (d *proxy) Complain() {
	if d.complaining.CompareAndSwap(false, true) {
		d.orders.Go(func() {
			defer d.complaining.Store(false)
			d.o.Complain(d.ctx)
		})
	}
}
