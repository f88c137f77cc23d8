package command

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/etcdproxy"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/proxy"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// maxStopDelay keeps a mistaken unit from making a proxy that seems never to stop.
const maxStopDelay = 2 * time.Minute

// serveOptions are the flags of serve, apart from etcd's.
type serveOptions struct {
	listen, name string
	origins      []string
	stopDelay    time.Duration
}

func (p *program) serveCommand() *cobra.Command {
	var o serveOptions
	var etcd etcdOptions
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a local proxy for curl, callers without keys, or etcd's clients",
		Long: `serve runs a proxy that offers the JSON and gRPC API of a replica, and signs requests
with this client's key. It passes on only results that f+1 replicas agree on. A
caller with client id 7 appears in the cluster as NAME/7, where NAME is the key's name.
For a write without a client id, the proxy chooses the id and the request number.
A caller that asks for signed answers need not trust the proxy; see docs/audit.md#receipts.

Proxies behind one load balancer must have the same name, because a retry under another
name is a new write. A stopping proxy finishes the calls that it has accepted. If the
cluster replaces its key, the proxy moves to the one in the key file or in FILE.next.

Every caller acts with this key, so the proxy needs one of its own in --key, and starts
only if its callers must authenticate: with passwords (--users-file), with client
certificates (--trusted-ca-file), or through the permissions of a socket (unix:PATH).
--allow-anonymous serves everybody instead. See docs/proxy.md.

With --etcd or --listen-client-urls, the proxy offers etcd's v3 API instead, for etcdctl
and etcd's client libraries. The cluster must run the application etcd, with or without
keys.

The flags below --listen-client-urls apply only to etcd's API. If that flag is given,
etcd's environment variables can set all those below --etcd. See docs/etcd.md.`,
		Args: cli.Args(0, 0, "no arguments"),
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if p.outliveReaders != nil {
				p.outliveReaders()
			}
			p.outlivesHangUps.Store(true)
			p.options.withoutKey = p.refuseDefaultKey
			p.options.configGiven = cmd.Flags().Changed("config")

			// A variable that serves an administrator's other commands does not choose a proxy's key.
			if p.options.key == os.Getenv(cli.EnvName("key")) && p.hasAdminsKey() {
				p.options.key = ""
			}

			err := etcd.check(cmd, p.log)
			if open, ok := errors.AsType[etcdproxy.OpenError](err); ok {
				return p.refuseOpenProxy(cmd, open, etcd.given)
			}
			return err
		},
		RunE: p.withCluster(func(ctx context.Context, c *cluster, _ []string) error {
			defer etcd.Close()
			if o.stopDelay < 0 || o.stopDelay > maxStopDelay {
				return cli.Misused(fmt.Errorf("--stop-delay must be between 0s and %v, got %v", maxStopDelay, o.stopDelay))
			}
			if etcd.given && o.origins != nil {
				return cli.Misused(errors.New("--origin does not apply to --etcd"))
			}
			if c.file != nil {
				if err := etcd.CheckImported(c.file); err != nil {
					return err
				}
			}
			if etcd.given {
				return p.serveEtcd(ctx, c, &etcd, o.name, o.stopDelay)
			}
			probes, err := etcd.OpenProbes(p.patientListen(ctx))
			if err != nil {
				return fmt.Errorf("%w (choose another address with --listen-metrics-urls)", err)
			}
			defer door.Close(probes)
			return p.serve(ctx, c, &o, etcd.entrance, probes)
		}),
	}
	cmd.Flags().StringVar(&o.listen, "listen", "127.0.0.1:8080", "the `ADDRESS` to listen on: HOST:PORT or unix:PATH")
	cmd.Flags().StringVar(&o.name, "client", "",
		"the `NAME` that was granted to the key (default: the one in the key file)")
	cmd.Flags().StringSliceVar(&o.origins, "origin", nil, "let web pages from this `ORIGIN` use the proxy and its key")
	cmd.Flags().DurationVar(&o.stopDelay, "stop-delay", door.StopDelay,
		"when told to stop, fail /readyz but take calls for this `DURATION`")
	etcd.define(cmd.Flags())
	cmd.SetFlagErrorFunc(etcdproxy.FlagError)
	return cmd
}

