package command

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
)

func (p *program) orgCommand() *cobra.Command {
	remove := p.editCommand(&cobra.Command{
		Use:   "remove NAME",
		Short: "Remove an organisation with its replicas, its administrators and its clients",
		Args:  cli.Args(1, 1, "the name of an organisation"),
	}, editor{parse: func(args []string) (pbftclient.Edit, error) { return pbftclient.RemoveOrganisation(args[0]), nil }})
	name := p.editCommand(&cobra.Command{
		Use:   "name NAME=INDEX,KEY…",
		Short: "Assign replicas (by index) and administrators (by key) to organisations",
		Args:  cli.Args(1, 2*config.MaxNodes, "an entry for each organisation to be named"),
	}, editor{parse: func(args []string) (pbftclient.Edit, error) { return pbftclient.NameOrganisations(args...), nil }})
	return withCommands(&cobra.Command{
		Use:   "org",
		Short: "List, add, remove and name organisations",
		Long: `org changes everything that an organisation holds in a single proposal, and keeps
admin_quorum at a quorum of the administrators. "` + p.names.Self + ` grants" shows the
organisations' clients.`,
	}, p.orgListCommand(), p.orgAddCommand(), remove, name)
}

func (p *program) orgAddCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add FILE",
		Short: `Add an organisation from the output of "` + p.names.Other + ` describe"`,
		Args:  cli.Args(1, 1, "the file with the newcomer's description"),
	}
	name := cmd.Flags().String("name", "", "the `NAME` of the organisation, if its description has none")
	replaces := cmd.Flags().String("replace", "", "remove the organisation with this `NAME` in the same change")
	advise := func(*pbftclient.Plan, []string) string {
		return fmt.Sprintf("Send the newcomer cluster.crt and, as pbft.yaml, the output of \"%s\".\n"+
			"It puts both beside its keys, and runs \"%s -c pbft.yaml\".", p.line("member", "list", "--file"), p.names.Other)
	}
	return p.editCommand(cmd, editor{advise: advise, parse: func(args []string) (pbftclient.Edit, error) {
		text, err := cli.ReadInput(args[0], p.stdin, founding.MaxFile)
		return pbftclient.AddOrganisation(text, *name, *replaces), err
	}})
}
