package command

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
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/wire"
)

// postdating is how far a faulty primary can set the agreed time ahead (docs/production.md#clocks).
const postdating = 250 * time.Millisecond

// datesJSON is what verify --json adds for a dated receipt.
type datesJSON struct {
	// ExecutedBy is the time by which the request had certainly been executed.
	ExecutedBy string `json:"executed_by"`
	// EarlyClocks is what the signers' clocks say, if that is too early for the agreed time.
	EarlyClocks string `json:"early_clocks,omitempty"`
	// Agreed is the agreed time of the batch.
	Agreed string `json:"agreed_time"`
	// UsualFrom begins the range in which the request was probably ordered.
	UsualFrom string `json:"usually_ordered_from"`
	// UsualUntil ends that range, which assumes the two settings in your configuration.
	UsualUntil string `json:"usually_ordered_until"`

	MaxDrift          float64 `json:"assumed_max_drift_s"`
	ViewChangeTimeout float64 `json:"assumed_view_change_timeout_s"`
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

	proof.dates = datesOf(cfg, dated.AgreedUS, signedanswer.ExecutedByUS(anchor, a, valid))
	return proof, nil
}

// datesOf returns what follows from the agreed time of a batch, and from the time that the signers' clocks prove.
func datesOf(cfg *config.Config, agreedUS, clocksUS int64) datesJSON {
	// Dropping the microseconds would claim an earlier time than the signatures prove.
	format := func(us int64) string { return time.UnixMicro(us).UTC().Format("2006-01-02T15:04:05.000000Z") }

	// No request is executed before its batch is stamped. Without this bound, retired keys could sign early clocks beside
	// the true agreed time, which a new receipt would then seem to confirm.
	earliestUS := agreedUS - postdating.Microseconds()
	dates := datesJSON{
		ExecutedBy: format(max(clocksUS, earliestUS)),
		Agreed:     format(agreedUS),
		UsualFrom:  format(earliestUS),
		UsualUntil: format(agreedUS + (cfg.MaxDrift + cfg.ViewChangeTimeout).Microseconds()),

		MaxDrift:          cfg.MaxDrift.Seconds(),
		ViewChangeTimeout: cfg.ViewChangeTimeout.Seconds(),
	}
	if clocksUS < earliestUS {
		dates.EarlyClocks = format(clocksUS)
	}
	return dates
}

// warnOfEarlyClocks warns if the signers' clocks contradict the agreed time.
func (p *program) warnOfEarlyClocks(dates datesJSON) {
	if dates.EarlyClocks == "" {
		return
	}
	p.names.Notef(p.stderr, "warning: the signers' clocks say %s, which is before the agreed time of %s, so the certain "+
		"time rests on the agreed time instead: either clocks were slow or have been set back, or the receipt was forged "+
		"with retired keys (see docs/audit.md)", dates.EarlyClocks, dates.Agreed)
}

// reportDated prints what a valid dated receipt proves.
func (p *program) reportDated(cfg *config.Config, proof datedProof, asJSON bool) error {
	p.warnOfNewcomers(cfg, len(proof.signers))
	p.warnOfEarlyClocks(proof.dates)

	b := bytes.NewBuffer(describeReceipt(cfg, proof.receipt, proof.signers))
	fmt.Fprintf(b, "certainly executed by: %s\n", proof.dates.ExecutedBy)
	if proof.dates.EarlyClocks != "" {
		fmt.Fprintf(b, "  the signers' clocks say %s, which is too early for the agreed time\n", proof.dates.EarlyClocks)
	}

	fmt.Fprintf(b, "agreed time: %s\n", proof.dates.Agreed)
	fmt.Fprintf(b, "  that alone normally places the request between %s and %s;\n"+
		"  an outage, a view change or many wrong clocks can widen this range by an amount that the file cannot show\n",
		proof.dates.UsualFrom, proof.dates.UsualUntil)
	fmt.Fprintf(b, "the range assumes: max_drift %v and view_change_timeout %v, as in your configuration\n",
		cfg.MaxDrift, cfg.ViewChangeTimeout)

	out := struct {
		receiptJSON
		datesJSON
	}{receiptJSON: receiptAsJSON(cfg, proof.receipt, proof.signers), datesJSON: proof.dates}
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
	p.warnOfEarlyClocks(proof.dates)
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