// patientListen returns the function with which a proxy opens its ports. It waits for an address that is late at boot.
func (p *program) patientListen(ctx context.Context) wait.ListenFunc {
	return wait.Listen(ctx, p.log, p.listen)
}

// announce tells the user that a proxy or a page is being served.
func (p *program) announce(format string, args ...any) {
	cli.Briefly(func() { fmt.Fprintf(p.stdout, "%s\nPress Ctrl-C to stop.\n", fmt.Sprintf(format, args...)) })
}

var errNeedsNoProxy = cli.Misused(errors.New("clients have no keys in this cluster, so callers can use its replicas " +
	"directly and need no proxy; to serve etcd's API, add --etcd"))

var webOrigin = regexp.MustCompile(`^https?://[a-z0-9_.:\[\]-]+$`)

func (p *program) serve(
	ctx context.Context, c *cluster, flags *serveOptions, entrance *etcdproxy.Entrance, probes []door.Port,
) error {
	for _, origin := range flags.origins {
		if !webOrigin.MatchString(origin) {
			return cli.Misused(fmt.Errorf("--origin must be a scheme, a host and perhaps a port, in lower case and "+
				"without a path, such as https://app.example.com; got %q", origin))
		}
	}
	if c.key == nil {
		return errNeedsNoProxy
	}
	c.preferOwnID() // The cluster may have a higher admin_quorum than the file.
	name, err := c.id(flags.name)
	if err != nil {
		return err
	}
	o := p.proxyOptions(c, name)
	proxy.Configure(&o)
	client, err := c.client(o)
	if err != nil {
		return err
	}

	ln, err := entrance.Listen(p.patientListen(ctx))
	if err != nil {
		return fmt.Errorf("%w (choose another address with --listen)", err)
	}
	p.announce("The proxy serves the API at %s://%s, as client %q.", entrance.Scheme(), ln.Addr(), name)

	host, _, _ := net.SplitHostPort(entrance.Addr) // A socket has none.
	c.cfg.PublicHosts = append(c.cfg.PublicHosts, host)

	return proxy.Serve(ctx, ln, proxy.Options{
		Client: client, Name: name, Config: c.cfg, Version: cli.Version(programName), Logger: p.log,
		Succession: p.succession(c, o), Origins: flags.origins, Probes: probes,
		StopDelay: flags.stopDelay, TLS: entrance.TLS, Users: entrance.Users, AccessLog: entrance.AccessLog,
	})
}

// proxyOptions returns the options for a proxy's client, which keeps an eye on the configuration file.
func (p *program) proxyOptions(c *cluster, name string) pbftclient.Options {
	o := c.clientOptions()
	o.Logger = p.log
	o.ClientID = name

	if c.file == nil {
		return o
	}

	quiet := p.options
	quiet.warn = nil
	atStart := &cluster{file: c.file, own: c.own}
	wasRegular := isRegular(quiet.config)
	shared := private.Of(&o)
	shared.Reread = func() (*membership.Cluster, error) {
		switch {
		case !wasRegular: // A pipe cannot be read again.
			return atStart.first()
		case !isRegular(quiet.config):
			return nil, fmt.Errorf("the file %s is gone, or can no longer be reached", quiet.config)
		}

		now := &cluster{own: quiet.replicas}
		if err := now.load(&quiet); err != nil {
			return nil, err
		}
		return now.first()
	}
	private.Set(&o, shared)
	return o
}

func isRegular(file string) bool {
	info, err := os.Stat(file)
	return err == nil && info.Mode().IsRegular()
}

// succession returns where a proxy whose client has the given options finds its next key, or nil if it has none.
func (p *program) succession(c *cluster, o pbftclient.Options) *door.Succession {
	// An administrator's idempotency keys and client ids belong to its key, and would not outlast a change.
	if c.key == nil || request.NameOf(o.ClientID) == request.AdminClient {
		return nil
	}
	return &door.Succession{File: p.options.key, Read: etcdproxy.ReadNextKey, Options: o, Config: c.file}
}
