package pbft

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/clusterview"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/escape"
	"github.com/pbft-go/pbft/internal/request"
)

const (
	// grantTimeout limits how long a command waits for a grant, a revocation or a withdrawal.
	grantTimeout = 10 * time.Second

	// grantCheckTimeout limits the part of that time that is spent checking for an identical existing grant.
	grantCheckTimeout = 2 * time.Second

	// holderIDs is the default for --ids when the right admin is granted and admin_quorum is above 1. In that case the
	// number is also the holder's quota for its own grants, and its first client would use up the usual default.
	holderIDs = 256
)

func (p *program) grantCommand() *cobra.Command {
	var rights string
	var ids uint32
	var cmd *cobra.Command
	cmd = &cobra.Command{
		Use:   "grant NAME KEY",
		Short: "Let the holder of a key order and read",
		Long: `grant lets the holder of the public key KEY use the client id NAME, and those that
begin with NAME and a slash. KEY is what "` + p.names.Self + ` key FILE" prints. A name that has a key
gets the new one instead. It holds at once, and needs an administrator's key.

Rights are submit (order operations), read (status, log, history, figures) and
admin (grant and revoke).

If admin_quorum is above 1, an administrator's grant is a proposal: the command prints
its id, and exits with code 10. A holder of the right admin needs no approval. It can
grant submit and read to new names, and change only those. They may have as many client
ids in all as the holder itself, for whom --ids defaults to 256.`,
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
			return p.grant(ctx, c, g, !cmd.Flags().Changed("ids"))
		}),
	}
	cmd.Flags().StringVar(&rights, "rights", "submit,read", "what the client may do: `LIST` of submit, read, admin")
	cmd.Flags().Uint32Var(&ids, "ids", 16,
		"client ids that it may use, `NUMBER`: one for each of its programs that run at the same time")
	return cmd
}

func (p *program) revokeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "revoke NAME",
		Short: "Take all rights from a client",
		Long: `revoke takes all rights from NAME. It holds at once. What its holder has ordered
stays, and so do its client ids and the names that it has granted. If admin_quorum is
above 1, an administrator's revocation is a proposal, like a grant.`,
		Args: cli.Args(1, 1, "a name"),
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			return p.grant(ctx, c, request.Grant{Name: args[0]}, false)
		}),
	}
}

// grant submits a grant or a revocation. defaultIDs is true if g.IDs is only the default, because --ids was not given.
func (p *program) grant(ctx context.Context, c *cluster, g request.Grant, defaultIDs bool) error {
	if _, err := request.ParseGrant(g.AppendOp(nil)); err != nil {
		return cli.Misused(err)
	}
	client, err := c.adminClient()
	if err != nil {
		return err
	}
	ctx, cancel := c.withTimeout(ctx, grantTimeout)
	defer cancel()
	id, err := client.AdminID(ctx)
	if err == nil && id != request.AdminClient { // If AdminID fails, Grant will report the problem below.
		if defaultIDs && g.Rights&request.RightAdmin != 0 {
			g.IDs = holderIDs
		}
		if g.Rights != 0 && c.hasGrant(ctx, g) {
			return p.print(fmt.Appendf(nil, "%s: already granted, so there is nothing to propose\n", escape.Printable(g.Name)))
		}
	}
	r, err := client.Grant(ctx, g)
	if err := p.checkResult(r, err); err != nil {
		return err
	}
	return p.printGrant(g.Name, r)
}

// hasGrant reports whether this client is an administrator and a quorum confirms that the administrators have already
// made exactly this grant. If finding out takes too long, it reports false, since a needless proposal does no harm.
func (c *cluster) hasGrant(ctx context.Context, g request.Grant) bool {
	ctx, cancel := clusterview.WithTrips(ctx, grantCheckTimeout, askTrips, c.pool.RoundTrip)
	defer cancel()
	if c.resolve(ctx, askTimeout) != nil || !slices.Contains(c.cfg.Admins, c.publicKey()) {
		return false
	}
	isSame := func(x *pbftv1.Grant) bool {
		rights, _ := request.ParseRights(strings.Join(x.GetRights(), ",")) // An invalid list gives no rights.
		return x.GetName() == g.Name && x.GetKey() == crypto.FormatPublicKey(g.Key[:]) && rights == g.Rights &&
			x.GetClientIds() == g.IDs && x.GetManager() == ""
	}
	_, last := utf8.DecodeLastRuneInString(g.Name)
	page := &pbftv1.ListGrantsRequest{After: g.Name[:len(g.Name)-last]} // Start listing shortly before the name.
	list := func(ctx context.Context, conn grpc.ClientConnInterface) (*pbftv1.ListGrantsResponse, error) {
		return pbftv1.NewAccessServiceClient(conn).ListGrants(ctx, page)
	}
	ask := func(ctx context.Context, i int) (*pbftv1.ListGrantsResponse, error) { return askOne(ctx, c, i, list) }
	var same, other agree.Set
	for a := range agree.Poll(ctx, c.voters(), ask) {
		if slices.ContainsFunc(a.Value.GetGrants(), isSame) {
			same = same.With(a.Replica)
		} else {
			other = other.With(a.Replica)
		}
		if c.voters().Decide(same) || c.voters().Vouch(other) {
			break
		}
	}
	return c.voters().Decide(same)
}

func (p *program) printGrant(name string, r pbftclient.Result) error {
	return p.print(fmt.Appendf(nil, "%s: %s\n", escape.Printable(name), escape.Printable(string(r.Value))))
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
			return p.printGrants(all)
		}),
	}
}

// printGrants prints a table of grants. It has a column for managers only if there are any.
func (p *program) printGrants(all []*pbftv1.Grant) error {
	managed := slices.ContainsFunc(all, func(g *pbftv1.Grant) bool { return g.GetManager() != "" })
	w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	row := func(cells ...string) {
		if !managed {
			cells = cells[:len(cells)-1]
		}
		for i := range cells {
			cells[i] = escape.Printable(cells[i])
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	row("NAME", "RIGHTS", "CLIENT IDS", "KEY", "MANAGED BY")
	for _, g := range all {
		row(g.GetName(), cmp.Or(strings.Join(g.GetRights(), ","), "none"), fmt.Sprint(g.GetClientIds()), g.GetKey(),
			g.GetManager())
	}
	return w.Flush()
}

// grants returns the grants that f+1 replicas agree on.
func (c *cluster) grants(ctx context.Context) (all []*pbftv1.Grant, err error) {
	for after := ""; ; after = all[len(all)-1].GetName() {
		page, err := askAgreed(ctx, c,
			func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ListGrantsResponse, error) {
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
