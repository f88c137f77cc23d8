package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func (p *program) memberCommand() *cobra.Command {
	return withCommands(&cobra.Command{
		Use:   "member",
		Short: "List, add, remove, replace and move replicas, and change shared settings",
		Long: `member changes the cluster while it is running. All replicas switch to the change at
the same point, which begins a new epoch. Changes need an administrator's key, and
are refused if they would leave the cluster without a quorum. With --write, each
command also updates the configuration file. With --dry-run, it only checks the
change and shows what it would do.

If admin_quorum is above 1, a command only proposes its change. It prints the id that
the other administrators must approve, and exits with code 10 unless --wait is given.`,
	}, p.memberListCommand(), p.memberAddCommand(), p.memberRemoveCommand(), p.memberReplaceCommand(),
		p.memberMoveCommand(), p.memberKeyCommand(), p.memberRekeyCommand(), p.memberSetCommand())
}

// withCommands completes a command that only groups others.
func withCommands(cmd *cobra.Command, commands ...*cobra.Command) *cobra.Command {
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return cli.Misused(fmt.Errorf("unknown command %q; the commands are %s", args[0], commandNames(cmd)))
		}
		return cli.Misused(fmt.Errorf("%s needs a command; the commands are %s", cmd.Name(), commandNames(cmd)))
	}
	cmd.RunE = func(*cobra.Command, []string) error { return nil }
	cmd.AddCommand(commands...)
	return cmd
}

// An editor holds what is specific to one of the commands that change the members or the settings.
type editor struct {
	parse func(args []string) (pbftclient.Edit, error)

	// advise, if it is not nil, returns what the administrator must do once the change has taken effect.
	advise func(x *pbftclient.Plan, args []string) string

	// unneeded reports an edit that changes nothing. If it is empty, such an edit is an error.
	unneeded string
}

// editCommand adds the flags and the implementation to a command that changes the members or the settings.
func (p *program) editCommand(cmd *cobra.Command, e editor) *cobra.Command {
	o := defineMemberChange(cmd).withReason(cmd)
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		if !c.CanChange() {
			return errCannotChange
		}
		edit, err := e.parse(args)
		if err := cmp.Or(p.checkWrite(o.writes()), err); err != nil {
			return err
		}
		client, err := c.admin()
		if err != nil {
			return err
		}
		plan, err := client.PlanEdit(ctx, edit, o.force)
		if err != nil {
			return refusedIfDenied(err)
		}
		x := &change{Plan: plan, changeOptions: o, timeout: changeTimeout, text: messageOf}
		if plan.Unneeded && e.unneeded != "" {
			x.text = func(pbftclient.Effect) string { return e.unneeded }
			return p.carryOut(ctx, c, x)
		}
		if plan.Unneeded { // Unlike a redundant grant, a redundant edit has always been an error.
			if *o.json {
				_ = cli.WriteJSON(p.stdout, x.report(pbftclient.Effect{}, nil)) // The command fails in any case.
			}
			return errors.New("nothing would change")
		}
		asked := slices.ContainsFunc(args, func(arg string) bool { return strings.Contains(arg, rules.RulesVersionName) })
		if v := plan.After.RulesVersion; v > plan.Before.RulesVersion && !asked {
			p.names.Notef(p.stderr, "this change needs newer rules, so it also raises rules_version to %d", v)
		}
		p.warnUnknownHosts(ctx, plan)
		if e.advise != nil {
			x.then = e.advise(plan, args)
		}
		return p.carryOut(ctx, c, x)
	})
	return cmd
}

// messageOf returns the cluster's own answer to a request.
func messageOf(e pbftclient.Effect) string { return e.Message }

func (p *program) memberAddCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add HOST[:PORT] KEY",
		Short: "Add a replica",
		Long: `add makes the replica at HOST:PORT a member. KEY is what "` + p.names.Other + ` key FILE" prints on
its host. The replica gets its vote automatically once it has fetched the state, and
does not count towards quorums until then. It takes the lowest free index, which may
be that of a removed replica.

To replace a replica, use "` + p.names.Self + ` member replace" instead. A fifth replica raises the
quorum to four, so the cluster would stop with the organisation that holds two.`,
		Args: cli.Args(2, 2, "an address and a key"),
	}
	peerPort := cmd.Flags().Uint16("peer-port", 0,
		"the `PORT` at which the other replicas connect (default: the port plus 100)")
	owner := cmd.Flags().String("org", "", "the `NAME` of the organisation that the replica belongs to")
	return p.editCommand(cmd, editor{advise: p.howToStart, parse: func(args []string) (pbftclient.Edit, error) {
		if cmd.Flags().Changed("org") {
			return pbftclient.AddReplicaTo(*owner, args[0], args[1], int(*peerPort)), nil
		}
		return pbftclient.AddReplica(args[0], args[1], int(*peerPort)), nil
	}})
}

// howToStart returns instructions for starting a new replica on its host.
func (p *program) howToStart(x *pbftclient.Plan, _ []string) string {
	return fmt.Sprintf(`Start replica %d on its host. First create its configuration file here:

  %s > new.yaml

Copy new.yaml to that host as pbft.yaml, put the key beside it as replica.pem, and run:

  %[3]s -c pbft.yaml

If the cluster runs an application of your own, start its server instead.
%[4]s`, x.Replica, p.line("member", "list", "--file"), p.names.Other, p.howToRenewCerts())
}

