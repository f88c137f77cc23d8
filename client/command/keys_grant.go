package command

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// grantTimeout limits how long a command waits for a grant, a revocation or a withdrawal.
const grantTimeout = 10 * time.Second

func (p *program) grantCommand() *cobra.Command {
	o := &grantOptions{}
	cmd := &cobra.Command{
		Use:   "grant NAME [KEY | --key-file FILE] [--update]",
		Short: "Give rights to the holder of a key",
		Long: `grant lets the holder of the public key KEY use the client id NAME, and all ids that
begin with NAME and a slash. KEY is what "` + p.names.Self + ` key FILE" prints. The command needs an
administrator's key, or the admin right.

Whatever you do not name stays as it is, so a new key keeps the name's rights. A new
name gets the right submit and 16 client ids, and a revoked name needs --rights. With
--update, or without a key, the command refuses a name that has no grant, so that a
typo cannot create one.

For a client of your own, such as a proxy, --key-file creates the key and grants it in
one step. If FILE exists, its key is used, so the command can be repeated.

The rights are submit (write and query), read (see everything) and admin (grant and
revoke). These parts of read can also be granted alone: query (read from the
application), events, history (all requests and results), metrics and backup.

A name that ends in @ and an organisation, such as erp@north, belongs to that
organisation. Its administrators grant it at once, and nobody else can. They can
delegate this to a help desk, which is such a name with the admin right.

If admin_quorum is above 1, an administrator's grant of any other name is a proposal:
the command prints its id, and exits with code 10. Only administrators can use --org.
See docs/keys.md.`,
		Example: p.names.Example("grant web --key-file web.pem"),
		Args:    o.checkArgs,
	}

	fs := cmd.Flags()
	fs.BoolVar(&o.update, "update", false, "refuse a name that has no grant, instead of creating it")
	fs.StringVar(&o.keyFile, "key-file", "", "grant the key in `FILE`, and first create it if it does not exist")
	fs.StringVar(&o.rights, "rights", "", "what the client may do, as a `LIST` of the rights above "+
		"(default: its current ones, or else submit)")
	fs.Uint32Var(&o.ids, "ids", 0, "the `NUMBER` of client ids that it may use (default: its current one, or else 16)")
	fs.StringVar(&o.owner, "org", "", "the `NAME` of the organisation that the client belongs to, or none "+
		"(default: its current one, or else yours)")
	o.changeOptions = defineChange(cmd).withReason(cmd)
	o.given = fs.Changed

	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		named, err := p.namedGrant(c, o, args)
		if err != nil {
			return err
		}
		return p.grant(ctx, c, named, o.changeOptions)
	})
	return cmd
}

// grantOptions are the flags of grant.
type grantOptions struct {
	*changeOptions
	update                 bool
	keyFile, rights, owner string
	ids                    uint32
	given                  func(flag string) bool
}

func (o *grantOptions) checkArgs(cmd *cobra.Command, args []string) error {
	switch {
	case o.given("key-file"):
		return cli.Args(1, 1, "only a name with --key-file")(cmd, args)
	case len(args) == 1 && !o.given("rights") && !o.given("ids") && o.owner == "":
		return cli.Misused(errors.New("give a name and a key, or something to change: --key-file, --rights, --ids or --org"))
	case len(args) == 2 && args[1] == "": // A script's "$(pbft key …)" has failed, and the old key would stay valid.
		return cli.Misused(errors.New("the key is empty; leave it out to keep the current one"))
	}
	return cli.Args(1, 2, "a name and at most one key")(cmd, args)
}

// namedGrant returns the values on the command line.
func (p *program) namedGrant(c *cluster, o *grantOptions, args []string) (named pbftclient.GrantUpdate, err error) {
	named = pbftclient.GrantUpdate{Name: args[0], Organisation: o.owner, Create: !o.update}

	if o.given("rights") {
		named.Rights, err = request.ParseRights(o.rights)
		if err != nil {
			return named, cli.Misused(fmt.Errorf("--rights: %w", err))
		}
	}

	if o.given("ids") {
		if o.ids < 1 || o.ids > request.MaxIDs { // The client would take 0 to mean that no number was given.
			return named, cli.Misused(fmt.Errorf("cannot grant %d client ids: the number must be between 1 and %d",
				o.ids, request.MaxIDs))
		}
		named.IDs = o.ids
	}

	if len(args) == 2 {
		named.Key = args[1]
	} else if o.given("key-file") {
		named.Key, err = p.keyToGrant(c, o.keyFile, named.Name, *o.dryRun)
	}
	return named, err
}

