// Package standalone implements "pbftd etcd", which runs a lasting cluster and a proxy for etcd's API in one process.
package standalone

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/etcdproxy"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/server/command"
)

// Command returns the etcd command.
func Command(names cli.Names) *cobra.Command {
	local := &command.Local{App: etcdproxy.Application}
	flags := &etcdproxy.Flags{Listen: []string{"http://127.0.0.1:2379"}}
	cmd := &cobra.Command{
		Use:   "etcd [DIR]",
		Short: "Run a lasting cluster with etcd's API on this machine",
		Long: `etcd runs four replicas and a proxy for etcd's API in one process, so that
"etcdctl put colour green" works. The first run creates the configuration, the keys
and the data in DIR. Later runs continue from there. DIR may also come from import.

Like etcd, it serves every user of this machine, unless it has a file of users: that
of --users-file, or else DIR/users.htpasswd. Other machines must authenticate.

The proxy's flags are etcd's, and can also be set with etcd's environment variables,
such as ETCD_LISTEN_CLIENT_URLS. See docs/etcd.md.`,
		Args: cli.Args(0, 1, "at most one directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := chooseDir(cmd, args, &local.Dir); err != nil {
				return err
			}
			if err := checkEtcdData(cmd, names, local); err != nil {
				return err
			}
			if err := flags.ReadEnv(); err != nil {
				return err
			}

			log, flush := cli.NewLog(cmd.ErrOrStderr(), local.LogFormat, slog.LevelInfo)
			defer flush()
			flags.StandInForEtcd(local.Dir)
			if err := flags.Check(log); err != nil {
				return err
			}
			defer flags.Close()
			if err := checkImported(flags, local.File()); err != nil {
				return err
			}
			return run(cmd, names, local, flags, log)
		},
	}
	fs := cmd.Flags()
	fs.StringVar(&local.Dir, "data-dir", "default.pbft", "another way to give `DIR` [$ETCD_DATA_DIR]")
	fs.StringSliceVar(&local.Hosts, "hosts", nil,
		"on the first run: one local `HOST:PORT,…` for each replica (default: ports 30000 to 30003)")
	fs.StringVar(&local.LogFormat, "log-format", "text", "log `FORMAT`: text or json")
	fs.StringVar(&local.LogLevel, "log-level", "warn", "log `LEVEL`: debug, info, warn or error")
	flags.Define(fs)
	cmd.SetFlagErrorFunc(etcdproxy.FlagError)
	return cmd
}

// chooseDir sets *dir, which holds the value of --data-dir, to the cluster's directory.
func chooseDir(cmd *cobra.Command, args []string, dir *string) error {
	given := cmd.Flags().Changed("data-dir")
	env := os.Getenv("ETCD_DATA_DIR")
	switch {
	case len(args) > 0 && given:
		return cli.Misused(fmt.Errorf("give either DIR or --data-dir, got %q and %q", args[0], *dir))
	case len(args) > 0:
		*dir = args[0]
	case !given && env != "":
		*dir = env
	}
	if *dir == "" {
		return cli.Misused(errors.New("the name of the directory must not be empty"))
	}

	// An empty store in the place of etcd's would look to its programs as if all their data had been deleted.
	if _, err := os.Stat(filepath.Join(*dir, "member", "snap")); err == nil {
		return cli.BadConfig(fmt.Errorf("%s holds the data of etcd itself; import a snapshot of it into another "+
			"directory, as docs/etcd.md#move-from-etcd describes", *dir))
	}
	return nil
}

// checkImported applies Flags.CheckImported to the cluster with this configuration, unless it is yet to be created.
func checkImported(flags *etcdproxy.Flags, file string) error {
	cfg, err := config.Load(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return cli.BadConfig(err)
	}
	return flags.CheckImported(cfg)
}

func run(cmd *cobra.Command, names cli.Names, local *command.Local, flags *etcdproxy.Flags, log *slog.Logger) error {
	proxy, err := flags.Open(wait.Listen(cmd.Context(), log, net.Listen))
	if err != nil {
		return fmt.Errorf("%w (choose another address with --%s)", err, etcdproxy.ListenFlag)
	}
	defer proxy.Close()

	proxy.Ready = func() {
		cli.Briefly(func() {
			fmt.Fprintf(cmd.OutOrStdout(), "Serving etcd's API at %s, from the cluster in %s.\nPress Ctrl-C to stop.\n",
				strings.Join(proxy.Endpoints, " and "), escape.ShellWord(local.Dir))
		})
	}
	local.Beside = func(ctx context.Context, cfg *config.Config, log *slog.Logger) error {
		proxy.Config = cfg
		proxy.Logger = log
		if err := serve(ctx, proxy, local.Dir); err != nil && ctx.Err() == nil {
			return fmt.Errorf("%w; if the proxy's key was revoked, delete %s.pem to get a new one; to administer the "+
				"cluster without its proxy, run \"%s --all -c %s\"",
				err, filepath.Join(local.Dir, proxyName), names.Self, escape.ShellWord(local.File()))
		}
		return nil
	}
	return local.Run(cmd, names)
}

// serve connects the proxy to the cluster in dir, and runs it until ctx ends.
func serve(ctx context.Context, proxy *etcdproxy.Proxy, dir string) (err error) {
	o := pbftclient.FromConfig(proxy.Config)
	o.Logger = proxy.Logger
	etcdproxy.Configure(&o)
	if proxy.Config.Signed() {
		if o.Signer, err = proxyKey(ctx, proxy.Config, dir); err != nil {
			return err
		}
		o.ClientID = proxyName
		proxy.Name = proxyName
		proxy.Key = o.Signer
		proxy.Succession = &door.Succession{
			File: filepath.Join(dir, proxyName+".pem"), Read: etcdproxy.ReadNextKey, Options: o, Config: proxy.Config,
		}
	}
	if proxy.Client, err = pbftclient.New(o); err != nil {
		return err
	}
	defer proxy.Client.Close()
	return proxy.Serve(ctx)
}
