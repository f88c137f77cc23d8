package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	programapp "github.com/pbft-go/pbft/server/program"
)

func (p *program) spaceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "space",
		Short: "List, set and remove the writers and quotas of key prefixes",
		Long: `A space is a key prefix with a list of writers and a quota. Once a space exists, only
its writers may change its keys, and keys outside all spaces are read-only, even for
administrators. Reads are not restricted (see docs/spaces.md).

In a store that organisations have founded together, each has the space NAME/, which the
clients whose names end in @NAME may write. Keys that they share need a further space.

Changes need an administrator's key. If admin_quorum is above 1, a command only
proposes its change: it prints the id of the proposal, and exits with code 10.`,
		Args: cli.Args(0, 0, "one of the commands list, set and remove"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Misused(errors.New("space needs a command; the commands are " + commandNames(cmd)))
		},
	}
	remove := &cobra.Command{
		Use: "remove PREFIX", Short: "Remove a space, but keep its keys", Args: cli.Args(1, 1, "a prefix"),
	}
	p.changesSpace(remove, func(ctx context.Context, client *pbftclient.Client, prefix string) (*pbftclient.Plan, error) {
		return client.PlanSpace(ctx, pbftclient.Space{Prefix: prefix})
	})
	cmd.AddCommand(p.spaceListCommand(), p.spaceSetCommand(), remove)
	return cmd
}

func (p *program) spaceSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set PREFIX [--update]",
		Short: "Create a space, or change its settings",
		Long: `set creates the space PREFIX, for which it needs --write and --quota. A writer is the name
of a client, or an ending such as @north, which stands for all clients of that organisation.
The application must enforce spaces, so set refuses the application log, and a program
that never calls pbft.check_space.

To change an existing space, add --update, and name only the settings that are to change.
Without --update, the command replaces all the settings.`,
		Args: cli.Args(1, 1, "a prefix"),
	}

	var s pbftclient.Space
	fs := cmd.Flags()
	update := fs.Bool("update", false, "change only what is named, and keep the space's other settings")
	fs.StringSliceVar(&s.Writers, "write", nil, "the `LIST` of granted names and @endings that may change the keys")
	quota := fs.String("quota", "", "the `SIZE` that the keys and values may take up, such as 100MiB")
	fs.BoolVar(&s.Compact, "compact", false, "let the writers compact etcd's history and raise its revision")

	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *update && !slices.ContainsFunc([]string{"write", "quota", "compact"}, fs.Changed) {
			return cli.Misused(errors.New("--update needs something to change: --write, --quota or --compact"))
		}
		if !*update && (!fs.Changed("write") || !fs.Changed("quota")) {
			return cli.Misused(errors.New("give both --write and --quota, or add --update to change an existing space"))
		}

		if fs.Changed("quota") {
			var ok bool
			if s.Quota, ok = rules.ParseQuota(*quota); !ok {
				return cli.Misused(fmt.Errorf("--quota must be a positive size such as 100MiB, got %q", *quota))
			}
		}

		padded := func(name string) bool { return name != strings.TrimSpace(name) }
		if fs.Changed("write") && (len(s.Writers) == 0 || slices.ContainsFunc(s.Writers, padded)) {
			return cli.Misused(fmt.Errorf("--write must list names without blanks around them, as in north,south; got %q",
				strings.Join(s.Writers, ",")))
		}
		return nil
	}

	p.changesSpace(cmd, func(ctx context.Context, client *pbftclient.Client, prefix string) (*pbftclient.Plan, error) {
		if err := checkEnforced(ctx, client); err != nil {
			return nil, err
		}

		if !*update {
			s.Prefix = prefix
			return client.PlanSpace(ctx, s)
		}

		u := pbftclient.SpaceUpdate{Prefix: prefix, Writers: s.Writers, Quota: s.Quota}
		if fs.Changed("compact") {
			u.Compact = &s.Compact
		}
		return client.PlanSpaceUpdate(ctx, u)
	})
	return cmd
}

// checkEnforced refuses a space that the application would ignore, under rules in which the replicas accept one.
func checkEnforced(ctx context.Context, client *pbftclient.Client) error {
	m, err := client.Membership(ctx)
	if err != nil {
		return err
	}

	switch c := m.Config; {
	case c.RulesVersion < rules.SpacesSince || c.RulesVersion >= rules.OwnSpacesSince:
		return nil
	case c.StateMachine == "log":
		return &pbftclient.RejectedError{Reason: rules.LogIgnoresSpaces.With()}
	case !rules.RunsPrograms(c.StateMachine, c.RulesVersion):
		return nil
	}

	var source string
	active, err := client.ActiveProgram(ctx)
	if err == nil && active != "" {
		source, err = client.ProgramSource(ctx, active)
	}
	if err == nil && !programapp.ChecksSpaces(source) {
		return &pbftclient.RejectedError{Reason: rules.ProgramIgnoresSpaces.With()}
	}
	return err
}

// A spacePlanner prepares a change to the space with the given prefix.
type spacePlanner func(ctx context.Context, client *pbftclient.Client, prefix string) (*pbftclient.Plan, error)

// changesSpace makes cmd change the space whose prefix is its argument.
func (p *program) changesSpace(cmd *cobra.Command, prepare spacePlanner) {
	o := defineChange(cmd).withReason(cmd)
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		client, err := c.keyedAdmin()
		if err != nil {
			return err
		}
		planning, cancel := c.withTimeout(ctx, changeTimeout)
		defer cancel()
		plan, err := prepare(planning, client, args[0])
		if err != nil {
			return refusedIfDenied(err)
		}

		text := func(e pbftclient.Effect) string {
			if plan.Unneeded {
				return "the space already has these settings"
			}
			alreadyShown := func(line string) bool { return strings.HasPrefix(line, "warning: ") }
			return e.Message + ": " + strings.Join(slices.DeleteFunc(slices.Clone(plan.Changes), alreadyShown), "; ")
		}
		return p.carryOut(ctx, c, &change{Plan: plan, changeOptions: o, timeout: changeTimeout, text: text})
	})
}

func (p *program) spaceListCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the spaces and their usage", Args: cli.Args(0, 0, "no arguments")}
	asJSON := cli.JSONFlag(cmd)
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, _ []string) error {
		client, err := c.admin()
		if err != nil {
			return err
		}
		all, err := client.Spaces(ctx)
		if err != nil {
			return refusedIfDenied(err)
		}
		if *asJSON || len(all) == 0 {
			return p.report(*asJSON, all, []byte("Found no spaces. A key without the read right sees only those that it may "+
				"write.\nIf the cluster has none, whoever may submit may change every key.\n"))
		}
		w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "PREFIX\tWRITERS\tUSED BYTES\tQUOTA\tFULL\tCOMPACT")
		for _, s := range all {
			fmt.Fprintf(w, "%+q\t%s\t%d\t%d\t%d%%\t%t\n", s.Prefix, escape.Printable(strings.Join(s.Writers, ",")),
				s.Used, s.Quota, 100*s.Used/max(s.Quota, 1), s.Compact)
		}
		return w.Flush()
	})
	return cmd
}
