package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/internal/health"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// The cluster's record is the source of the addresses in every file that a command writes. This file holds the command
// that changes the record, and the checks for a record or a file that has fallen behind.

func (p *program) memberMoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "move [INDEX=HOST[:PORT]…]",
		Short: "Give replicas new addresses",
		Long: `move records new addresses for any number of replicas, in a single change. The replicas
keep their keys and their data. One that still runs at its old address stops by itself,
so the others must form a quorum.

Without arguments, move records the addresses in the configuration file, as far as the
replicas already use them. That completes a change of all addresses (docs/production.md#network).`,
		Args: cli.Args(0, config.MaxNodes, "at most one address for each replica"),
	}
	peerPort := cmd.Flags().Uint16("peer-port", 0, "the `PORT` at which the other replicas connect "+
		"(default: the old one if the port stays the same, otherwise the port plus 100)")

	return p.editCommand(cmd, editor{
		parse:    func(args []string) (pbftclient.Edit, error) { return parseMoves(args, int(*peerPort)) },
		advise:   p.howToMove,
		unneeded: "nothing has changed, because the cluster has no new addresses to record",
	})
}

func parseMoves(args []string, peerPort int) (pbftclient.Edit, error) {
	if len(args) == 0 && peerPort != 0 {
		return pbftclient.Edit{}, cli.Misused(errors.New("--peer-port applies only to addresses on the command line"))
	}
	if len(args) == 0 {
		return pbftclient.RecordAddresses(), nil
	}

	moves := make([]pbftclient.Move, len(args))
	for k, arg := range args {
		index, addr, ok := strings.Cut(arg, "=")
		if !ok {
			return pbftclient.Edit{}, cli.Misused(fmt.Errorf("each move must have the form INDEX=HOST:PORT, got %q", arg))
		}

		i, err := parseIndex(strings.TrimSpace(index))
		if err != nil {
			return pbftclient.Edit{}, err
		}
		moves[k] = pbftclient.Move{Index: i, Addr: strings.TrimSpace(addr), PeerPort: peerPort}
	}
	return pbftclient.MoveReplicas(moves...), nil
}

// howToMove returns instructions for the replicas that do not run at their new addresses yet.
func (p *program) howToMove(x *pbftclient.Plan, _ []string) string {
	if !x.NeedsStart {
		return ""
	}
	return fmt.Sprintf("Move each replica's key file and data directory to its new host, and leave no copy behind.\n"+
		"If there are files named voted-* beside the key, move them too: they record what it has signed.\n"+
		"Start it there, with the output of \"%s\" as its pbft.yaml.\n%s",
		p.line("member", "list", "--file"), p.howToRenewCerts())
}

// checkAddresses fails if a file that is about to be written has a recorded address which the replicas no longer use.
func (c *cluster) checkAddresses(ctx context.Context, file *config.Config) error {
	if !c.Known.Changed() {
		return nil // The cluster has recorded no addresses yet.
	}

	// A replica that has just been silent would only delay the command.
	view := c.View
	view.Conns = slices.Clone(view.Conns)
	for i, response := range c.Found.Responses {
		if response == nil && i < len(view.Conns) {
			view.Conns[i] = nil
		}
	}

	var replicas []health.Replica
	for i, answer := range clusterview.AskAll(ctx, &view, clusterview.GetStatus) {
		replicas = append(replicas, health.Replica{Index: i, Claim: answer.Value, Err: answer.Err})
	}

	stale := health.Examine(&c.View, replicas).StaleAddresses()
	for i := range stale.All() {
		if i < len(file.Nodes) && file.Nodes[i].PeerAddr() == c.Known.Replicas()[i].PeerAddr {
			return fmt.Errorf("no file was written, because %s", health.DescribeStale(stale))
		}
	}
	return nil
}

// compareAddresses returns the members for which the configuration file and the cluster have different addresses. Those
// in outdated have moved since the file was written, and those in own have an address that the cluster never had.
func (c *cluster) compareAddresses() (outdated, own quorum.Set) {
	if c.file == nil || c.Found.Cluster == nil || c.Unconfirmed != nil || !c.CanChange() {
		return 0, 0
	}
	latest, err := c.Found.Latest()
	if err != nil {
		return 0, 0
	}

	agreed := latest.Config.Nodes
	for i, n := range c.file.Nodes[:min(len(c.file.Nodes), len(agreed))] {
		switch {
		case n.Removed, agreed[i].Removed, samePlace(n, agreed[i]):
		case c.hasOwnAddress(i):
			own = own.With(i)
		case c.own[i] == n.Addr(): // With --replicas, the file's address is not used.
			outdated = outdated.With(i)
		}
	}
	return outdated, own
}

// hasOwnAddress reports whether the command prefers the file's address for a replica to the recorded one.
func (c *cluster) hasOwnAddress(i int) bool {
	routes := c.Known.Routes(i)
	return len(routes) > 0 && routes[0].Addr == c.own[i] && routes[0].PeerAddr == c.file.Nodes[i].PeerAddr()
}

func samePlace(a, b config.Node) bool { return a.Addr() == b.Addr() && a.PeerPort == b.PeerPort }

// addressNotes says how the addresses in the configuration file differ from the cluster's. It leaves out the replicas
// whose record is stale, because the diagnosis has a warning about those.
func (c *cluster) addressNotes(diagnosis *health.Cluster) (lines []string) {
	outdated, own := c.compareAddresses()
	own &^= diagnosis.StaleAddresses()

	if outdated != 0 {
		lines = append(lines, fmt.Sprintf("warning: %s has an old address for %s; \"pbft member list --write\" updates it",
			c.path, quorum.Names(outdated)))
	}
	if own != 0 {
		lines = append(lines, fmt.Sprintf("%s and the cluster have different addresses for %s; unless the file names a "+
			"tunnel, correct it, or record the move with \"pbft member move INDEX=HOST:PORT\"",
			c.path, quorum.Names(own)))
	}
	return lines
}
