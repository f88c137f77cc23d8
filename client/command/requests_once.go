package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
)

// This file implements the flag by which the commands that write take an idempotency key.

const keyFlag = "idempotency-key"

// checkIdempotencyKey validates the flag. An empty key is more often an unset variable than a wish to have none.
func (o *submitOptions) checkIdempotencyKey(cmd *cobra.Command) error {
	switch err := idempotency.CheckKey(o.key); {
	case !cmd.Flags().Changed(keyFlag):
		return nil
	case err != nil:
		return cli.Misused(fmt.Errorf("--%s %w", keyFlag, err))
	case o.read:
		return cli.Misused(fmt.Errorf("a read can always be repeated, so it takes no --%s", keyFlag))
	case o.numberGiven:
		return cli.Misused(fmt.Errorf("--%s and --number both name the write: leave --number out", keyFlag))
	}
	return nil
}

// orderOnce is the part of order for an operation with an idempotency key. The client id that it returns is that of
// the first execution.
func (o *submitOptions) orderOnce(
	ctx context.Context, c *cluster, op []byte,
) (client string, r pbftclient.Result, err error) {
	client = o.client
	if c.isAdmin() && client == "" {
		admin, err := c.keyedAdmin()
		if err != nil {
			return "", r, err
		}
		if client, err = admin.AdminID(ctx); err != nil {
			return "", r, err
		}
	}

	s, err := c.session(client)
	if err != nil {
		return "", r, err
	}

	r, err = s.SubmitOnce(ctx, o.key, op)
	if refused, ok := errors.AsType[*pbftclient.RefusedError](err); ok && errors.Is(err, pbftclient.ErrKeysFull) {
		err = errors.New(refused.Message) // Unlike other refusals, this one passes.
	}

	o.repeated = r.Repeated
	return cmp.Or(r.Client, s.ID()), r, err
}

// explainRepeat extends the application's error if an earlier command has caused it. The user may have removed the
// cause since, and would otherwise think that this had not helped.
func (o *submitOptions) explainRepeat(err error) error {
	if c, ok := errors.AsType[coded](err); ok && c.code == exitApplication && o.repeated {
		return fmt.Errorf("%w\n%s", err, idempotency.ExplainReplayed)
	}
	return err
}

// errGone returns the error for a write that was executed, but whose result cannot be printed.
func errGone(client string, r *pbftclient.Result) error {
	advice := "the application may have accepted or refused it, so check its state before you send it as a new write"
	if len(r.Beginning) > 0 {
		advice = fmt.Sprintf("only its beginning is left: %s...",
			escape.Printable(string(idempotency.WholeCharacters(r.Beginning))))
	}
	return fmt.Errorf("request %d of client %q was executed as part of batch %d, but its result is no longer kept\n%s",
		r.Number, client, r.N, advice)
}

// repeatedJSON returns the value of the field "repeated", which only a write with a key has.
func (o *submitOptions) repeatedJSON() *bool {
	if o.key == "" {
		return nil
	}
	return &o.repeated
}
