package command

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/replica"
)

// runner is a replica whose ports are open.
type runner interface {
	// Run serves until ctx ends or the replica halts. It returns nil in the first case.
	Run(ctx context.Context) error
}

// serve runs the root command.
func (p *program) serve(o *options) error {
	if o.host.hold {
		return p.serveAndHold(o)
	}
	return p.serveBeside(o, nil)
}

// serveBeside runs the replicas, and also a server unless that is nil. See Local.Beside.
func (p *program) serveBeside(o *options, server func(context.Context, *config.Config, *slog.Logger) error) error {
	if err := o.check(); err != nil {
		return cli.Misused(err)
	}

	made, err := p.makeConfig(o)
	if err != nil {
		return err
	}
	cfg, err := o.loadConfig()
	if err != nil {
		return err
	}
	if err := o.host.checkUser(); err != nil {
		return err
	}

	indices, err := o.chooseReplicas(cfg)
	if err != nil {
		return err
	}
	if err := o.host.applyListen(cfg, indices); err != nil {
		return err
	}

	app, err := p.apps.Find(cfg.StateMachine)
	if err == nil {
		err = cfg.CheckAddresses(o.insecure)
	}
	if err != nil {
		return cli.BadConfig(fmt.Errorf("%s: %w", o.config, err))
	}

	logs, err := openLogs(p.stderr, o, indices)
	if err != nil {
		return err
	}
	defer logs.flush()

	stopTuning := tuneMemory(cfg, len(indices), logs.process)
	defer stopTuning()
	proc := p.begin(logs)
	defer func() {
		o.host.signalled = proc.ctx.Err() != nil
		proc.end()
	}()

	if o.pprof != "" {
		stop, err := servePprof(o.pprof, logs.process)
		if err != nil {
			return err
		}
		defer stop()
	}
	if o.gomaxprocs > 0 {
		runtime.GOMAXPROCS(o.gomaxprocs)
	}

	runners, err := p.open(o, cfg, app, indices, logs)
	if err != nil {
		return err
	}
	announce(logs.process, cfg)

	if server != nil {
		return proc.runBeside(runners, func(ctx context.Context) error { return server(ctx, cfg, logs.process) })
	}
	return proc.run(proc.ctx, runners, func() {
		if o.all {
			printBanner(p.stdout, cfg, o.config, made, p.names.Other)
		}
	})
}

// check validates the flags as far as is possible without the configuration.
func (o *options) check() error {
	switch {
	case o.all && o.indexGiven:
		return errors.New("--index and --all cannot be used together")
	case o.all && o.KeyFile != "":
		return errors.New("--all and --key cannot be used together; " +
			"with --all, each replica reads its own key file beside the configuration")
	case (o.TLSCert == "") != (o.TLSKey == ""):
		return errors.New("--tls-cert and --tls-key must be used together")
	case o.gomaxprocs < 0:
		return fmt.Errorf("--gomaxprocs must be at least 1, got %d", o.gomaxprocs)
	}
	return nil
}

// chooseReplicas returns the indices of the replicas that this process runs.
func (o *options) chooseReplicas(cfg *config.Config) ([]int, error) {
	if !o.all && !o.indexGiven {
		if err := o.findIndex(cfg); err != nil {
			return nil, err
		}
	}
	indices, err := o.indices(len(cfg.Nodes))
	if o.all {
		indices = slices.DeleteFunc(indices, func(i int) bool { return cfg.Nodes[i].Removed })
	}
	return indices, err
}

// indices returns the indices that the flags select, given that the configuration has n nodes.
func (o *options) indices(n int) ([]int, error) {
	switch {
	case o.all:
		all := make([]int, n)
		for i := range all {
			all[i] = i
		}
		return all, nil
	case o.Index < 0:
		return nil, cli.Misused(fmt.Errorf("index %d is out of range: %s has nodes 0 to %d", o.Index, o.config, n-1))
	case o.Index >= n:
		return nil, cli.Misused(fmt.Errorf("index %d is out of range: %s has nodes 0 to %d; "+
			"if the replica was added since that file was written, use the one that \"pbft member list --file\" prints",
			o.Index, o.config, n-1))
	}
	return []int{o.Index}, nil
}

