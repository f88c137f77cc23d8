package pbftd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync/atomic"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/apps"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/server/replica"
)

// runner is a replica whose ports are open.
type runner interface {
	// Run serves until ctx ends, when it returns nil, or until the replica halts.
	Run(ctx context.Context) error
}

// serve runs the root command.
func (p *program) serve(o *options) error {
	if err := o.check(); err != nil {
		return cli.Misused(err)
	}
	made := ""
	if o.all {
		var err error
		if made, err = p.makeConfig(o.config); err != nil {
			return err
		}
	}
	cfg, err := loadConfig(o.config)
	if err != nil {
		return err
	}
	app, err := p.apps.Find(cfg.StateMachine)
	if err := cmp.Or(err, cfg.CheckAddresses(o.insecure)); err != nil {
		return cli.BadConfig(fmt.Errorf("%s: %w", o.config, err))
	}
	indices, err := o.indices(len(cfg.Nodes))
	if err != nil {
		return err
	}
	if o.all {
		indices = slices.DeleteFunc(indices, func(i int) bool { return cfg.Nodes[i].Removed })
	}
	logs, err := openLogs(p.stderr, o, indices)
	if err != nil {
		return err
	}
	defer logs.flush()
	stopTuning := tuneMemory(cfg, len(indices), logs.process)
	defer stopTuning()
	proc := p.begin(logs)
	defer proc.end()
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
	return proc.run(runners, func() {
		if o.all {
			printBanner(p.stdout, cfg, o.config, made, p.names.Other)
		}
	})
}

// check validates the flags as far as is possible without the configuration.
func (o *options) check() error {
	switch {
	case o.all && o.indexGiven:
		return errors.New("both --index and --all: give one of them")
	case !o.all && !o.indexGiven:
		return errors.New("which replica? Give -i INDEX, or --all for every replica of the configuration in this process")
	case o.all && o.KeyFile != "":
		return errors.New("both --all and --key: " +
			"every replica needs a key of its own, which is looked for beside the configuration")
	case (o.TLSCert == "") != (o.TLSKey == ""):
		return errors.New("--tls-cert and --tls-key belong together: give both")
	case o.gomaxprocs < 0:
		return fmt.Errorf("--gomaxprocs is %d, allowed are 1 and more", o.gomaxprocs)
	}
	return nil
}

// indices returns the indices of the replicas to run, given that the configuration has n nodes.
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
		options.Logger, options.Version, options.Together = logs.replicas[k], cli.Version(p.title), len(indices)
		options.StateMachine = app.New()
		r, err := p.start(options)
		if err != nil {
			return nil, err
		}
		runners = append(runners, r)
	}
	return runners, nil
}

// announce logs notes and warnings about the configuration.
func announce(log *slog.Logger, cfg *config.Config) {
	for _, note := range cfg.Notes {
		log.Info("configuration adjusted", "what", note)
	}
	if cfg.Signed() {
		log.Info("clients need keys", "administrators", len(cfg.Admins))
	} else if cfg.Keyed() {
		log.Warn("clients have no keys: whoever reaches a public port can order and read everything")
	} else {
		log.Warn("replicas use development keys: whoever knows the configuration can speak for them; " +
			"their ports must not be reachable by strangers")
	}
	if cfg.Durability == config.Memory {
		log.Warn("durability is memory: a replica that restarts has lost its promises and must rejoin; "+
			"if more than f restart at once, the cluster stops, and if all do, everything is gone", "f", cfg.F())
	}
}

// process runs replicas until a signal ends it.
type process struct {
	logs    *logs
	exit    func(int)
	ctx     context.Context //nolint:containedctx // of the replicas, which begin later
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

// run serves until a signal arrives or no replica is left. If a replica halts, the
// others continue.
func (l *process) run(runners []runner, started func()) error {
	l.running.Store(true)
	ends := make(chan error, len(runners))
	for k, r := range runners {
		go func() {
			err := r.Run(l.ctx)
			switch {
			case errors.Is(err, replica.ErrLeft):
				l.logs.replicas[k].Info("replica has left its cluster", "reason", err)
			case err != nil:
				l.logs.replicas[k].Error("replica ended", "err", err)
			}
			ends <- err
		}()
	}
	briefly(started) // a blocked stdout must not delay the shutdown
	var errs []error
	for range runners {
		if err := <-ends; err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
