package pbft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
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
know the outcome of the request, and have its batch in their history.

Exit codes: 0 signed by f+1 replicas or more, 5 expired: too old for a receipt,
7 not executed so far; the others as "` + p.names.Self + ` --help" has them.`,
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
	return cmd
}

// receiptPause is the time between two rounds of questions.
const receiptPause = 100 * time.Millisecond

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
	if o, err := s.Outcome(ctx, number); err != nil {
		return err
	} else if !o.Executed {
		return coded{fmt.Errorf("request %d of client %q was not executed so far", number, client), exitNotExecuted}
	}
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.Receipt, error) {
		x, err := pbftv1.NewReceiptServiceClient(g).GetReceipt(ctx, &pbftv1.GetReceiptRequest{Client: client, Number: number})
		return x.GetReceipt(), err
	}
	for {
		if err := c.confirm(ctx); err != nil {
			return err
		}
		r, err := c.merge(askAll(ctx, c, ask))
		if err == nil {
			if own, _ := keysOf(c.file); !slices.EqualFunc(own, c.known.Anchor().Keys, slices.Equal) || c.file.ClusterID != c.cfg.ClusterID {
				fmt.Fprintf(p.stderr, "%s: %s is out of date, and may not verify this receipt; keep it with what \"%s\" prints\n",
					p.names.Short, p.options.config, p.line("member", "list", "--file"))
			}
			text, err := wire.Marshaler{}.Marshal(r)
			if err != nil {
				return err
			}
			return p.print(append(text, '\n'))
		}
		select {
		case <-time.After(receiptPause): // some have not executed it yet, or are in the next epoch already
		case <-ctx.Done():
			return err
		}
	}
}

// merge returns the receipt that f+1 replicas or more signed, with all their signatures.
func (c *cluster) merge(answers []answer[*pbftv1.Receipt]) (*pbftv1.Receipt, error) {
	keys := c.known.Anchor().Keys
	var errs []error
	same := map[string]*pbftv1.Receipt{} // by what was signed
	for i, a := range answers {
		signed := ""
		if a.err == nil {
			signed, a.err = c.signedBy(i, keys[i], a.value)
		}
		if a.err != nil {
			errs = append(errs, fmt.Errorf("replica %d: %w", i, a.err))
			continue
		}
		r := same[signed]
		if r == nil {
			same[signed] = a.value
			continue
		}
		r.Signatures = append(r.Signatures, a.value.GetSignatures()...)
		if r.GetTombstone() != nil && a.value.GetTombstone() == nil {
			r.Result, r.Tombstone = a.value.GetResult(), nil
		}
	}
	noVote := func(s *pbftv1.ReceiptSignature) bool { return !c.votes(int(s.GetReplica())) }
	for _, r := range same { //maporder: with f+1 correct signers there is only one
		if voters := slices.DeleteFunc(slices.Clone(r.GetSignatures()), noVote); len(voters) > c.f() {
			return r, nil
		}
	}
	return nil, errors.Join(append(errs, fmt.Errorf("no %d replicas sign the same receipt", c.f()+1))...)
}

// signedBy returns the bytes that a replica signed.
func (c *cluster) signedBy(replica int, key crypto.PublicKey, x *pbftv1.Receipt) (string, error) {
	r, err := receiptOf(c.cfg.ClusterID, x)
	if err != nil {
		return "", err
	}
	list := x.GetSignatures()
	if len(list) != 1 || int(list[0].GetReplica()) != replica {
		return "", errors.New("its receipt lacks its signature")
	}
	signed := r.Append(nil, c.cfg.ClusterID)
	return string(signed), crypto.Verify(key, c.cfg.ClusterID, crypto.TagReply, signed, list[0].GetSignature())
}
