package pbft

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/wire"
)

func (p *program) verifyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "verify FILE",
		Short: "Check a receipt, without the cluster",
		Long: `verify checks a receipt by the replicas' keys in the configuration, and prints
what it proves. So many replicas signed it that at least one of them is correct.
The command connects to nobody. FILE - is standard input.

After a change of the cluster's members or keys, name a configuration of the time
in which the receipt was made: "` + p.names.Self + ` member list --file" writes the present one.

Exit codes: 0 valid, 1 not valid, 2 FILE is no receipt, or the configuration has
no keys.`,
		Args: cli.Args(1, 1, "one file"),
		RunE: func(_ *cobra.Command, args []string) error {
			cfg, err := config.Load(p.options.config)
			if err != nil {
				return cli.BadConfig(err)
			}
			if backup.IsFile(args[0]) {
				return cli.Misused(fmt.Errorf("%s is a backup, not a receipt: check it with \"%s backup verify\"", args[0], p.names.Self))
			}
			r, err := p.readReceipt(args[0])
			if err != nil {
				return cli.BadConfig(fmt.Errorf("%s: %w", args[0], err))
			}
			signers, err := verifyReceipt(cfg, r)
			if err != nil {
				return fmt.Errorf("%s is not valid: %w", args[0], err)
			}
			return p.print(describeReceipt(r, signers))
		},
	}
}

// maxReceipt is more than the largest operation and result take as JSON.
const maxReceipt = 256 << 20

func (p *program) readReceipt(name string) (*pbftv1.Receipt, error) {
	in := p.stdin
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }()
		in = f
	}
	text, err := io.ReadAll(io.LimitReader(in, maxReceipt+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxReceipt {
		return nil, fmt.Errorf("more than %d bytes, which no receipt has", maxReceipt)
	}
	r := &pbftv1.Receipt{}
	return r, wire.Marshaler{}.Unmarshal(text, r)
}

// verifyReceipt returns the replicas that signed a receipt, at least f+1.
func verifyReceipt(cfg *config.Config, x *pbftv1.Receipt) ([]int, error) {
	keys, err := keysOf(cfg)
	if err != nil {
		return nil, err
	}
	r, err := receiptOf(cfg.ClusterID, x)
	if err != nil {
		return nil, err
	}
	list := make([]request.ReceiptSignature, len(x.GetSignatures()))
	for i, s := range x.GetSignatures() {
		list[i] = request.ReceiptSignature{Replica: int(s.GetReplica()), Signature: s.GetSignature()}
	}
	return r.Verify(cfg.ClusterID, keys, list)
}

// keysOf returns the replicas' keys by index, nil for removed ones.
func keysOf(cfg *config.Config) ([]crypto.PublicKey, error) {
	if !cfg.Keyed() {
		return nil, cli.BadConfig(errors.New("the configuration has no keys of replicas, by which receipts are verified"))
	}
	keys := make([]crypto.PublicKey, len(cfg.Nodes))
	for i, n := range cfg.Nodes {
		if n.Removed {
			continue
		}
		var err error
		if keys[i], err = crypto.ParsePublicKey(n.Key); err != nil {
			return nil, cli.BadConfig(fmt.Errorf("nodes[%d].key is %w", i, err))
		}
	}
	return keys, nil
}

// receiptOf returns what was signed.
func receiptOf(cluster crypto.ClusterID, x *pbftv1.Receipt) (*request.Receipt, error) {
	if !bytes.Equal(x.GetClusterId(), cluster[:]) {
		return nil, fmt.Errorf("it is of cluster %x, the configuration describes %x", x.GetClusterId(), cluster[:])
	}
	r := &request.Receipt{
		Epoch: x.GetEpoch(), Client: x.GetClient(), Number: x.GetNumber(), Kind: request.Kind(x.GetKind()), Op: x.GetOp(), N: x.GetN(),
		Result: cluster.ValueDigest(x.GetResult()),
	}
	if t := x.GetTombstone(); t != nil {
		if len(t.GetDigest()) != len(r.Result) || len(x.GetResult()) > 0 {
			return nil, errors.New("it needs either a result, or the digest of one with 32 bytes")
		}
		r.Result = crypto.Digest(t.GetDigest())
	}
	return r, nil
}

func describeReceipt(r *pbftv1.Receipt, signers []int) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "valid: signed by replicas %s\n", strings.Trim(fmt.Sprint(signers), "[]"))
	fmt.Fprintf(&b, "client: %s\nnumber: %d\nn: %d\n", printable(r.GetClient()), r.GetNumber(), r.GetN())
	if r.GetKind() == pbftv1.RequestKind_REQUEST_KIND_CONFIG {
		fmt.Fprintln(&b, "kind: a change of rights or members")
	}
	describeBytes(&b, "operation", r.GetOp())
	if r.GetTombstone() != nil {
		fmt.Fprintf(&b, "result: not kept any more, its digest is %x\n", r.GetTombstone().GetDigest())
	} else {
		describeBytes(&b, "result", r.GetResult())
	}
	return b.Bytes()
}

// describeBytes prints text as it is, and other bytes as base64.
func describeBytes(b *bytes.Buffer, name string, value []byte) {
	if utf8.Valid(value) {
		fmt.Fprintf(b, "%s: %s\n", name, value)
	} else {
		fmt.Fprintf(b, "%s_base64: %s\n", name, base64.StdEncoding.EncodeToString(value))
	}
}