// grant sets the named parts of a grant.
func (p *program) grant(ctx context.Context, c *cluster, u pbftclient.GrantUpdate, o *changeOptions) error {
	client, err := c.keyedAdmin()
	if err != nil {
		return err
	}

	planning, cancel := c.withTimeout(ctx, grantTimeout)
	defer cancel()
	plan, err := client.PlanGrantUpdate(planning, u)
	if err != nil {
		return err
	}

	text := func(e pbftclient.Effect) string {
		outcome := "updated"
		switch mayCreate := u.Create && u.Key != ""; {
		case mayCreate && plan.Unneeded:
			return escape.Printable(u.Name) + ": already granted, so there is nothing to propose"
		case mayCreate:
			return escape.Printable(u.Name) + ": " + e.Message
		case plan.Unneeded:
			outcome = "nothing to change"
		}
		return fmt.Sprintf("%s: %s; it has the rights %s and %d client ids",
			escape.Printable(u.Name), outcome, plan.Grant.Rights, plan.Grant.IDs)
	}
	return p.carryOut(ctx, c, &change{Plan: plan, changeOptions: o, timeout: grantTimeout, text: text})
}

// keyToGrant returns the public key in file, and first creates a key for name there if necessary. A dry run creates
// nothing, and rehearses with a throwaway key.
func (p *program) keyToGrant(c *cluster, file, name string, dryRun bool) (string, error) {
	key, err := keys.ReadPublic(file)
	switch {
	case c.key == nil:
		return "", errNoAdmins
	case !errors.Is(err, fs.ErrNotExist) || file == "" || strings.HasSuffix(file, ".pub"): // People share such files.
		p.warnOfOtherName(file, name)
		return crypto.FormatPublicKey(key), err
	case dryRun:
		p.names.Notef(p.stderr, "%s would be created, with another key than the one shown", file)
		throwaway, _, err := ed25519.GenerateKey(nil)
		return crypto.FormatPublicKey(throwaway), err
	}
	public, err := pbftclient.NewKey(file, name)
	if err == nil {
		p.names.Notef(p.stderr, "created %s, the key of client %q", file, name)
	}
	return public, err
}

// warnOfOtherName warns if a key file holds another name than the granted one, because its client would use that.
func (p *program) warnOfOtherName(file, name string) {
	if _, held, _ := keys.ReadClient(file); held != "" && held != name {
		p.names.Notef(p.stderr, "warning: %s was created for the client %q, so commands that use it need --client %s",
			file, held, escape.ShellWord(name))
	}
}

func (p *program) revokeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke NAME",
		Short: "Revoke all rights of a client",
		Long: `revoke removes all rights of NAME, with immediate effect. The requests that NAME has
already submitted remain, as do its client ids and the names that it has granted. If
admin_quorum is above 1, an administrator's revocation is a proposal, except for its
own organisation's names, such as erp@north. If a vote revokes such a name, it takes
another vote to grant it again.

Give NAME as "` + p.names.Self + ` grants" prints it, or give its public key instead.

A client whose key was stolen can revoke its own name, with that key and without
approvals.`,
		Args: cli.Args(1, 1, "a name"),
	}
	o := defineChange(cmd).withReason(cmd)
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		name, err := c.grantedName(ctx, args[0])
		if err != nil {
			return err
		}
		if name == c.name && o.reason != "" { // The revocation of a stolen key must not fail over this.
			o.reason = ""
			p.names.Notef(p.stderr, "warning: no reason is recorded when a client revokes itself")
		}
		return p.revoke(ctx, c, name, o)
	})
	return cmd
}

