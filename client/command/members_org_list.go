package command

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func (p *program) orgListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the organisations with their replicas and administrators",
		Long: `list prints the cluster's current organisations, with the indexes of their replicas
and the keys of their administrators. Those that belong to no organisation are listed
under "none". On a host without an administrator's key, list uses the replica's key.`,
		Args:   cli.Args(0, 0, "no arguments"),
		PreRun: func(*cobra.Command, []string) { p.options.defaultToHostKey() },
	}
	asJSON := cli.JSONFlag(cmd)
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, _ []string) error {
		return p.listOrganisations(ctx, c, *asJSON)
	})
	return cmd
}

// organisationsJSON is the output of org list --json.
type organisationsJSON struct {
	Epoch         uint64         `json:"epoch"`
	Confirmed     bool           `json:"confirmed"`
	AdminQuorum   int            `json:"admin_quorum"`
	Organisations []organisation `json:"organisations"`
}

// An organisation lists the members that have one owner.
type organisation struct {
	Name     string   `json:"name"` // Name is empty for the members that belong to none.
	Replicas []int    `json:"replicas"`
	Admins   []string `json:"admins"`
}

func (p *program) listOrganisations(ctx context.Context, c *cluster, asJSON bool) error {
	if !c.CanChange() {
		return cli.Misused(fmt.Errorf("only a cluster with client_auth: signature has organisations, and the command "+
			"needs its configuration file (-c); \"%s\" lists the replicas of any cluster", p.line("status")))
	}

	client, err := c.admin()
	if err != nil {
		return err
	}
	m, err := client.Membership(ctx)
	if err != nil {
		return err
	}
	p.warnUnconfirmed(c)

	out := organisationsJSON{
		Epoch:         m.Epoch,
		Confirmed:     m.Unconfirmed == nil,
		AdminQuorum:   max(m.Config.AdminQuorum, 1),
		Organisations: organisationsOf(m),
	}
	return p.report(asJSON, out, organisationsTable(out.Organisations))
}

// organisationsOf groups the replicas and the administrators by their owners, in the order of the names.
func organisationsOf(m *pbftclient.Membership) []organisation {
	owners := founding.Owners(m.Config)
	byName := map[string]organisation{}
	for _, r := range m.Replicas {
		o := byName[r.Organisation]
		o.Replicas = append(o.Replicas, r.Index)
		byName[r.Organisation] = o
	}
	for _, key := range m.Config.Admins {
		o := byName[owners[key]]
		o.Admins = append(o.Admins, key)
		byName[owners[key]] = o
	}

	var all []organisation
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		o := byName[name]
		all = append(all, organisation{Name: name, Replicas: cli.List(o.Replicas), Admins: cli.List(o.Admins)})
	}
	return all
}

func organisationsTable(all []organisation) []byte {
	cell := func(items []string) string { return cmp.Or(strings.Join(items, ","), "-") }

	var b bytes.Buffer
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "ORGANISATION\tREPLICAS\tADMINISTRATORS")
	for _, o := range all {
		var indexes []string
		for _, i := range o.Replicas {
			indexes = append(indexes, strconv.Itoa(i))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", cmp.Or(o.Name, rules.Nobody), cell(indexes), cell(o.Admins))
	}
	_ = w.Flush() // Writing to memory cannot fail.
	return b.Bytes()
}
