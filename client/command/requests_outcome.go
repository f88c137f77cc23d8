package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func (p *program) outcomeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "outcome CLIENT NUMBER",
		Short: "Show what became of a request",
		Long: `outcome asks all replicas what became of request NUMBER of a client, and prints what
f+1 of them agree on: its status, the number n of the batch that executed it, and
its result. The result is shown as result_base64 unless it is one line of printable
text. It takes a quorum to confirm that a request has not been executed.

If several processes share the client id, the request with that number may not be
yours. Add the --session that was printed for it, to ask about yours alone.

The command orders nothing. If clients have keys, it needs the client's own key or
the history right.

Exit codes: 0 executed; 3 refused; 4 too few replicas agree within the timeout;
5 expired, so the replicas no longer know whether it was executed; 6 the request
with that --session will never be executed; 7 not executed.
"` + p.names.Self + ` help all" lists the others.`,
		Args: requestIDArgs,
	}
	var id pbftclient.RequestID
	defineRetryFlags(cmd.Flags(), &id.Session, &id.Since)
	asJSON := cli.JSONFlag(cmd)

	p.runWithTimeout(cmd, 10*time.Second, "the replicas", func(ctx context.Context, c *cluster, args []string) error {
		var err error
		if id.Client, id.Number, err = c.requestID(args); err != nil {
			return err
		}
		if err := checkSince(id.Session, id.Since); err != nil {
			return err
		}
		return p.outcome(ctx, c, id, *asJSON)
	})
	return cmd
}

func (p *program) outcome(ctx context.Context, c *cluster, id pbftclient.RequestID, asJSON bool) error {
	s, err := c.session(id.Client)
	if err != nil {
		return err
	}
	o, err := s.OutcomeOf(ctx, id)
	if (err == nil && !o.Executed) || errors.As(err, new(*pbftclient.RefusedError)) {
		if err := c.checkUnfound(ctx, id.Client, id.Number); err != nil {
			return err
		}
	}

	expired := errors.Is(err, pbftclient.ErrExpired)
	if err != nil && !expired {
		return err
	}

	out := requestJSON{Status: "not_executed", Client: id.Client, Number: &id.Number, Lost: o.Lost}
	if expired {
		out.Status = "expired"
	} else if o.Executed {
		out.Status = "executed"
		out.N = o.N
		out.resultJSON = resultAsJSON(o.Value, o.Gone, o.Digest[:])
	}
	if err := p.report(asJSON, out, describeOutcome(&o)); err != nil {
		return err
	}

	name := fmt.Sprintf("request %d of client %q", id.Number, id.Client)
	switch {
	case expired:
		return p.howToFindOut(fmt.Errorf("%s: %w", name, err))
	case o.Executed:
		return nil
	case o.Lost && id.Session != 0:
		return coded{
			error: fmt.Errorf("%s was not executed, and never will be: its number is used or closed", name),
			code:  exitReused,
		}
	case o.Lost:
		return coded{
			error: fmt.Errorf("%s was not executed, and never will be: its number is closed", name),
			code:  exitNotExecuted,
		}
	}

	advice := "to settle the matter, repeat the command that sent it with: " + retryFlags(id)
	if request.NameOf(id.Client) == request.AdminClient {
		advice = "if it was an administrative change, run its command again, which starts from the current state\n" +
			"otherwise, " + advice
	}
	return coded{
		error: fmt.Errorf("%s has not been executed so far; if it was sent, it may still be\n%s", name, advice),
		code:  exitNotExecuted,
	}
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
