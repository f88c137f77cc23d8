// Package proxy is an implementation detail that gives programs without keys access to a cluster that requires them. It
// offers the API of a replica and submits requests with a key of its own. To those programs it looks like a cluster of
// one replica. Its answers are confirmed by f+1 replicas, but its users must trust the proxy itself unless they ask for
// proofs, so it should belong to their organisation.
package proxy

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/gateway"
)

// Options configure a proxy.
type Options struct {
	// Client is the client of the cluster, which holds the proxy's key. It should use pbftclient.AllStreams, without which
	// the proxy cannot claim a client id, and must be Unchecked, because the gateway judges the results.
	Client *pbftclient.Client
	// Succession, if it is not nil, lets the proxy replace Client when the cluster has replaced its key.
	Succession *door.Succession
	// Name is the name to which the key was granted. A caller's client id 7 becomes NAME/7 in the cluster.
	Name string
	// Config is the cluster's configuration.
	Config  *config.Config
	Version string
	Logger  *slog.Logger
	// Origins lists the web origins whose pages may call the proxy.
	Origins []string
	// TLS, if it is not nil, secures the connections.
	TLS *door.TLS
	// Users, if it is not nil, holds the users whose passwords the proxy requires.
	Users *users.Registry
	// AccessLog, if it is not nil, gets a line for each call.
	AccessLog *door.AccessLog
	// Probes lists further ports, which serve only the health paths and metrics.
	Probes []door.Port
	// StopDelay is how long a stopping proxy goes on taking calls, while it reports that it is not ready.
	StopDelay time.Duration
}

// Serve runs a proxy on ln until ctx ends, and then finishes the requests that it has accepted.
func Serve(ctx context.Context, ln net.Listener, o Options) error {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()

	d := &proxy{o: o, ctx: life, began: time.Now(), places: make(chan struct{}, maxOrders)}
	d.stem = request.ProxyStem(o.Name)
	d.key = door.NewKeeper(o.Client, o.Name, o.Succession, o.Logger)
	d.dismisser = ingress.NewDismisser(o.Logger)
	d.disks = door.NewDiskWatch(life)
	options := gateway.Options{Config: alone(o.Config, ln.Addr()), Logger: o.Logger, Version: o.Version}
	options.WebOrigins = o.Origins
	monitor := door.NewMonitor(d.key.Client, d.Ready, o.Logger)
	options.Metrics = monitor
	if o.Users != nil {
		_ = o.Users.Bind(ctx, o.Config.ClusterID, nil, o.Logger) // This proxy issues no tokens, so no key can fail to sign.
		monitor.Include(o.Users)
	}
	d.Door = door.New(door.Options{
		Ports: []door.Port{{Listener: ln, TLS: o.TLS}}, Probes: o.Probes, Origins: o.Origins, Users: o.Users,
		AccessLog: o.AccessLog, IsProbe: isProbe, IsStream: isStream, ReadsProxyLine: true, StopDelay: o.StopDelay,
		Dismisser: d.dismisser, Monitor: monitor, Logger: o.Logger,
	})
	d.warnings.Interval = door.WarnInterval
	server, err := gateway.New(options, d)
	if err != nil {
		return err
	}
	d.server = server

	d.orders.Go(func() { d.key.Run(life, monitor) })
	d.orders.Go(func() { d.watchOrdering(life) })
	d.orders.Go(func() { d.disks.Run(d.key, o.Logger) })
	d.orders.Go(func() { d.dismisser.Run(life, door.ContactCheck(d.key, o.Config)) })
	// Even without callers, the proxy must know when an outage began.
	d.orders.Go(func() { wait.Every(life, reconnectTime/10, func() { _ = d.reachable() }) })

	err = d.Serve(ctx, door.Proxy{Servers: d.servers, Probes: d.probeHandler(monitor), Leave: d.leave, Finish: d.finish})
	end()
	d.orders.Wait()
	return err
}

// Attach is called by the gateway, with the servers that the door is to run.
func (d *proxy) Attach(s ingress.Servers) { d.servers = s }

func (d *proxy) leave() (hasCallers bool) {
	d.server.Changed()
	return true
}

func (d *proxy) finish() error {
	ctx, cancel := context.WithTimeout(d.ctx, door.StopTimeout)
	defer cancel()
	return d.server.Stop(ctx)
}

// alone returns the configuration of a cluster whose only replica is the proxy.
func alone(c *config.Config, addr net.Addr) *config.Config {
	one := *c
	one.ClientAuth = config.NoAuth
	one.Admins = nil
	one.ReplyPolicy = config.ReplyListed // The gateway would take this for a local cluster without keys.
	node := config.Node{Host: "localhost"}
	if a, ok := addr.(*net.TCPAddr); ok {
		node = config.Node{Host: a.IP.String(), Port: a.Port}
	}
	one.Nodes = []config.Node{node}
	return &one
}

var _ gateway.StandIn = (*proxy)(nil)

// proxy is the gateway's backend.
type proxy struct {
	*door.Door
	servers ingress.Servers // servers are the gateway's.

	o      Options
	ctx    context.Context //nolint:containedctx // what is ordered outlives the call that asked for it
	server *gateway.Server
	places chan struct{}
	bytes  atomic.Int64 // bytes is the memory of the groups in progress.
	orders sync.WaitGroup
	began  time.Time

	// stem is the start of the proxy's automatic client ids. On its own, it stands for the shared id.
	stem string

	key       *door.Keeper
	dismisser *ingress.Dismisser
	disks     *door.DiskWatch

	accepted    atomic.Int64  // accepted is how long after began reachable last succeeded.
	complaining atomic.Bool   // complaining is set while a complaint is being passed on.
	view        atomic.Uint64 // view is the cluster's view as of the latest answer.

	ordering atomic.Pointer[error] // ordering is the result of the latest check of the cluster.
	warnings rate.Sometimes        // warnings limits the log lines about refused requests.
}