func (p *program) howToRenewCerts() string {
	return fmt.Sprintf("Once it is running, \"%s\" renews the certificates for curl and Prometheus.",
		p.line("certs", "cluster.crt"))
}

func (p *program) memberRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove INDEX",
		Short: "Remove a replica",
		Long: `remove takes a replica out of the cluster. The replica stops by itself, and its data
may then be deleted. The other replicas keep their indexes.`,
		Args: cli.Args(1, 1, "an index"),
	}
	return p.editCommand(cmd, editor{parse: func(args []string) (pbftclient.Edit, error) {
		i, err := parseIndex(args[0])
		return pbftclient.RemoveReplica(i), err
	}})
}

func (p *program) memberReplaceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replace INDEX HOST[:PORT] KEY",
		Short: "Put another host in a replica's place",
		Long: `replace gives a replica's place to the one at HOST:PORT, whose public key is KEY. The
old replica stops by itself if it is still running. Until the new one has fetched the
state, it counts as faulty, so the change is refused unless the others form a quorum.
For a replica that keeps its key and its data, use "` + p.names.Self + ` member move".`,
		Args: cli.Args(3, 3, "an index, an address and a key"),
	}
	peerPort := cmd.Flags().Uint16("peer-port", 0, "the `PORT` at which the other replicas connect "+
		"(default: the old one if the port stays the same, otherwise the port plus 100)")
	return p.editCommand(cmd, editor{advise: p.howToReplace, parse: func(args []string) (pbftclient.Edit, error) {
		i, err := parseIndex(args[0])
		return pbftclient.ReplaceReplica(i, args[1], args[2], int(*peerPort)), err
	}})
}

// howToReplace is like howToStart, but allows for a replica that has moved before the cluster records its address.
func (p *program) howToReplace(x *pbftclient.Plan, args []string) string {
	i := x.Replica
	start := p.howToStart(x, args)
	if x.Before.Nodes[i].Key != x.After.Nodes[i].Key {
		return start
	}

	return fmt.Sprintf("If replica %d is already running at its new address, skip the steps for starting it.\n%s",
		i, start)
}

func (p *program) memberKeyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "key INDEX [KEY]",
		Short: "Switch a replica to a new key",
		Long: `key switches a replica to its next key. The operator first runs "` + p.names.Self + ` member rekey"
on the replica's host, which prints KEY and later completes the change there. You and
the approvers are warned if the running replica lacks that key, and would stop.

If the replica's key is lost or has leaked, use "` + p.names.Self + ` member replace" instead.`,
		Args: cli.Args(1, 2, "an index and an optional key"),
	}
	return p.editCommand(cmd, editor{advise: p.howToChangeKey, parse: func(args []string) (pbftclient.Edit, error) {
		i, err := parseIndex(args[0])
		if len(args) == 1 {
			return pbftclient.ChangeKey(i, ""), err
		}
		if args[1] == "" { // A script with an empty variable must not end up trusting the replica's own word.
			err = cli.Misused(errors.New("KEY is empty"))
		}
		return pbftclient.ChangeKey(i, args[1]), err
	}})
}

// howToChangeKey returns instructions for completing a change of key. It warns if the key came from the replica.
func (p *program) howToChangeKey(x *pbftclient.Plan, args []string) string {
	i := x.Replica
	if len(args) == 1 {
		p.names.Notef(p.stderr, "replica %d says that its next key is %s; to be sure of it, get it from the operator "+
			"and pass it as KEY", i, x.After.Nodes[i].Key)
	}
	if x.NeedsStart {
		return fmt.Sprintf("Start replica %d again, with the new key in its key file.\n%s", i, p.howToRenewCerts())
	}
	return fmt.Sprintf("Replica %d now uses its next key. If its host still has the file that ends in .next, "+
		"\"%s member rekey\" completes the change there.", i, p.names.Self)
}

func (p *program) memberSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set NAME=VALUE…",
		Short: "Change settings on which all replicas agree",
		Long: `set changes settings that all replicas must agree on, such as max_clients=20000. The
cluster stores the new values, so the configuration files may keep the old ones.
admins=KEY,KEY sets the administrators, and admin_quorum=N says how many of them must
approve each later change and grant. The list must keep the caller or, in a proposal,
admin_quorum of the current administrators. If the list grows while admin_quorum is 1,
and you do not name that setting, it rises to a quorum, such as 3 of 4. For two
administrators, you must name it.

rules_version and app_version can only be raised. That needs the support of every
voter or, with --force, of a quorum.`,
		Args: cli.Args(1, 100, "between 1 and 100 settings"),
	}
	return p.editCommand(cmd, editor{parse: func(args []string) (pbftclient.Edit, error) {
		values := make([]config.Value, len(args))
		for i, arg := range args {
			name, value, ok := strings.Cut(arg, "=")
			if !ok {
				return pbftclient.Edit{}, cli.Misused(fmt.Errorf("each setting must have the form NAME=VALUE, got %q", arg))
			}
			values[i] = config.Value{Name: strings.TrimSpace(name), Value: value}
		}
		return pbftclient.SetValues(values...), nil
	}})
}

func parseIndex(arg string) (int, error) {
	i, err := strconv.Atoi(arg)
	if err != nil {
		return 0, cli.Misused(fmt.Errorf("INDEX must be a number from the first column of \"member list\", got %q", arg))
	}
	return i, nil
}
