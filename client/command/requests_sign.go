package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func (p *program) signCommand() *cobra.Command {
	var o submitOptions
	cmd := &cobra.Command{
		Use:   "sign [OP]",
		Short: "Sign one operation and print it as JSON, for POST /v1/submit",
		Long: `sign signs the operation OP, and prints a body that any replica accepts at
POST /v1/submit. If OP is - or missing, the operation is standard input, as for submit.

Name the write with --idempotency-key, and you can retry it by signing and posting it
again. Anybody who has the body can have the operation executed, but only once and only
unchanged. For retries without an idempotency key, see docs/reference/requests.md#request-numbers.

With --number, sign contacts no replica, so the private key may be kept on a machine
without a network. Note that curl trusts the one replica that answers, whereas submit
waits for f+1.

For example, in the directory of a cluster with keys and a replica at localhost:30000:
  ` + p.names.Self + ` sign --idempotency-key order-19 'put colour green' |
      curl --cacert cluster.crt -d @- https://localhost:30000/v1/submit`,
		Args:    cli.Args(0, 1, "one operation, quoted if it has spaces"),
		PreRunE: o.check,
		RunE:    p.withFile(func(ctx context.Context, c *cluster, args []string) error { return p.sign(ctx, c, &o, args) }),
	}
	o.define(cmd.Flags())
	cli.AlwaysJSON(cmd)
	return cmd
}

// signedRequest is a SubmitRequest with its fields in a readable order.
type signedRequest struct {
	Client    string `json:"client"`
	Number    uint64 `json:"number"`
	Session   uint64 `json:"session,omitempty"`
	Op        []byte `json:"op"`
	Signature []byte `json:"signature"`

	IdempotencyKey string `json:"idempotency_key,omitempty"`
	Since          uint64 `json:"since,omitempty"`
}

func (p *program) sign(ctx context.Context, c *cluster, o *submitOptions, args []string) error {
	if c.key == nil {
		return cli.Misused(errors.New("requests are not signed in this cluster: set client_auth: " +
			"signature in its configuration, and specify that file with -c"))
	}
	op, err := p.operation(ctx, c, o.timeout, args)
	if err != nil {
		return err
	}
	o.client, err = c.id(o.client)
	if err != nil {
		return err
	}
	if !o.numberGiven {
		if err := o.prepare(ctx, c); err != nil {
			return err
		}
		// The file derives the cluster's id from the addresses, which may have changed since the cluster was created, so ask
		// the replicas for the id.
		if !c.knowsID() {
			if err := c.confirm(ctx); err != nil {
				return err
			}
		}
	}
	g := request.Group{
		Client: o.client, Session: request.SignedSession(c.cfg.ClusterID, o.session, op),
		Requests: []request.Request{
			{Number: o.number, Kind: request.KindOperation, Op: op, ClientTime: request.NoClientTime},
		},
	}
	body := signedRequest{Client: o.client, Number: o.number, Session: o.session, Op: op}
	if o.key != "" {
		g.Requests[0].Key = idempotency.Header{Key: idempotency.DigestOf(o.key), Since: o.since}.Bytes()
		body.IdempotencyKey = o.key
		body.Since = o.since
	}

	sig, err := keys.Sign(ctx, c.key, crypto.SignedBytes(c.cfg.ClusterID, crypto.TagGroup, g.AppendSigned(nil)))
	if err != nil {
		return err
	}

	body.Signature = slices.Concat(keys.Public(c.key), sig)
	line, err := json.Marshal(body)
	if err != nil {
		return err
	}
	return p.print(append(line, '\n'))
}

// prepare chooses the number and the session of a new request.
func (o *submitOptions) prepare(ctx context.Context, c *cluster) error {
	s, err := c.session(o.client)
	if err != nil {
		return err
	}

	ctx, cancel := c.withTimeout(ctx, o.timeout)
	defer cancel()
	id, err := s.Prepare(ctx)
	if err != nil {
		return fmt.Errorf("cannot find a free number for client %q: %w\n"+
			"try again, or use --number under a client id whose numbers you always choose yourself", o.client, err)
	}

	o.number = id.Number
	o.session = id.Session
	o.since = id.Since
	return nil
}
