package pbft

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/wire"
)

// postdating is how far a faulty primary can set the agreed time ahead (docs/time.md).
const postdating = 250 * time.Millisecond

// datesJSON is what verify --json adds for a dated receipt.
type datesJSON struct {
	ExecutedBy string `json:"executed_by"`
	Agreed     string `json:"agreed_time"`
	UsualFrom  string `json:"usually_ordered_from"`
	UsualUntil string `json:"usually_ordered_until"`
}

// A datedProof is what a valid dated receipt proves.
type datedProof struct {
	receipt  *pbftv1.Receipt
	signers  []int
	dates    datesJSON
	isSparse bool // isSparse is set if so few have signed that a faulty clock may have made ExecutedBy late.
}

// checkDated verifies a dated receipt without contacting the cluster.
func checkDated(cfg *config.Config, a *pbftv1.Answer) (datedProof, error) {
	anchor, _, err := membership.AnchorFor(cfg, a)
	if err != nil {
		return datedProof{}, err
	}
	valid, err := signedanswer.VerifySaved(anchor, a)
	if err != nil {
		return datedProof{}, err
	}

	dated, _ := signedanswer.ParseDatedReceipt(anchor.Cluster, a) // VerifySaved has checked its form.
	proof := datedProof{receipt: dated.Receipt, isSparse: len(valid) < signedanswer.Wanted(anchor, a)}
	for _, s := range valid {
		proof.signers = append(proof.signers, int(s.GetReplica()))
	}

	// Dropping the microseconds would claim an earlier time than the signatures prove.
	format := func(us int64) string { return time.UnixMicro(us).UTC().Format("2006-01-02T15:04:05.000000Z") }
	proof.dates = datesJSON{
		ExecutedBy: format(signedanswer.ExecutedByUS(anchor, a, valid)),
		Agreed:     format(dated.AgreedUS),
		UsualFrom:  format(dated.AgreedUS - postdating.Microseconds()),
		UsualUntil: format(dated.AgreedUS + (cfg.MaxDrift + cfg.ViewChangeTimeout).Microseconds()),
	}
	return proof, nil
}

// reportDated prints what a valid dated receipt proves.
func (p *program) reportDated(cfg *config.Config, proof datedProof, asJSON bool) error {
	p.warnOfNewcomers(cfg, len(proof.signers))

	b := bytes.NewBuffer(describeReceipt(proof.receipt, proof.signers))
	fmt.Fprintf(b, "certainly executed by: %s\nagreed time: %s\n", proof.dates.ExecutedBy, proof.dates.Agreed)
	fmt.Fprintf(b, "  that alone normally places the request between %s and %s;\n"+
		"  an outage, a view change or many wrong clocks can widen this range by an amount that the file cannot show\n",
		proof.dates.UsualFrom, proof.dates.UsualUntil)

	out := struct {
		receiptJSON
		datesJSON
	}{receiptJSON: receiptAsJSON(proof.receipt, proof.signers), datesJSON: proof.dates}
	return p.report(asJSON, out, b.Bytes())
}

// printDated fetches a dated receipt, and prints it.
func (p *program) printDated(ctx context.Context, c *cluster, s *pbftclient.Session, number uint64) error {
	a, err := private.Of(s).DatedReceipt(ctx, number)
	if err != nil {
		return err
	}

	proof, err := checkDated(c.file, a)
	p.noteLimits(proof.receipt, err)
	if proof.isSparse {
		p.names.Notef(p.stderr, "warning: only %d replicas have signed, so one wrong clock can make the certain time "+
			"too late: check that time with verify, and fetch another receipt if need be", len(proof.signers))
	}

	text, err := wire.Marshaler{}.Marshal(a)
	if err != nil {
		return err
	}
	return cli.WriteJSON(p.stdout, json.RawMessage(text))
}
