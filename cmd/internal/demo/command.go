// Package demo implements "pbftd demo", which runs a throwaway cluster with keys, a light load, a proxy for callers
// without keys, and the web page from package ui. Each replica is a child process that runs this same program, so
// stopping one is a real crash.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/etcdproxy"
	"github.com/pbft-go/pbft/client/ui"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cli/demofault"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/command"
)

// maxRate is the highest value of --rate, in requests per second.
const maxRate = 1000

// options holds the flags, and the services that they ask for.
type options struct {
	listen   string
	api      string
	app      string
	rate     float64
	etcd     string
	program  string
	source   string // source is the text in the file of --program.
	services []service
}

// A service sets up a server that runs alongside the cluster. It opens the server's ports, and returns a function that
// serves until ctx ends, together with a hint that tells the user how to use the server.
type service func(ctx context.Context, c *cluster) (run func() error, hint string, err error)

// Command returns the demo command.
func Command(names cli.Names) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a throwaway cluster, and watch it on a web page",
		Long: `demo starts four replicas with keys on free loopback ports, sends them a light load,
and prints the URL of a web page that shows them at work. The page has buttons to
stop, restart, slow down or wipe a replica, and to make it lie. The replicas begin with
the three phases of classic PBFT, and a switch on the page turns the early commit on.

curl, grpcurl and generated stubs can call the cluster through a proxy at
localhost:8400, or on a free port if that one is taken. Every user of this machine can
write and read there, as the client "guest". The load uses only keys under ` + loadPrefix + `.

The keys, the data and the replicas' logs are in a temporary directory. Ctrl-C stops
the replicas and deletes that directory.

With --etcd, the proxy serves etcd's API instead, so that "etcdctl put colour green"
works. See docs/etcd.md.

With --program, the cluster runs the rules in FILE, and gets no load unless --rate asks
for one. See docs/programs.md.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.readProgram(cmd); err != nil {
				return err
			}
			if err := o.addEtcd(cmd); err != nil {
				return err
			}
			closeAPI, err := o.addAPI(cmd)
			if err != nil {
				return err
			}
			defer closeAPI()

			// Writing to a closed pipe must not kill the process, because nothing would be cleaned up.
			signal.Ignore(syscall.SIGPIPE)
			ctx, stop := signal.NotifyContext(cmd.Context(), endingSignals()...)
			defer stop()
			return o.run(ctx, names, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&o.listen, "listen", ui.DefaultAddress,
		"serve the page at this `ADDRESS`; port 0 selects any free port")
	cmd.Flags().StringVar(&o.api, "api", defaultAPIAddress, "serve JSON and gRPC at this loopback `ADDRESS`")
	cmd.Flags().StringVar(&o.app, "app", "kv", "the `NAME` of the application")
	cmd.Flags().StringVar(&o.program, "program", "", "deploy the program in `FILE`")
	cmd.Flags().Float64Var(&o.rate, "rate", 4, "send `N` requests per second; 0 sends none")
	o.defineEtcd(cmd)
	cmd.AddCommand(&cobra.Command{
		Use: replicaCommand, Args: cobra.ArbitraryArgs, Hidden: true, DisableFlagParsing: true, RunE: runReplica,
	})
	return cmd
}

// replicaCommand is the hidden command that the demo's child processes run.
const replicaCommand = "replica"

// runReplica runs a replica as usual, except that it takes the demo's orders to lie from standard input.
func runReplica(cmd *cobra.Command, args []string) error {
	go demofault.Obey(cmd.InOrStdin())
	cmd.Root().SetArgs(append([]string{}, args...)) // With nil, cobra would run this command again.
	return cmd.Root().Execute()
}

func endingSignals() []os.Signal {
	signals := []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT}
	if !signal.Ignored(syscall.SIGHUP) { // Under nohup, SIGHUP must stay ignored.
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// run runs the demo until ctx ends.
func (o *options) run(ctx context.Context, names cli.Names, stdout, stderr io.Writer) (err error) {
	addr, host, err := ui.ParseAddress(o.listen)
	if err != nil {
		return cli.Misused(err)
	}
	appSettings, err := command.AppSettings(o.app)
	if err != nil {
		return err
	}
	if !(o.rate >= 0 && o.rate <= maxRate) { // This also refuses NaN.
		return cli.Misused(fmt.Errorf("--rate must be between 0 and %d, got %v; use \"%s bench\" for a heavier load",
			maxRate, o.rate, names.Other))
	}
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return fmt.Errorf("%w; use --listen to choose another address", err)
	}
	defer ln.Close()
	if !config.IsLoopback(host) {
		cli.Briefly(func() { names.Notef(stderr, "%s", ui.PublicWarning) })
	}
	if platform.Windows { // The replicas say so too, but only in their log files.
		cli.Briefly(func() { names.Notef(stderr, "%s", platform.TrialWarning) })
	}
	c, err := newCluster(appSettings)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.remove()) }()
	err = c.start(ctx)
	if err == nil && o.source != "" {
		err = c.deploy(ctx, o.source)
	}
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return err
	}

	log, flush := cli.NewLog(stderr, "text", slog.LevelWarn)
	defer flush()
	page, err := ui.New(ui.Options{
		Client: c.clientOptions(), Host: host, Controls: c, LoadClient: loadClient, Logger: log,
	})
	if err != nil {
		return err
	}
	return o.serve(ctx, c, page, ln, func(hints []string) {
		cli.Briefly(func() { o.printBanner(stdout, names, c, page.URL(ln.Addr()), hints) })
	})
}

// serve runs the page, the load and the services until ctx ends or one of them fails.
func (o *options) serve(
	ctx context.Context, c *cluster, page *ui.Server, ln net.Listener, ready func(hints []string),
) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	ended := make(chan error, 1+len(o.services))
	wg.Go(func() { ended <- page.Serve(ctx, ln) })
	var hints []string
	for _, open := range o.services {
		run, hint, err := open(ctx, c)
		if ctx.Err() != nil && err != nil {
			return nil
		}
		if err != nil {
			return err
		}
		wg.Go(func() { ended <- run() })
		hints = append(hints, hint)
	}
	wg.Go(func() { sendLoad(ctx, page, o.app, o.rate) })
	ready(hints)
	return <-ended
}

func (o *options) printBanner(w io.Writer, names cli.Names, c *cluster, url string, hints []string) {
	fmt.Fprintf(w, "Four replicas are running the %s application. Watch them at\n\n  %s\n\n", o.app, url)
	for _, hint := range hints {
		fmt.Fprintf(w, "%s\n\n", hint)
	}

	fmt.Fprintf(w, "To use the cluster as its administrator:\n\n")
	client := names.Other + " -c " + escape.ShellWord(c.file)
	fmt.Fprintf(w, "  %s status\n", client)
	switch o.app {
	case "kv":
		fmt.Fprintf(w, "  %[1]s put colour green\n  %[1]s get colour\n", client)
	case rules.ProgramApp:
		o.printProgramHints(w, c, client)
	case "log":
		fmt.Fprintf(w, "  %s submit hello\n", client)
	}

	if o.rate > 0 && (o.app == "kv" || o.app == etcdproxy.Application) {
		fmt.Fprintf(w, "\nThe demo keeps writing the keys under %s, and leaves all others to you.", loadPrefix)
	}
	fmt.Fprintf(w, "\nThe keys, data and logs are in %s.\nCtrl-C stops the cluster and deletes them.\n", c.dir)
}
