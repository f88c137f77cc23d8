package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/server/replica"
)

// A Local is a cluster with keys that lives in one directory, and runs in one process together with a server that uses
// it. It lets a command outside this package, whose dependencies users' programs must not link, run such a cluster.
type Local struct {
	Dir                 string
	App                 string
	Hosts               []string // Hosts holds the addresses for a new cluster, or is nil for the usual ones.
	LogFormat, LogLevel string
	// Beside runs the server until ctx ends. The replicas stop once it has returned.
	Beside func(ctx context.Context, cfg *config.Config, log *slog.Logger) error
}

// File returns the path of the cluster's configuration.
func (l *Local) File() string { return filepath.Join(l.Dir, defaultConfig) }

// Run creates the cluster unless it exists, and runs it until a signal arrives.
func (l *Local) Run(cmd *cobra.Command, names cli.Names) error {
	p := newProgram(names)
	p.stdout = io.Discard // The advice of init and --all does not apply.
	p.stderr = cmd.ErrOrStderr()

	data, err := filepath.Abs(filepath.Join(l.Dir, dataName))
	if err != nil {
		return err
	}
	if !exists(l.File()) {
		if err := l.create(p, data); err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "Created a cluster with keys in %s.\n", escape.ShellWord(l.Dir))
	}

	o := &options{all: true, config: l.File(), logFormat: l.LogFormat, logLevel: l.LogLevel}
	cfg, err := o.loadConfig()
	if err != nil {
		return err
	}
	if cfg.StateMachine != l.App {
		return cli.BadConfig(fmt.Errorf("the cluster in %s runs %q instead of %q, and cannot change its application; "+
			"choose another directory", l.Dir, cfg.StateMachine, l.App))
	}

	sameAddress := func(a, b config.Node) bool { return strings.EqualFold(a.Addr(), b.Addr()) }
	if nodes, _ := nodesOf(l.Hosts); l.Hosts != nil && !slices.EqualFunc(nodes, cfg.Nodes, sameAddress) {
		names.Notef(p.stderr, "warning: --hosts applies only to a new cluster, so the addresses in %s remain", l.File())
	}

	if o.host.dataDir, err = l.movedData(cfg, data); err != nil {
		return err
	}
	if err := l.checkKeys(o, cfg); err != nil {
		return err
	}
	return p.serveBeside(o, l.Beside)
}

// checkKeys explains how to continue if a replica has taken its key to another host.
func (l *Local) checkKeys(o *options, cfg *config.Config) error {
	for i, node := range cfg.Nodes {
		key := o.of(cfg, i).KeyFile
		if key != "" && !node.Removed && !exists(key) && !exists(key+replica.NextKey) {
			return fmt.Errorf("this command runs all replicas of %s, but %s is missing; put it back or, if replica %d has "+
				"another host now, see \"From one machine to several\" in docs/members.md", l.Dir, key, i)
		}
	}
	return nil
}

func (l *Local) create(p *program, data string) error {
	if exists(data) || exists(keyFile(l.File(), 0)) {
		return cli.BadConfig(fmt.Errorf("%s has data or keys, but no %s; put that file back, or choose another directory",
			l.Dir, defaultConfig))
	}
	app, err := p.apps.Find(l.App)
	if err != nil {
		return err
	}
	if l.Hosts != nil { // init would take these for other machines, and leave out the path.
		app.Settings = map[string]string{"data_dir": data}
	}
	return p.initCluster(l.Dir, l.Hosts, app)
}

// movedData returns data if that must override data_dir, and otherwise "". It must if the directory has been moved, or
// if data_dir has its default, which depends on the working directory.
func (l *Local) movedData(cfg *config.Config, data string) (string, error) {
	first, _ := cfg.LocateData(0) // loadConfig has checked the path.
	own, _ := os.Stat(data)
	named, _ := os.Stat(filepath.Dir(first))
	switch {
	case !anyHasData(cfg, data), os.SameFile(own, named):
		return "", nil
	case named == nil, filepath.Clean(cfg.DataDir) == dataName:
		return data, nil
	}
	return "", cli.BadConfig(fmt.Errorf("data_dir in %s is %s, but %s exists too; "+
		"set data_dir to the latter if this is a copy, or else remove it", l.File(), filepath.Dir(first), data))
}

// runBeside is like run, but also runs a server. The server stops first, so that its calls can finish.
func (l *process) runBeside(runners []runner, server func(context.Context) error) error {
	replicas, stop := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() {
		defer stop()
		served <- server(l.ctx)
	}()
	err := l.run(replicas, runners, func() {})
	l.cancel()
	return errors.Join(err, <-served)
}
