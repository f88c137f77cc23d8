// Package proxy is an implementation detail that gives programs without keys access to a cluster that requires them. It
// is a set of handlers over the Go client, which signs their requests with a key of its own, behind the routes of
// package api. Its answers are confirmed by f+1 replicas, but its users must trust the proxy itself unless they ask for
// proofs, so it should belong to their organisation.
package proxy

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Options configure a proxy.
type Options struct {
	// Client is the client of the cluster, which holds the proxy's key. Its options must have been passed to Configure.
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

// Configure sets what a proxy needs in the options of its client, whose ClientID must be the proxy's name.
func Configure(o *pbftclient.Options) {
	o.Service = true
	o.Unchecked = true // Package api judges the results.

	// The callers of POST /request know ids only as numbers.
	shared := private.Of(o)
	shared.IDSuffix = "/" + request.ProxyStem(o.ClientID)
	shared.MaxIDs = request.MaxAutomaticIDs
	private.Set(o, shared)
}

// methods lists what a proxy serves.
var methods = []string{
	pbftv1.CompatService_Order_FullMethodName,
	pbftv1.CompatService_RequestViewChange_FullMethodName,
	pbftv1.ClientService_Submit_FullMethodName,
	pbftv1.ClientService_GetClientInfo_FullMethodName,
	pbftv1.ClientService_GetOutcome_FullMethodName,
	pbftv1.ClusterService_SubmitGroup_FullMethodName,
	pbftv1.ClusterService_Prove_FullMethodName,
	pbftv1.ClusterService_ReadText_FullMethodName,
	pbftv1.ClusterService_ListEntries_FullMethodName,
	pbftv1.ClusterService_Mirror_FullMethodName,
	pbftv1.ClusterService_KeyHistory_FullMethodName,
	pbftv1.ReadService_Read_FullMethodName,
	pbftv1.ReceiptService_GetReceipt_FullMethodName,
	pbftv1.FollowService_Follow_FullMethodName,
	pbftv1.AdminService_ListLog_FullMethodName,
}

// proxy holds the handlers, and is the backend of its port.
type proxy struct {
	api.Queries
	pbftv1.UnimplementedCompatServiceServer
	pbftv1.UnimplementedClientServiceServer
	pbftv1.UnimplementedAdminServiceServer
	pbftv1.UnimplementedReceiptServiceServer

	o     Options
	began time.Time
	// stem is the start of the proxy's automatic client ids. On its own, it stands for the shared id.
	stem string

	door      *door.Door
	port      *api.Server
	key       *door.Keeper
	dismisser *ingress.Dismisser
	disks     *door.DiskWatch

	calls    context.Context     //nolint:containedctx // it ends when a stopping proxy gives up its writes
	memory   *semaphore.Weighted // memory enforces maxWriteBytes.
	accepted atomic.Int64        // accepted counts the writes in progress for which no call waits.
	running  sync.WaitGroup

	reached     atomic.Int64          // reached is how long after began reachable last succeeded.
	complaining atomic.Bool           // complaining is set while a complaint is being passed on.
	view        atomic.Uint64         // view is the cluster's view as of the latest answer.
	ordering    atomic.Pointer[error] // ordering is the result of the latest check of the cluster.
	warnings    rate.Sometimes        // warnings limits the log lines about refused requests.
}

// Serve runs a proxy on ln until ctx ends, and then finishes the requests that it has accepted.
func Serve(ctx context.Context, ln net.Listener, o Options) error {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()

	d := &proxy{
		o: o, began: time.Now(), stem: request.ProxyStem(o.Name), memory: semaphore.NewWeighted(maxWriteBytes),
		key: door.NewKeeper(o.Client, o.Name, o.Succession, o.Logger), dismisser: ingress.NewDismisser(o.Logger),
		warnings: rate.Sometimes{Interval: door.WarnInterval},
	}

	monitor := door.NewMonitor(d.key.Client, d.Ready, o.Logger)
	if o.Users != nil {
		_ = o.Users.Bind(ctx, o.Config.ClusterID, nil, o.Logger) // This proxy issues no tokens, so no key can fail to sign.
		monitor.Include(o.Users)
	}
	d.door = door.New(door.Options{
		Ports: []door.Port{{Listener: ln, TLS: o.TLS}}, Probes: o.Probes, Origins: o.Origins, Users: o.Users,
		AccessLog: o.AccessLog, IsProbe: isProbe, IsStream: isStream, ReadsProxyLine: true, StopDelay: o.StopDelay,
		Dismisser: d.dismisser, Monitor: monitor, Logger: o.Logger,
	})
	if err := d.openPort(ln.Addr(), monitor); err != nil {
		return err
	}
	d.calls = d.port.Stopping()
	d.disks = door.NewDiskWatch(d.calls)

	d.running.Go(func() { d.key.Run(life, monitor) })
	d.running.Go(func() { d.watchOrdering(life) })
	d.running.Go(func() { d.disks.Run(d.key, o.Logger) })
	d.running.Go(func() { d.dismisser.Run(life, door.ContactCheck(d.key, o.Config)) })
	// Even without callers, the proxy must know when an outage began.
	d.running.Go(func() { wait.Every(life, reconnectTime/10, func() { _ = d.reachable() }) })

	err := d.door.Serve(ctx, door.Proxy{
		Servers: d.port.Servers(func() {}), Probes: d.probeHandler(monitor), Leave: d.leave, Finish: d.finish,
	})
	end()
	d.running.Wait()
	return err
}

// openPort creates the servers behind the door, and registers the handlers.
func (d *proxy) openPort(addr net.Addr, monitor *door.Monitor) (err error) {
	o := api.Options{
		Logger: d.o.Logger, Version: d.o.Version, Methods: methods, Unserved: d.unserved,
		About:  "This is a proxy (pbft serve) for a Byzantine-fault-tolerant replication service.",
		Access: "Callers need no key, because the proxy signs their requests with its own.",
		Door:   d.door, Dismisser: d.dismisser, WebOrigins: d.o.Origins, Metrics: []prometheus.Collector{monitor},
	}
	if d.o.Users != nil {
		o.Access += ` They need a password: use "curl -u NAME:PASSWORD", or "authorization: Bearer NAME:PASSWORD".`
	}
	if d.port, err = api.New(o, d); err != nil {
		return err
	}

	// The replicas' names are left out, because another organisation could point its own at this machine.
	host := "localhost"
	if a, ok := addr.(*net.TCPAddr); ok {
		host = a.IP.String()
	}
	d.port.SetHosts(d.o.Config, host)

	d.Queries = d.port.Queries()
	return d.port.Register(d)
}

// Config implements api.Backend.
func (d *proxy) Config() *config.Config { return d.o.Config }

// Application implements api.Backend. It prefers the cluster's word, because a client's file need not name it.
func (d *proxy) Application() string {
	return cmp.Or(private.Of(d.key.Client()).KnownApplication(), d.o.Config.StateMachine)
}

// RulesVersion implements api.Backend. It ignores the proxy's configuration, which does not follow the cluster's.
func (d *proxy) RulesVersion() uint64 {
	version, _ := private.Of(d.key.Client()).Rules()
	return version
}

// View implements api.Backend.
func (d *proxy) View() uint64 { return d.view.Load() }

func (d *proxy) leave() (hasCallers bool) {
	d.port.Changed()
	return true
}

// finish gives the writes as long as it can, because nobody else would finish them.
func (d *proxy) finish() error {
	// The writes are given up early enough for their errors to reach the callers. Such an error holds the identity with
	// which a write can be retried.
	const lastAnswerTime, interval = 2 * time.Second, 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(context.Background(), door.StopTimeout)
	defer cancel()
	giveUp := time.AfterFunc(door.StopTimeout-lastAnswerTime, d.port.EndCalls)
	defer giveUp.Stop()

	defer d.port.Close()
	err := d.port.Shutdown(ctx)

	// No call waits for an accepted write, or for its reply.
	busy := func() bool { return (d.accepted.Load() > 0 && d.reachable() == nil) || !d.port.HasPosted() }
	for busy() && wait.Sleep(d.calls, interval) {
		continue
	}
	return err
}
