package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func (p *program) receiptCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "receipt CLIENT NUMBER",
		Short: "Print a signed receipt of a request",
		Long: `receipt asks the replicas to sign request NUMBER of a client together with its
result, and prints all of that as one line of JSON. Anybody who has the cluster's
founding file can check it later with "` + p.names.Self + ` verify FILE", without the cluster.

Receipts need replicas with keys. A replica signs one as long as the request is in its
history. The first search of a long history may take a while. A key with the history
right can get the receipts of any client.

A command that writes prints the CLIENT and the NUMBER with --json. For a write through
a proxy, use the proxy's key, and the two numbers in the response's field id.

With --dated, the replicas also sign their clocks, which proves that the request had
been executed by now. If a deadline matters, fetch the receipt before it passes.

Exit codes: 0 signed by at least f+1 replicas; 3 refused; 4 no answer, or no quorum, for
which receipt waits only if --timeout is given; 5 expired, and not in the history; 7 not
executed so far. "` + p.names.Self + ` help all" lists the others.`,
		Args: requestIDArgs,
	}
	dated := cmd.Flags().Bool("dated", false, "also prove by when the request was executed")
	p.runWithTimeout(cmd, time.Minute, "the replicas", func(ctx context.Context, c *cluster, args []string) error {
		return p.receipt(ctx, c, args, *dated)
	})
	cli.AlwaysJSON(cmd)
	return cmd
}

// requestIDArgs checks that a command has been given a client id and a number.
func requestIDArgs(cmd *cobra.Command, args []string) error {
	return cli.Args(2, 2, "a client id and a number")(cmd, splitRequestID(args))
}

// splitRequestID splits a lone argument such as "anna/2 17", which is how programs record a request's id.
func splitRequestID(args []string) []string {
	if len(args) != 1 {
		return args
	}

	space := strings.LastIndexByte(args[0], ' ')
	if space < 0 {
		return args
	}
	return []string{args[0][:space], args[0][space+1:]}
}

// requestID is like parseRequestID, but also accepts the id in a proxy's response if the key is that proxy's.
func (c *cluster) requestID(args []string) (client string, number uint64, err error) {
	client, number, err = parseRequestID(args)
	if err != nil {
		return "", 0, err
	}

	if request.IsChosenBy(c.name, client) {
		client = request.InCluster(c.name, client)
	}
	if err := request.CheckInCluster(client); err != nil {
		return "", 0, cli.Misused(fmt.Errorf("client %w", err))
	}
	return client, number, nil
}

// checkUnfound returns an error if a request that was not found may have been executed all the same. That includes the
// write of a proxy's caller, whose id lacks the name of the proxy's key.
func (c *cluster) checkUnfound(ctx context.Context, client string, number uint64) error {
	if err := request.CheckNotRevocationID(client); err != nil {
		return cli.Misused(err)
	}

	other := request.InCluster(c.name, client)
	if c.key == nil || request.NameOf(client) == c.name {
		return nil
	}
	if c.isAdmin() || request.CheckClient(other) != nil {
		return c.checkGranted(ctx, client)
	}

	s, err := c.session(other)
	if err != nil {
		return err
	}
	switch o, err := s.Outcome(ctx, number); {
	case o.Executed, errors.Is(err, pbftclient.ErrExpired):
		return cli.Misused(fmt.Errorf("client %w", request.OtherForm(client, other, number)))
	case err == nil, errors.As(err, new(*pbftclient.RefusedError)): // This key has not written under that id.
		return c.checkGranted(ctx, client)
	default:
		return err
	}
}

// checkGranted returns an error if the name in a client id has never been granted. Such an id can have written only
// through a proxy, under the name of that proxy.
func (c *cluster) checkGranted(ctx context.Context, client string) error {
	name := request.NameOf(client)
	if name == request.AdminClient {
		return nil
	}
	admin, err := c.admin()
	if err != nil {
		return err
	}

	// Not every key may list the grants, and the replicas' answer about this id is true in any case.
	grants, err := admin.Grants(ctx)
	if err == nil && !slices.ContainsFunc(grants, func(g pbftclient.GrantInfo) bool { return g.Name == name }) {
		return cli.Misused(fmt.Errorf("no client has the name %q; if the id was used at a proxy, write NAME/%s, with "+
			"the name of that proxy", name, client))
	}
	return nil
}