// grantedName returns the name that an argument stands for. A name may have characters that no command line can hold,
// so the argument may also be the name with escapes, or its key. A key takes precedence, because a name can imitate it.
func (c *cluster) grantedName(ctx context.Context, arg string) (string, error) {
	if escape.HasKey(arg) { // As a name, it would be sent to the replicas, and stay in their history.
		return "", cli.Misused(errors.New("got a private key; give the client's name or its public key"))
	}

	key, err := crypto.ParsePublicKey(arg)
	if err != nil && !strings.Contains(arg, `\`) {
		return arg, nil //nolint:nilerr // the argument is an ordinary name
	}
	client, err := c.keyedAdmin()
	if err != nil {
		return "", err
	}
	all, err := client.Grants(ctx)
	if errors.Is(err, pbftclient.ErrRefused) { // Without the read right, a client knows only its own grant.
		all = []pbftclient.GrantInfo{{Name: c.name, Key: c.publicKey()}}
		err = nil
	}
	name := arg
	matches := 0
	for _, g := range all {
		if g.Key == crypto.FormatPublicKey(key) {
			return g.Name, nil
		}
		if g.Key != "" && escape.Printable(g.Name) == arg {
			name = g.Name
			matches++
		}
	}
	if matches > 1 {
		return "", fmt.Errorf("%d names are printed as %s: give the key of the one to revoke instead", matches, arg)
	}
	return name, err
}

// revoke revokes a name.
func (p *program) revoke(ctx context.Context, c *cluster, name string, o *changeOptions) error {
	client, err := c.keyedAdmin()
	if err != nil {
		return err
	}

	planning, cancel := c.withTimeout(ctx, grantTimeout)
	defer cancel()
	plan, err := client.PlanGrant(planning, pbftclient.Grant{Name: name})
	if err != nil {
		return err
	}

	text := func(e pbftclient.Effect) string { return escape.Printable(name) + ": " + e.Message }
	return p.carryOut(ctx, c, &change{Plan: plan, changeOptions: o, timeout: grantTimeout, text: text})
}

// completeRemedy lets the command with which a replica recommends a right find this configuration. It leaves out this
// client's key, because an administrator runs the command.
func (p *program) completeRemedy(text string) string {
	admin := &program{names: p.names, options: p.options}
	admin.options.key = ""
	return strings.ReplaceAll(text, phrase.AddRight, strings.TrimSuffix(phrase.AddRight, "pbft")+admin.line())
}

func (p *program) grantsCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "grants", Short: "List the clients and their rights", Args: cli.Args(0, 0, "no arguments")}
	asJSON := cli.JSONFlag(cmd)
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, _ []string) error {
		client, err := c.admin()
		if err != nil {
			return err
		}
		all, err := client.Grants(ctx)
		switch {
		case err != nil:
			return err
		case *asJSON:
			return cli.WriteJSON(p.stdout, grantsAsJSON(all))
		}
		return p.printGrants(all)
	})
	return cmd
}

// grantJSON is an element of the output of grants --json.
type grantJSON struct {
	Name string `json:"name"`
	Key  string `json:"key"`
	// Rights is empty if the name has been revoked.
	Rights []string `json:"rights"`
	// ClientIDs is the number of client ids that the name may use.
	ClientIDs uint32 `json:"client_ids"`
	// Manager is the holder of the admin right who granted the name, and may change it.
	Manager      string `json:"manager,omitempty"`
	Organisation string `json:"organisation,omitempty"`
	// Own is true if the organisation grants and revokes the name without a vote.
	Own bool `json:"own,omitempty"`
	// Barred is true if a vote has revoked such a name, so that only a vote can grant it again.
	Barred bool `json:"barred,omitempty"`
}

func grantsAsJSON(all []pbftclient.GrantInfo) []grantJSON {
	out := make([]grantJSON, len(all))
	for i, g := range all {
		out[i] = grantJSON{
			Name:         g.Name,
			Key:          g.Key,
			Rights:       []string{},
			ClientIDs:    g.IDs,
			Manager:      g.Manager,
			Organisation: g.Organisation,
			Own:          g.Own,
			Barred:       g.Barred,
		}
		if g.Rights != 0 {
			out[i].Rights = strings.Split(g.Rights.String(), ",")
		}
	}
	return out
}

// printGrants prints a table of grants. It has columns for organisations and managers only if there are any.
func (p *program) printGrants(all []pbftclient.GrantInfo) error {
	managed := slices.ContainsFunc(all, func(g pbftclient.GrantInfo) bool { return g.Manager != "" })
	owned := slices.ContainsFunc(all, func(g pbftclient.GrantInfo) bool { return g.Organisation != "" })
	w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	row := func(cells ...string) {
		if !owned {
			cells = slices.Delete(cells, 4, 5)
		}
		if !managed {
			cells = cells[:len(cells)-1]
		}
		for i := range cells {
			cells[i] = escape.Printable(cells[i])
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	row("NAME", "RIGHTS", "CLIENT IDS", "KEY", "ORGANISATION", "MANAGED BY")
	for _, g := range grantsAsJSON(all) {
		rights := cmp.Or(strings.Join(g.Rights, ","), "none")
		if g.Barred {
			rights = "barred"
		}
		row(g.Name, rights, fmt.Sprint(g.ClientIDs), g.Key, g.Organisation, g.Manager)
	}
	return w.Flush()
}