// open creates all replicas before any of them runs, so that a port in use prevents a
// partial start.
func (p *program) open(o *options, cfg *config.Config, app apps.App, indices []int, logs *logs) ([]runner, error) {
	var runners []runner
	for k, i := range indices {
		options := o.of(cfg, i)
		options.Logger = logs.replicas[k]
		options.Version = cli.Version(p.title)
		options.Await = wait.Awaiter(context.Background(), options.Logger) // Here a signal ends the whole process.
		options.StateMachine = app.New()
		options.ReplicasInProcess = len(indices)
		dir, _ := cfg.LocateData(i) // loadConfig has checked the path.
		agreed, _ := storage.Agreed(dir)
		r, err := p.start(options)
		if err != nil && o.host.dataDir != "" && strings.Contains(err.Error(), "data_dir") {
			return nil, fmt.Errorf("%w (note that --data-dir or PBFT_DATA_DIR overrides data_dir with %s)", err, o.host.dataDir)
		}
		if err != nil {
			return nil, err
		}

		// The replica may have moved here, got a new disk, or voted with a release that kept no copy with the data.
		if err := o.recordPlaces(cfg, i).spread(); err != nil {
			options.Logger.Warn(recordNotSpread, "err", err)
		}

		if agreed == nil && cfg.Listen == "" {
			r = movable{runner: r, restart: func() (runner, error) {
				options.StateMachine = app.New()
				options.Await = nil // The host is up, so an address that it lacks belongs to another.
				return p.start(options)
			}}
		}
		runners = append(runners, r)
	}
	return runners, nil
}

// A movable is a replica that starts without data, and so may learn from its peers that its file has an old address.
// It then starts again. That succeeds only on the right host, provided that no listen address is set.
type movable struct {
	runner
	restart func() (runner, error)
}

func (m movable) Run(ctx context.Context) error {
	left := m.runner.Run(ctx)
	var why interface{ MovedBeforeVoting() bool }
	if !errors.As(left, &why) || !why.MovedBeforeVoting() || ctx.Err() != nil {
		return left
	}
	r, err := m.restart()
	if err != nil {
		return errors.Join(left, err)
	}
	return r.Run(ctx)
}

// announce logs notes and warnings about the system and the configuration.
func announce(log *slog.Logger, cfg *config.Config) {
	if platform.Windows {
		log.Warn(platform.TrialWarning)
	}

	for _, note := range cfg.Notes {
		log.Info("configuration adjusted", "what", note)
	}
	if cfg.Signed() {
		log.Info("clients need keys", "administrators", len(cfg.Admins))
	} else if cfg.Keyed() {
		log.Warn("clients have no keys, so anyone who can reach a public port can submit requests and read everything")
	} else {
		log.Warn("replicas use development keys, so anyone who knows the configuration can pose as one of them; " +
			"do not expose their ports to an untrusted network")
	}
	if cfg.Durability == config.Memory {
		log.Warn("durability is memory, so a replica that restarts forgets its votes and must rejoin; "+
			"if more than f restart at once, the cluster stops, and if all do, all data is lost", "f", cfg.F())
	}
}

// process runs replicas until a signal ends it.
type process struct {
	logs    *logs
	exit    func(int)
	ctx     context.Context //nolint:containedctx // It is the context of the replicas, which start later.
	cancel  context.CancelFunc
	running atomic.Bool
	done    chan struct{}
}

// begin returns a process that is already handling signals.
func (p *program) begin(logs *logs) *process {
	l := &process{logs: logs, exit: p.exit, done: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	go l.watchSignals(p.signals())
	return l
}

// stop tells the replicas to stop. If they are not running yet, it exits the process at once, even if a replica is
// still reading its log.
func (l *process) stop() {
	l.cancel()
	if !l.running.Load() {
		l.logs.flush()
		l.exit(exitOK)
	}
}

func (l *process) end() {
	close(l.done)
	l.cancel()
}

// run serves until ctx ends or no replica is left. If a replica halts, the
// others continue.
func (l *process) run(ctx context.Context, runners []runner, started func()) error {
	l.running.Store(true)
	ends := make(chan error, len(runners))
	for k, r := range runners {
		go func() {
			err := r.Run(ctx)
			switch {
			case errors.Is(err, replica.ErrLeft):
				l.logs.replicas[k].Info("replica has left its cluster", "reason", err)
			case err != nil:
				l.logs.replicas[k].Error("replica failed", "err", err)
			}
			ends <- err
		}()
	}
	cli.Briefly(started) // A blocked standard output must not delay the shutdown.
	var errs []error
	for range runners {
		errs = append(errs, <-ends)
	}
	return errors.Join(errs...)
}
