package pbft

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func (p *program) signCommand() *cobra.Command {
	var o submitOptions
	cmd := &cobra.Command{
		Use:   "sign [OP]",
		Short: "Sign one operation and print it as JSON, for POST /v1/submit",
		Long: `sign signs the operation OP, and prints a body that any replica accepts at
POST /v1/submit. If OP is - or missing, the operation is all of standard input.

Anybody who has that body can have the operation executed, but only once and only
unchanged. With --number, sign contacts no replica, so the key may be kept on a
machine without a network. Note that curl trusts the one replica that answers,
whereas submit waits for f+1.

For example, in the directory of a cluster with keys and a replica at localhost:30000:
  ` + p.names.Self + ` sign 'put colour green' |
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
	Op        []byte `json:"op"`
	Signature []byte `json:"signature"`
}

func (p *program) sign(ctx context.Context, c *cluster, o *submitOptions, args []string) error {
	if c.key == nil {
		return cli.Misused(errors.New("requests are not signed in this cluster: set client_auth: " +
			"signature in its configuration, and specify that file with -c"))
	}
	op, err := p.operation(ctx, args)
	if err != nil {
		return err
	}
	o.client, err = c.id(o.client)
	if err != nil {
		return err
	}
	if !o.numberGiven {
		o.number, err = c.freeNumber(ctx, o)
		if err != nil {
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
		Client: o.client, Session: request.SessionOfData(c.cfg.ClusterID, op), // as for any sessionless request
		Requests: []request.Request{
			{Number: o.number, Kind: request.KindOperation, Op: op, ClientTime: request.NoClientTime},
		},
	}
	sig, err := keys.Sign(ctx, c.key, crypto.SignedBytes(c.cfg.ClusterID, crypto.TagGroup, g.AppendSigned(nil)))
	if err != nil {
		return err
	}
	line, err := json.Marshal(signedRequest{o.client, o.number, op, slices.Concat(keys.Public(c.key), sig)})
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
		return 0, fmt.Errorf("cannot find a free number for client %q, so specify one with --number: %w", o.client, err)
	}
	return next, nil
}
