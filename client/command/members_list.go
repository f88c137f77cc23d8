package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/server/backup"
)

var errCannotChange = cli.Misused(errors.New("only administrators can change the members, so the cluster needs " +
	"client_auth: signature and the command needs the configuration file (-c). " +
	"Any other cluster is changed with \"pbftd recover seal\" (docs/recovery.md)"))

// listOptions are the flags of member list.
type listOptions struct {
	file, write bool
	json        *bool
}

func (p *program) memberListCommand() *cobra.Command {
	var o listOptions
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the replicas of the cluster",
		Long: `list prints the cluster's current replicas, which may differ from those in the
configuration file. With --file, it prints a configuration file instead, with which a
new host can join. With --write, it updates the configuration file in place, keeping
its comments, its local settings and its own addresses. Both flags need a quorum of
the replicas. On a host without an administrator's key, list uses the replica's key,
and shows the status of the other replicas as "hidden", because that key may not read it.`,
		Args:   cli.Args(0, 0, "no arguments"),
		PreRun: func(*cobra.Command, []string) { p.options.defaultToHostKey() },
		RunE:   p.withFile(func(ctx context.Context, c *cluster, _ []string) error { return p.listMembers(ctx, c, &o) }),
	}
	cmd.Flags().BoolVar(&o.file, "file", false, "print a configuration file for a new host")
	cmd.Flags().BoolVar(&o.write, "write", false, "update the configuration file and cluster.crt")
	o.json = cli.JSONFlag(cmd)
	return cmd
}

func (p *program) listMembers(ctx context.Context, c *cluster, o *listOptions) error {
	needsQuorum := o.file || o.write
	switch {
	case needsQuorum && c.file == nil:
		return cli.Misused(errors.New("--file and --write need the configuration file: name it with -c"))
	case needsQuorum:
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 2*clusterview.ResolveTimeout) // Finding a quorum may take half of this.
		defer cancel()
	case !c.CanChange():
		return errCannotChange
	}
	client, err := c.admin()
	if err := cmp.Or(p.checkWrite(o.write), err); err != nil {
		return err
	}
	m, err := client.Membership(ctx)
	if err != nil {
		return err
	}
	if m.Unconfirmed != nil && needsQuorum {
		return c.NeedQuorum()
	}
	p.warnUnconfirmed(c)
	var file []byte
	if o.file {
		file, err = c.fileForNewHost(ctx, m.Config)
	}
	switch {
	case err != nil:
	case *o.json:
		err = cli.WriteJSON(p.stdout, membersAsJSON(m, file))
	case o.file:
		err = p.print(file)
	default:
		err = p.print(membersTable(m, c.ownReplica()))
	}
	if err != nil || m.Unconfirmed != nil || (o.file && !o.write) {
		return err
	}
	if !*o.json && !founding.OfOneParty(m.Config) {
		for _, warning := range founding.Warnings(m.Config) {
			p.names.Notef(p.stderr, "warning: %s", warning)
		}
	}
	return p.renewFiles(ctx, c, m.Config, m.Config, &changeOptions{write: o.write})
}

// membersTable lists the members. own is the replica whose key this client uses, or -1.
func membersTable(m *pbftclient.Membership, own int) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "epoch %d", m.Epoch)
	if m.BeginsAfter > 0 {
		fmt.Fprintf(&b, ", which begins after batch %d", m.BeginsAfter)
	}
	fmt.Fprintf(&b, ": %d replicas vote, %d of them may be faulty\n", len(m.Voters), m.MaxFaulty)
	fmt.Fprintf(&b, "rules_version %d, app_version %d\n\n", m.Config.RulesVersion, m.Config.AppVersion)
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	owner := ownerColumn(m.Replicas)
	owners := founding.Owners(m.Config)
	fmt.Fprintln(w, "INDEX\tADDRESS"+owner("ORGANISATION")+"\tPEER PORT\tVOTES\tSTATUS\tKEY")
	footnote := ""
	for _, r := range m.Replicas {
		n := m.Config.Nodes[r.Index]
		votes := "no"
		if r.Votes {
			votes = "yes"
		}
		if own >= 0 && r.Index != own && r.State == "refuses" {
			r.State = "hidden"
			footnote = "\nA hidden status is no fault: a replica's key may read only the status of that replica.\n"
		}
		fmt.Fprintf(w, "%d\t%s\t%d\t%s\t%s\t%s\n",
			r.Index, n.Addr()+owner(r.Organisation), n.PeerPort, votes, r.State, n.Key)
	}
	_ = w.Flush() // Writing to memory cannot fail.
	b.WriteString(footnote)

	if m.Config.AdminQuorum > 1 || len(owners) > 0 {
		fmt.Fprintf(&b, "\n%d of these administrators must approve a change:\n", m.Config.AdminQuorum)
		for _, key := range m.Config.Admins {
			fmt.Fprintln(&b, owners.Label(key))
		}
	}
	return b.Bytes()
}

// membersJSON is the output of member list --json.
type membersJSON struct {
	Epoch uint64 `json:"epoch"`
	// BeginsAfter is the batch after which the epoch begins.
	BeginsAfter uint64 `json:"begins_after"`
	// Pending is true if the epoch has been ordered, but has not begun.
	Pending bool `json:"pending"`
	// Confirmed is true if a quorum has confirmed that these are the current members.
	Confirmed    bool              `json:"confirmed"`
	MaxFaulty    int               `json:"max_faulty"`
	RulesVersion uint64            `json:"rules_version"`
	AppVersion   uint64            `json:"app_version"`
	Members      []memberJSON      `json:"members"`
	Admins       []string          `json:"admins"`
	AdminQuorum  int               `json:"admin_quorum"`
	Settings     map[string]string `json:"settings"`
	// File holds the configuration that --file asks for.
	File string `json:"file,omitempty"`

	// Organisations maps the replicas' indexes and the administrators' keys to their organisations.
	Organisations map[string]string `json:"organisations,omitempty"`
}

type memberJSON struct {
	Index    int    `json:"index"`
	Address  string `json:"address"`
	PeerPort int    `json:"peer_port"`
	Key      string `json:"key"`
	Votes    bool   `json:"votes"`
	State    string `json:"state"`
}

// membersAsJSON returns the output of member list --json. file is the file for a new host, or nil.
func membersAsJSON(m *pbftclient.Membership, file []byte) membersJSON {
	cfg := m.Config
	out := membersJSON{
		Epoch: m.Epoch, BeginsAfter: m.BeginsAfter, Pending: m.Pending, Confirmed: m.Unconfirmed == nil,
		MaxFaulty: m.MaxFaulty, RulesVersion: cfg.RulesVersion, AppVersion: cfg.AppVersion,
		Admins: cli.List(cfg.Admins), AdminQuorum: max(cfg.AdminQuorum, 1),
		Settings: cli.Settings(backup.Limits(cfg.Agreed())), File: string(file), Organisations: founding.Owners(cfg),
	}
	for _, r := range m.Replicas {
		n := cfg.Nodes[r.Index]
		out.Members = append(out.Members, memberJSON{
			Index:    r.Index,
			Address:  n.Addr(),
			PeerPort: n.PeerPort,
			Key:      n.Key,
			Votes:    r.Votes,
			State:    r.State,
		})
	}
	return out
}
