package pbft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cmd/cli"
)

func (p *program) outcomeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "outcome CLIENT NUMBER",
		Short: "Show what became of a request",
		Long: `outcome asks all replicas what became of request NUMBER of a client, and prints what
f+1 of them agree on: its status, the number n of the batch that executed it, and
its result. The result is shown as result_base64 unless it is one line of printable
text. It takes a quorum to confirm that a request has not been executed.

If several commands or programs share the client id, the request with that number may
not be yours. To be sure, repeat the submit command with --number.

The command orders nothing. If clients have keys, it needs the client's own key or
the history right.

Exit codes: 0 executed; 3 refused; 4 too few replicas agree within the timeout;
5 expired, so the replicas no longer know whether it was executed; 7 not executed so
far. "` + p.names.Self + ` --help" lists the others.`,
		Args: cli.Args(2, 2, "a client id and a number"),
	}
	asJSON := cli.JSONFlag(cmd)
	p.runWithTimeout(cmd, 10*time.Second, "the replicas", func(ctx context.Context, c *cluster, args []string) error {
		id, number, err := parseRequestID(args)
		if err != nil {
			return err
		}
		return p.outcome(ctx, c, id, number, *asJSON)
	})
	return cmd
}

func (p *program) outcome(ctx context.Context, c *cluster, id string, number uint64, asJSON bool) error {
	s, err := c.session(id)
	if err != nil {
		return err
	}
	o, err := s.Outcome(ctx, number)
	expired := errors.Is(err, pbftclient.ErrExpired)
	if err != nil && !expired {
		return err
	}
	out := requestJSON{Status: "not_executed", Client: id, Number: &number}
	if expired {
		out.Status = "expired"
	} else if o.Executed {
		out.Status, out.N, out.resultJSON = "executed", o.N, resultAsJSON(o.Value, o.Gone, o.Digest[:])
	}
	if err := p.report(asJSON, out, describeOutcome(&o)); err != nil {
		return err
	}
	switch {
	case expired:
		return fmt.Errorf("request %d of client %q: %w\n\"%s\" shows whether it was executed, unless its batch is missing "+
			"there; sending it again can execute it twice",
			number, id, err, p.line("dump"))
	case !o.Executed:
		return coded{fmt.Errorf("request %d of client %q has not been executed so far; if it was sent, it may still "+
			"be\n\"%s\" with the same operation settles the matter, because only one of the two can be executed",
			number, id, p.line("submit", "--client", id, "--number", number)), exitNotExecuted}
	}
	return nil
}

func describeOutcome(o *pbftclient.Outcome) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "status: %s\n", o.Status)
	if o.Executed {
		fmt.Fprintf(&b, "n: %d\n", o.N)
	}
	switch {
	case !o.Executed:
	case o.Gone:
		fmt.Fprintln(&b, "result: not kept any more")
	default:
		describeBytes(&b, "result", o.Value)
	}
	return b.Bytes()
}
