package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/wire"
)

const proofUsage = "save the replicas' signed proof of the result in `FILE`, for the verify command"

// checkProof finds the common reasons why a proof could not be saved, before anything is executed.
func (o *submitOptions) checkProof(c *cluster) error {
	if o.proofFile == "" {
		return nil
	}
	if c.cfg == nil || !c.cfg.Keyed() {
		return cli.Misused(errors.New("--proof needs replicas with keys, and the configuration file that lists them (-c)"))
	}
	if _, err := os.Stat(filepath.Dir(o.proofFile)); err != nil {
		return cli.Misused(fmt.Errorf("--proof: %w", err))
	}
	return nil
}

// saveProof writes the proof of a read, or the receipt of the given request, if --proof asks for it.
func (o *submitOptions) saveProof(ctx context.Context, c *cluster, client string, number uint64) error {
	var proof any = o.proof.GetReceipt()
	switch {
	case o.proofFile == "":
		return nil
	case o.proof.GetAnswer() != nil:
		proof = o.proof.GetAnswer()
	case !o.read:
		s, err := c.session(client)
		if err == nil {
			proof, err = s.Receipt(ctx, number)
		}
		if err != nil {
			return err
		}
	}
	text, err := wire.Marshaler{}.Marshal(proof)
	if err != nil {
		return err
	}
	return os.WriteFile(o.proofFile, append(text, '\n'), 0o600)
}

// answerJSON is the output of verify --json for a valid answer.
type answerJSON struct {
	Valid   bool     `json:"valid"`
	Signers []uint32 `json:"signers"`
	// Batches has one batch for each signer. The answer was true at one of them.
	Batches []uint64 `json:"batches"`
	// Times has one time for each signer.
	Times     []string `json:"times"`
	Epoch     uint64   `json:"epoch"`
	Subject   string   `json:"subject"`
	Nonce     []byte   `json:"nonce"`
	Caller    string   `json:"caller,omitempty"`
	Operation *string  `json:"operation,omitempty"`
	Base64    []byte   `json:"operation_base64"`
	resultJSON
	// Page is set if the answer holds a page of entries or of a feed.
	Page *pageJSON `json:"page,omitempty"`
}

func (p *program) verifyAnswer(cfg *config.Config, name string, a *pbftv1.Answer, asJSON bool) error {
	refuse := func(err error) error {
		return p.reportInvalid(asJSON, fmt.Errorf("%s is not valid under %s: %w\n"+
			"unless it is forged or damaged, it needs another file: see docs/reference/configuration.md",
			name, p.options.config, err))
	}
	if a.GetSubject() == pbftv1.Subject_SUBJECT_DATED_RECEIPT {
		proof, err := checkDated(cfg, a)
		if err != nil {
			return refuse(err)
		}
		return p.reportDated(cfg, proof, asJSON)
	}

	valid, err := pbftclient.VerifyAnswer(cfg, a)
	if err != nil {
		return refuse(err)
	}

	out := answerJSON{
		Valid: true, Epoch: a.GetEpoch(), Subject: strings.ToLower(strings.TrimPrefix(a.GetSubject().String(), "SUBJECT_")),
		Nonce: a.GetNonce(), Caller: a.GetCaller(), Operation: cli.Text(a.GetOp()), Base64: a.GetOp(),
		resultJSON: resultAsJSON(a.GetResult(), false, nil),
	}
	for _, s := range valid {
		out.Signers = append(out.Signers, s.GetReplica())
		out.Batches = append(out.Batches, s.GetN())
		out.Times = append(out.Times, time.UnixMicro(s.GetTimeUs()).UTC().Format(time.RFC3339))
	}

	var b bytes.Buffer
	list := func(items any) string { return strings.Trim(fmt.Sprint(items), "[]") }
	fmt.Fprintf(&b, "valid: signed by replicas %s\ntrue at one of the batches: %s\ntimes: %s\n",
		list(out.Signers), list(out.Batches), list(out.Times))
	fmt.Fprintf(&b, "epoch: %d\nsubject: %s\nnonce: %x\n", out.Epoch, out.Subject, out.Nonce)
	if out.Caller != "" {
		describeBytes(&b, "caller", []byte(out.Caller))
	}
	describeBytes(&b, "operation", a.GetOp())
	if out.Page = pageIn(a); out.Page != nil {
		out.Page.describe(&b)
	} else {
		describeBytes(&b, "result", a.GetResult())
	}
	return p.report(asJSON, out, b.Bytes())
}
