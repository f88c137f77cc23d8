package pbft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/request"
)

// grantTimeout bounds a grant.
const grantTimeout = 10 * time.Second

func (p *program) grantCommand() *cobra.Command {
	var rights string
	var ids uint32
	cmd := &cobra.Command{
		Use:   "grant NAME KEY",
		Short: "Let the holder of a key order and read",
		Long: `grant lets the holder of the public key KEY use the client id NAME, and those that
begin with NAME and a slash. KEY is what "` + p.names.Self + ` key FILE" prints. A name that has a key
gets the new one instead. It holds at once, and needs an administrator's key.

Rights are submit (order operations), read (status, log, history, figures) and
admin (grant and revoke).`,
		Args: cli.Args(2, 2, "a name and a key"),
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			g := request.Grant{Name: args[0], IDs: ids}
			key, err := crypto.ParsePublicKey(args[1])
			if err != nil {
				return cli.Misused(fmt.Errorf("KEY is %w", err))
			}
			copy(g.Key[:], key)
			if g.Rights, err = request.ParseRights(rights); err != nil {
				return cli.Misused(fmt.Errorf("--rights: %w", err))
			}
			return p.grant(ctx, c, g)
		}),
	}
	cmd.Flags().StringVar(&rights, "rights", "submit,read", "what the client may do: `LIST` of submit, read, admin")
	cmd.Flags().Uint32Var(&ids, "ids", 16, "client ids that it may use, `NUMBER`: one for each of its programs that run at the same time")
	return cmd
}

func (p *program) revokeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "revoke NAME",
		Short: "Take all rights from a client",
		Long: `revoke takes all rights from NAME. It holds at once. What its holder has ordered
stays, and so do its client ids.`,
		Args: cli.Args(1, 1, "a name"),
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			return p.grant(ctx, c, request.Grant{Name: args[0]})
		}),
	}
}

// grant submits a grant or a revocation.
func (p *program) grant(ctx context.Context, c *cluster, g request.Grant) error {
	if _, err := request.ParseGrant(g.AppendOp(nil)); err != nil {
		return cli.Misused(err)
	}
	if c.key == nil {
		return cli.Misused(errors.New("clients have no keys in this cluster: set client_auth: signature in its configuration"))
	}
	o := c.clientOptions()
	o.ClientID = request.AdminClient
	client, err := c.client(o)
	if err != nil {
		return err
	}
	ctx, cancel := c.withTimeout(ctx, grantTimeout)
	defer cancel()
	r, err := client.Grant(ctx, g)
	if err != nil {
		return p.whatToDo(err, request.AdminClient, r.Number)
	}
	if why, failed := strings.CutPrefix(string(r.Value), kvError); failed {
		return coded{errors.New(why), exitApplication}
	}
	fmt.Fprintf(p.stdout, "%s: %s\n", g.Name, r.Value)
	return nil
}

func (p *program) grantsCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "grants",
		Short: "List what clients may do",
		Args:  cli.Args(0, 0, "no arguments"),
		RunE: p.withQuorum(func(ctx context.Context, c *cluster, _ []string) error {
			all, err := c.grants(ctx)
			if err != nil {
				return err
			}
			w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "NAME\tRIGHTS\tCLIENT IDS\tKEY")
			for _, g := range all {
				rights := cmp.Or(strings.Join(g.GetRights(), ","), "none")
				fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", printable(g.GetName()), printable(rights), g.GetClientIds(), printable(g.GetKey()))
			}
			return w.Flush()
		}),
	}
}

// grants returns the grants that f+1 replicas agree on.
func (c *cluster) grants(ctx context.Context) (all []*pbftv1.Grant, err error) {
	for after := ""; ; after = all[len(all)-1].GetName() {
		page, err := askAgreed(ctx, c, func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ListGrantsResponse, error) {
			return pbftv1.NewAccessServiceClient(g).ListGrants(ctx, &pbftv1.ListGrantsRequest{After: after})
		})
		if err != nil {
			return nil, err
		}
		if len(page.GetGrants()) == 0 {
			return all, nil
		}
		all = append(all, page.GetGrants()...)
	}
}
