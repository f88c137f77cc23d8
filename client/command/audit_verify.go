package command

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/backup"
)

func (p *program) verifyCommand() *cobra.Command {
	var asJSON *bool
	cmd := &cobra.Command{
		Use:   "verify FILE",
		Short: "Check a receipt or a signed answer without contacting the cluster",
		Long: `verify checks a receipt against the replicas' keys in the configuration, and prints
what it proves. A valid receipt is signed by f+1 voters, so at least one signer is
correct. The command makes no connections. If FILE is -, it reads standard input. An
operation or a result that is not one line of printable text is shown in base64. If
the client's name proves its organisation, as erp@north does, verify prints that too.

FILE may also hold a signed answer to a read, which needs a quorum, or the JSON
response to a call with "prove": true. For a dated receipt, verify also prints the time
by which the request had certainly been executed, and the agreed time of its batch.
See docs/audit.md#receipts.

A receipt carries the proofs of all earlier changes of keys, so the founding file
verifies it. After a seal or a restore, use the file with which the cluster began
again. A file that is newer than the receipt must still have f+1 of the signers' keys.

FILE may also be the output of the evidence command. verify then says which replicas
have signed something false, and fails if there are none.

Exit codes: 0 the receipt is valid; 1 it is not; 2 FILE is not a receipt, or the
configuration has no keys.`,
		Args: cli.Args(1, 1, "one file"),
		RunE: func(_ *cobra.Command, args []string) error {
			cfg, err := p.options.loadConfig()
			if err != nil {
				return cli.BadConfig(err)
			}
			if backup.IsFile(args[0]) {
				return cli.Misused(fmt.Errorf("%s is a backup, not a receipt: check it with \"%s backup verify\"",
					args[0], p.names.Self))
			}
			file, err := cli.ReadInput(args[0], p.stdin, pbftclient.MaxReceipt)
			if err != nil {
				return cli.BadConfig(fmt.Errorf("%s: %w", args[0], err))
			}
			if !cfg.Keyed() {
				return cli.BadConfig(errors.New("the configuration does not list the replicas' keys, which are needed to verify " +
					"a receipt"))
			}

			switch saved, err := signedanswer.ParseSaved(file); {
			case err != nil:
				return cli.BadConfig(fmt.Errorf("%s: %w", args[0], err))
			case saved.Evidence != nil:
				return p.verifyEvidence(cfg, saved.Evidence, *asJSON)
			case saved.Answer != nil:
				return p.verifyAnswer(cfg, args[0], saved.Answer, *asJSON)
			default:
				return p.verifyReceipt(cfg, args[0], saved.Receipt, *asJSON)
			}
		},
	}
	asJSON = cli.JSONFlag(cmd)
	return cmd
}

func (p *program) verifyReceipt(cfg *config.Config, name string, r *pbftv1.Receipt, asJSON bool) error {
	signers, err := pbftclient.VerifyReceipt(cfg, r)
	if err != nil {
		return p.reportInvalid(asJSON, fmt.Errorf("the receipt cannot be verified with %s: either it is false, or "+
			"it needs another file, as after the cluster was sealed or restored\n%s is not valid under this file: %w%s",
			p.options.config, name, err, p.hintAtOtherKeys(cfg, r)))
	}

	p.warnOfNewcomers(cfg, len(signers))
	return p.report(asJSON, receiptAsJSON(cfg, r, signers), describeReceipt(cfg, r, signers))
}

// receiptJSON is the output of verify --json for a valid receipt.
type receiptJSON struct {
	Valid     bool    `json:"valid"`
	Signers   []int   `json:"signers"`
	Client    string  `json:"client"`
	Number    uint64  `json:"number"`
	N         uint64  `json:"n"`
	Epoch     uint64  `json:"epoch"`
	Kind      string  `json:"kind"`
	Operation *string `json:"operation,omitempty"`
	Base64    string  `json:"operation_base64"`
	NoResult  bool    `json:"no_result,omitempty"` // NoResult is true if the result is lost.
	resultJSON

	Organisation string `json:"organisation,omitempty"` // Organisation is set if the client's name proves it.
}

func receiptAsJSON(cfg *config.Config, r *pbftv1.Receipt, signers []int) receiptJSON {
	return receiptJSON{
		Valid:      true,
		Signers:    signers,
		Client:     r.GetClient(),
		Number:     r.GetNumber(),
		N:          r.GetN(),
		Epoch:      r.GetEpoch(),
		Kind:       strings.ToLower(strings.TrimPrefix(r.GetKind().String(), "REQUEST_KIND_")),
		Operation:  cli.Text(r.GetOp()),
		Base64:     base64.StdEncoding.EncodeToString(r.GetOp()),
		NoResult:   request.LacksResult(r.GetTombstone().GetDigest()),
		resultJSON: resultAsJSON(r.GetResult(), r.GetTombstone() != nil, r.GetTombstone().GetDigest()),

		Organisation: pbftclient.ProvenOrganisation(cfg, r.GetClient()),
	}
}

