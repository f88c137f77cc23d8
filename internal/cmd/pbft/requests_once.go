package pbft

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cmd/cli"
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
	if errors.Is(err, pbftclient.ErrKeysFull) { // Unlike other refusals, this one passes.
		err = errors.New(idempotency.ExplainFull)
	}

	o.repeated = r.Repeated
	return cmp.Or(r.FirstClient, s.ID()), r, err
}

// repeatedJSON returns the value of the field "repeated", which only a write with a key has.
func (o *submitOptions) repeatedJSON() *bool {
	if o.key == "" {
		return nil
	}
	return &o.repeated
}

// withRepeated adds that field to the JSON of a command.
func (o *submitOptions) withRepeated(fields map[string]any) map[string]any {
	if o.key != "" {
		fields["repeated"] = o.repeated
	}
	return fields
}
