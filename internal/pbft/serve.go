package pbft

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/proxy"
)

func (p *program) serveCommand() *cobra.Command {
	var listen string
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Let curl and programs without keys order through this one",
		Long: `serve answers like a replica, by JSON and gRPC, at an address of this machine, and
orders under this client's key. What it answers, f+1 replicas have agreed on.
Client id 7 is NAME/7 in the cluster, where NAME is that of the key.

Whoever reaches the address may order: it belongs to this machine alone.`,
		Args: cli.Args(0, 0, "no arguments"),
		RunE: p.withCluster(func(ctx context.Context, c *cluster, _ []string) error { return p.serve(ctx, c, listen) }),
	}
	cmd.Flags().StringVar(&listen, "listen", "127.0.0.1:8080", "`ADDRESS` to listen at")
	return cmd
}

func (p *program) serve(ctx context.Context, c *cluster, listen string) error {
	if c.key == nil {
		return cli.Misused(errors.New("clients have no keys in this cluster: programs can ask its replicas themselves"))
	}
	name, err := c.id("")
	if err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(p.stderr, nil))
	o := c.clientOptions()
	o.Logger = log
	client, err := c.client(o)
	if err != nil {
		return err
	}
	ln, err := p.listen("tcp", listen)
	if err != nil {
		return fmt.Errorf("%w (--listen names another address)", err)
	}
	fmt.Fprintf(p.stdout, "Programs without keys order at http://%s, as client %q.\nStop with ctrl-c.\n", ln.Addr(), name)
	var following sync.Mutex // following guards c.
	return proxy.Serve(ctx, ln, proxy.Options{
		Client: client, Name: name, Config: c.cfg, Version: cli.Version(programName), Logger: log,
		Log: func(ctx context.Context, from uint64, limit int) (*pbftv1.ListLogResponse, error) {
			following.Lock()
			defer following.Unlock()
			if err := c.confirm(ctx); err != nil { // the members may have changed since the last call
				return nil, err
			}
			return askAgreed(ctx, c, func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ListLogResponse, error) {
				log, err := pbftv1.NewAdminServiceClient(g).ListLog(ctx, &pbftv1.ListLogRequest{From: from, Limit: uint32(limit)})
				for _, e := range log.GetEntries() {
					e.View = 0 // it differs between replicas
				}
				return log, err
			})
		},
	})
}
