package command

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/ui"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
)

func (p *program) uiCommand() *cobra.Command {
	var listen, name string
	cmd := &cobra.Command{
		Use:   "ui",
		Short: "Serve a web page that shows the cluster at work",
		Long: `ui serves a web page on this machine and prints its URL. The page shows the members
and their problems, throughput and latency, the ordered log, and diagrams of a recent
request and of the last view change. It asks every replica, and trusts none of them
alone.

The page uses this client's key, which needs the read right, and also the submit
right if you want to use the page's form. The URL contains a secret that changes
with every start. Whoever has the URL can read and submit with the key.`,
		Args: cli.Args(0, 0, "no arguments"),
		RunE: p.withFile(func(ctx context.Context, c *cluster, _ []string) error {
			return p.serveUI(ctx, c, listen, name)
		}),
	}
	cmd.Flags().StringVar(&listen, "listen", ui.DefaultAddress,
		"serve the page at this `ADDRESS`; port 0 selects any free port")
	cmd.Flags().StringVar(&name, "client", "", "submit under this client `ID` (default: the name in the key file)")
	return cmd
}

func (p *program) serveUI(ctx context.Context, c *cluster, listen, name string) error {
	addr, host, err := ui.ParseAddress(listen)
	if err != nil {
		return cli.Misused(err)
	}
	o := ui.Options{Client: c.clientOptions(), Host: host, Logger: p.log}
	o.Client.ClientID, err = c.id(name)
	if err != nil {
		return err
	}
	ln, err := p.listen("tcp", addr)
	if err != nil {
		return fmt.Errorf("%w; use --listen to choose another address", err)
	}
	defer ln.Close()
	server, err := ui.New(o)
	if err != nil {
		return err
	}
	if !config.IsLoopback(host) {
		cli.Briefly(func() { p.names.Notef(p.stderr, "%s", ui.PublicWarning) })
	}
	p.announce("Open %s", server.URL(ln.Addr()))
	return server.Serve(ctx, ln)
}