// parseRequestID parses the arguments that requestIDArgs has accepted.
func parseRequestID(args []string) (client string, number uint64, err error) {
	args = splitRequestID(args)
	if err := request.CheckClient(args[0]); err != nil {
		return "", 0, cli.Misused(err)
	}
	number, err = strconv.ParseUint(args[1], 10, 64)
	if err != nil || number > request.MaxNumber {
		return "", 0, cli.Misused(fmt.Errorf("the number must be between 0 and %[2]d, got %[1]q",
			args[1], uint64(request.MaxNumber)))
	}
	return args[0], number, nil
}

// checkQuorum fails at once if no quorum confirms the members, without which the client would trust no signature. A
// user who has given --timeout is willing to wait for one, and only gets a warning.
func (p *program) checkQuorum(ctx context.Context, c *cluster) error {
	if !c.CanChange() {
		return nil
	}
	if err := c.Resolve(ctx, clusterview.AskTimeout); err != nil {
		return err
	}

	switch {
	case c.Unconfirmed == nil, c.denied(), c.Found.Refused: // The refusal is explained later.
		return nil
	case c.timeoutGiven:
		p.warnUnconfirmed(c)
		return nil
	}
	return coded{error: fmt.Errorf("there is no quorum, so no receipt can be made: %w", c.NeedQuorum()), code: exitUnknown}
}

var errStrangersReceipt = errors.New("the cluster refuses this key, which may have been revoked, or not yet granted: " +
	"use the client's current key, or have yours granted under your own name, with the right history (see docs/keys.md)")

// receipt prints a receipt with the signatures of f+1 replicas or more.
func (p *program) receipt(ctx context.Context, c *cluster, args []string, dated bool) error {
	client, number, err := c.requestID(args)
	if err != nil {
		return err
	}
	if c.cfg == nil || !c.cfg.Keyed() {
		return cli.Misused(errors.New("a receipt needs replicas with keys, and the configuration file that lists them (-c)"))
	}
	if err := p.checkQuorum(ctx, c); err != nil {
		return err
	}

	s, err := c.session(client)
	if err != nil {
		return err
	}

	// Even for a dated receipt, this waits for the replicas to search their history, and explains why there is none.
	r, err := s.Receipt(ctx, number)
	if errors.Is(err, pbftclient.ErrNotExecuted) || errors.As(err, new(*pbftclient.RefusedError)) {
		if err := c.checkUnfound(ctx, client, number); err != nil {
			return err
		}
	}

	switch {
	case errors.Is(err, pbftclient.ErrNotExecuted):
		return coded{error: err, code: exitNotExecuted}
	case c.denied() && errors.As(err, new(*pbftclient.RefusedError)):
		// The replicas take the caller for the request's client, and would advise granting that name to an auditor's key.
		return coded{error: errStrangersReceipt, code: exitRefused}
	case err != nil:
		return err
	case dated:
		return p.printDated(ctx, c, s, number)
	}

	_, err = pbftclient.VerifyReceipt(c.file, r)
	p.noteLimits(r, err)
	text, err := pbftclient.MarshalReceipt(r)
	if err != nil {
		return err
	}
	return cli.WriteJSON(p.stdout, json.RawMessage(text))
}

// noteLimits says what a new receipt cannot do. verdict is the outcome of verifying it with the user's file.
func (p *program) noteLimits(r *pbftv1.Receipt, verdict error) {
	if verdict != nil {
		p.names.Notef(p.stderr, "%s is out of date, and does not verify this receipt; keep it with what \"%s\" prints",
			p.options.config, p.line("member", "list", "--file"))
	}
	if request.LacksResult(r.GetTombstone().GetDigest()) {
		p.names.Notef(p.stderr, "the history lacks the result, so the receipt proves only that the request was executed")
	}
}
