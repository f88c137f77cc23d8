package pbft

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/request"
)

func (p *program) signCommand() *cobra.Command {
	var o submitOptions
	cmd := &cobra.Command{
		Use:   "sign [OP]",
		Short: "Sign one operation and print it as JSON, for POST /v1/submit",
		Long: `sign signs the operation OP, or standard input as it is if OP is - or missing, and
prints what any replica takes at POST /v1/submit:

  ` + p.names.Self + ` sign 'put colour green' |
      curl --cacert cluster.crt -d @- https://HOST:PORT/v1/submit

Whoever has the line can have it executed, but once and as it is. With --number no
replica is asked: the key may be on a machine without a network. curl believes the
replica that answers; submit believes f+1.`,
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
	Op        []byte `json:"op"`
	Signature []byte `json:"signature"`
}

func (p *program) sign(ctx context.Context, c *cluster, o *submitOptions, args []string) error {
	if c.key == nil {
		return cli.Misused(errors.New("requests are not signed in this cluster: set client_auth: " +
			"signature in its configuration, and name it by -c"))
	}
	op, err := p.operation(ctx, args)
	if err != nil {
		return err
	}
	if o.client, err = c.id(o.client); err != nil {
		return err
	}
	if !o.numberGiven {
		if o.number, err = c.freeNumber(ctx, o); err != nil {
			return err
		}
		// The file derives the cluster's id from the addresses, which may have changed since the cluster was created, so ask
		// the replicas.
		if !c.knowsID() {
			if err := c.confirm(ctx); err != nil {
				return err
			}
		}
	}
	g := request.Group{
		Client: o.client, Session: request.SessionOfData(c.cfg.ClusterID, op), // as for any request without a session
		Requests: []request.Request{
			{Number: o.number, Kind: request.KindOperation, Op: op, ClientTime: request.NoClientTime},
		},
	}
	sig := request.SignGroup(crypto.NewSigner(c.key), c.cfg.ClusterID, g.AppendSigned(nil))
	line, err := json.Marshal(signedRequest{o.client, o.number, op, sig[:]})
	if err != nil {
		return err
	}
	return p.print(append(line, '\n'))
}

// freeNumber returns a number that the client has not used.
func (c *cluster) freeNumber(ctx context.Context, o *submitOptions) (uint64, error) {
	s, err := c.session(o.client)
	if err != nil {
		return 0, err
	}
	ctx, cancel := c.withTimeout(ctx, o.timeout)
	defer cancel()
	next, err := s.NextNumber(ctx)
	if err != nil {
		return 0, fmt.Errorf("no free number for client %q, name one by --number: %w", o.client, err)
	}
	return next, nil
}
