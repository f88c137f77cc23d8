package pbft

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/clusterview"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/wire"
)

func (p *program) receiptCommand() *cobra.Command {
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "receipt CLIENT NUMBER",
		Short: "Print a signed receipt of a request",
		Long: `receipt asks the replicas to sign what request NUMBER of a client was, and what
its result is. It prints the signatures with both, as one line of JSON. Whoever
has the replicas' keys can check that later, without the cluster:
"` + p.names.Self + ` verify FILE". It needs replicas with keys. They answer as long as they
know the outcome of the request, and have its batch in their history. A key with
the right read gets the receipts of any client.

Exit codes: 0 signed by f+1 replicas or more, 3 refused, 5 expired: too old for
a receipt, 7 not executed so far; the others as "` + p.names.Self + ` --help" has them.`,
		Args:    cli.Args(2, 2, "a client id and a number"),
		PreRunE: func(*cobra.Command, []string) error { return checkTimeout(timeout) },
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			client, number, err := parseRequestID(args)
			if err != nil {
				return err
			}
			ctx, cancel := c.withTimeout(ctx, timeout)
			defer cancel()
			return p.receipt(ctx, c, client, number)
		}),
	}
	cmd.Flags().DurationVar(&timeout, "timeout", 10*time.Second, "how long to wait for the replicas, `DURATION`")
	cli.AlwaysJSON(cmd)
	return cmd
}

// parseRequestID parses a client id and a number.
func parseRequestID(args []string) (client string, number uint64, err error) {
	if err := request.CheckClient(args[0]); err != nil {
		return "", 0, cli.Misused(err)
	}
	number, err = strconv.ParseUint(args[1], 10, 64)
	if err != nil || number > request.MaxNumber {
		return "", 0, cli.Misused(fmt.Errorf("number %q: allowed are 0 to %d", args[1], uint64(request.MaxNumber)))
	}
	return args[0], number, nil
}

// receipt prints a receipt with the signatures of f+1 replicas or more.
func (p *program) receipt(ctx context.Context, c *cluster, client string, number uint64) error {
	if c.cfg == nil || !c.cfg.Keyed() {
		return cli.Misused(errors.New("a receipt needs replicas with keys, and the configuration that names them (-c)"))
	}
	s, err := c.session(client)
	if err != nil {
		return err
	}
	r, err := s.Receipt(ctx, number)
	if errors.Is(err, pbftclient.ErrNotExecuted) {
		return coded{err, exitNotExecuted}
	}
	if err != nil {
		return err
	}
	if _, err := pbftclient.VerifyReceipt(c.file, r); err != nil || r.GetEpoch() > c.file.Epoch && c.hasOtherKeys(ctx) {
		p.names.Notef(p.stderr, "%s is out of date, and may not verify this receipt; keep it with what \"%s\" prints",
			p.options.config, p.line("member", "list", "--file"))
	}
	text, err := wire.Marshaler{}.Marshal(r)
	if err != nil {
		return err
	}
	return cli.WriteJSON(p.stdout, json.RawMessage(text))
}

// hasOtherKeys reports whether the replicas' keys have changed since the file was written.
func (c *cluster) hasOtherKeys(ctx context.Context) bool {
	own := c.Known.Anchor().Keys
	return c.Resolve(ctx, clusterview.AskTimeout) == nil && !slices.EqualFunc(own, c.Known.Anchor().Keys, slices.Equal)
}
