package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/etcdproxy"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/etcd/op"
)

// defaultEtcdAddress is where etcd's clients connect unless they are told otherwise.
const defaultEtcdAddress = "127.0.0.1:2379"

func (o *options) defineEtcd(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.etcd, "etcd", "", "run the etcd application, and serve etcd's API at this `ADDRESS`")
	cmd.Flags().Lookup("etcd").NoOptDefVal = defaultEtcdAddress
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		// Because the flag's value is optional, "--etcd ADDRESS" is parsed as the flag and an argument.
		if o.etcd == defaultEtcdAddress && len(args) == 1 {
			o.etcd = args[0]
			args = nil
		}
		return cli.Args(0, 0, "no arguments")(cmd, args)
	}
}

// addEtcd adds the proxy for etcd's API to the services, if --etcd is given or --app selects the etcd application.
func (o *options) addEtcd(cmd *cobra.Command) error {
	switch given := cmd.Flags().Changed("etcd"); {
	case !given && o.app != etcdproxy.Application:
		return nil
	case !given:
		o.etcd = defaultEtcdAddress
	case cmd.Flags().Changed("app") && o.app != etcdproxy.Application:
		return cli.Misused(errors.New("--etcd runs the etcd application, so it cannot be combined with another --app"))
	}
	address, err := door.ParseAddress(o.etcd, false)
	if err != nil || address.IsExposed() {
		return cli.Misused(fmt.Errorf("--etcd must be a loopback address such as %s, or unix:PATH, got %q",
			defaultEtcdAddress, o.etcd))
	}
	o.app = etcdproxy.Application
	o.services = append(o.services, func(ctx context.Context, c *cluster) (func() error, string, error) {
		return openEtcd(ctx, c, address, cmd.ErrOrStderr())
	})
	return nil
}

func openEtcd(
	ctx context.Context, c *cluster, address door.Address, stderr io.Writer,
) (run func() error, hint string, err error) {
	options, err := c.admitGuest(ctx)
	if err != nil {
		return nil, "", err
	}
	ln, err := address.Listen(net.Listen)
	if err != nil {
		return nil, "", fmt.Errorf("%w; use --etcd to choose another address", err)
	}
	url := address.URL(ln)
	etcdctl := "etcdctl"
	if url != "http://"+defaultEtcdAddress {
		etcdctl += " --endpoints " + url
	}
	hint = fmt.Sprintf("etcd's API is at %s:\n\n  %[2]s put colour green\n  %[2]s watch --prefix weather/", url, etcdctl)
	return func() error {
		etcdproxy.Configure(&options)
		client, err := pbftclient.New(options)
		if err != nil {
			ln.Close()
			return err
		}
		defer client.Close()

		log, flush := cli.NewLog(stderr, "text", slog.LevelInfo)
		defer flush()
		return etcdproxy.Serve(ctx, []door.Port{{Listener: ln}}, etcdproxy.Options{
			Client: client, Name: guest, Config: c.config, URL: url, Logger: log,
		})
	}, hint, nil
}

func etcdPut(key, value string) []byte {
	put := op.Request{Kind: op.Put, Span: op.Span{Key: []byte(key)}, Value: []byte(value)}
	return (&op.Op{Kind: op.KindRequest, Request: put}).Encode()
}