// hintAtOtherKeys returns advice on where to find the keys that verify a receipt, or "". The copies from --write
// are only suggested, because it is for the user to decide whether retired keys can still be trusted.
func (p *program) hintAtOtherKeys(cfg *config.Config, r *pbftv1.Receipt) string {
	former, _ := cli.FormerVersions(p.options.config)
	for _, name := range slices.Backward(former) {
		former, _, err := config.LoadForClient(name)
		if err == nil {
			_, err = pbftclient.VerifyReceipt(former, r)
		}
		if err == nil {
			return fmt.Sprintf("\nthe earlier keys in %s verify it: "+
				"pass that file with -c, unless those keys may have fallen into the wrong hands", name)
		}
	}
	if len(r.GetChain()) > 0 || r.GetEpoch() <= cfg.Epoch || !bytes.Equal(r.GetClusterId(), cfg.ClusterID[:]) {
		return ""
	}
	return fmt.Sprintf("\nif %s is older than the receipt, keep it, and get a current file too: \"%s\" prints one",
		p.options.config, p.line("member", "list", "--file"))
}

// warnOfNewcomers warns if a receipt has no signature to spare, and the configuration file may list a replica that had
// no vote yet without marking it as such. The receipt could then depend on that replica's signature.
func (p *program) warnOfNewcomers(cfg *config.Config, signatures int) {
	unmarked := cfg.Signed() && (cfg.Epoch > 0 || cfg.ClusterState == config.Existing) && len(cfg.Joining) == 0
	if unmarked && signatures < quorum.Everybody(cfg.NumReplicas()).WeakQuorumWithNewcomer() {
		p.names.Notef(p.stderr, "warning: the receipt has no signature to spare, so it proves nothing "+
			"if one of its signers had no vote yet; a file marks such replicas with comments, which tools that rewrite "+
			"YAML drop, and earlier releases did not write")
	}
}

func describeReceipt(cfg *config.Config, r *pbftv1.Receipt, signers []int) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "valid: signed by replicas %s\n", strings.Trim(fmt.Sprint(signers), "[]"))
	fmt.Fprintf(&b, "client: %s\n", escape.Printable(r.GetClient()))
	if organisation := pbftclient.ProvenOrganisation(cfg, r.GetClient()); organisation != "" {
		fmt.Fprintf(&b, "organisation: %s\n", organisation)
	}
	fmt.Fprintf(&b, "number: %d\nn: %d\nepoch: %d\n", r.GetNumber(), r.GetN(), r.GetEpoch())
	if r.GetKind() == pbftv1.RequestKind_REQUEST_KIND_CONFIG {
		fmt.Fprintln(&b, "kind:", administrativeKind(r))
	}
	if r.GetKind() == pbftv1.RequestKind_REQUEST_KIND_READ { // Otherwise it could pass for the receipt of a write.
		fmt.Fprintln(&b, "kind: a read, which has changed nothing")
	}
	describeBytes(&b, "operation", r.GetOp())
	switch {
	case request.LacksResult(r.GetTombstone().GetDigest()):
		fmt.Fprintln(&b, "no result: the history lacks it, so the request may have succeeded or failed")
	case r.GetTombstone() != nil:
		// The signatures cover only the digest, so the holder may have removed the result of a failure.
		fmt.Fprintf(&b, "result: not in this file, its digest is %x\n", r.GetTombstone().GetDigest())
		fmt.Fprintln(&b, "  the operation may have failed; a new receipt shows the result if the replicas still have it")
	default:
		describeBytes(&b, "result", r.GetResult())
	}
	return b.Bytes()
}

// administrativeKind describes the administrative request in a receipt.
func administrativeKind(r *pbftv1.Receipt) string {
	op, err := request.ParseConfigOp(r.GetOp())
	if err == nil && op.Program != nil {
		return "a request to deploy the program " + op.Program.Digest().Hex()
	}
	if _, approved := rules.ApprovedIn(string(r.GetResult())); approved {
		return "the last approval of a program"
	}
	if err == nil && op.Vote != nil { // A vote does not say what its proposal is about.
		return "a vote on proposal " + op.Vote.Proposal.String()
	}
	return "a change of rights or members"
}

// describeBytes prints a value unchanged if it is one line of printable text, and in base64 otherwise. Escapes would be
// ambiguous, since a client can write a backslash itself.
func describeBytes(b *bytes.Buffer, name string, value []byte) {
	if text := string(value); escape.Printable(text) == text {
		fmt.Fprintf(b, "%s: %s\n", name, value)
	} else {
		fmt.Fprintf(b, "%s_base64: %s\n", name, base64.StdEncoding.EncodeToString(value))
	}
}
