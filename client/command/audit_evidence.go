package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/wire"
)

func (p *program) evidenceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "evidence",
		Short: "Print the signed evidence against faulty replicas",
		Long: `evidence collects the false or contradictory statements that replicas have signed,
and prints them as one line of JSON. Anybody who has the cluster's founding file can
check them with "` + p.names.Self + ` verify FILE". It needs the read right. See docs/troubleshooting.md.`,
		Args: cli.Args(0, 0, "no arguments"),
		RunE: p.withFile(func(ctx context.Context, c *cluster, _ []string) error {
			if c.cfg == nil || !c.cfg.Keyed() {
				return cli.Misused(errors.New("evidence needs replicas with keys, and the file that lists them (-c)"))
			}

			client, err := c.admin()
			if err != nil {
				return err
			}
			x, skipped, err := client.Evidence(ctx)
			if err != nil {
				return err
			}

			for _, err := range skipped {
				p.names.Notef(p.stderr, "warning: %s", printable(err.Error()))
			}
			p.names.Notef(p.stderr, "exhibits found: %d", len(x.GetExhibits()))

			text, err := wire.Marshaler{}.Marshal(x)
			if err != nil {
				return err
			}
			return cli.WriteJSON(p.stdout, json.RawMessage(text))
		}),
	}
	cli.AlwaysJSON(cmd)
	return cmd
}

// evidenceJSON is the output of verify --json for valid evidence.
type evidenceJSON struct {
	Findings []findingJSON `json:"findings"`
	Valid    bool          `json:"valid"`
}

// findingJSON says what one exhibit proves, in the output of verify --json.
type findingJSON struct {
	Replica    int    `json:"replica"`
	Key        string `json:"key"`
	Kind       string `json:"kind"`
	Text       string `json:"text"`
	Conclusive bool   `json:"conclusive"` // Conclusive is false if something other than a fault could explain it.
}

// verifyEvidence prints what the exhibits prove. It fails unless there is one, and all are valid.
func (p *program) verifyEvidence(cfg *config.Config, x *pbftv1.Evidence, asJSON bool) error {
	chain, broken := epochproof.ReadChain(new(crypto.NewReader(x.GetChain())))
	file, err := membership.FromFile(cfg)
	if err := cmp.Or(broken, err); err != nil {
		return cli.BadConfig(fmt.Errorf("reading the evidence: %w", err))
	}
	if n := len(x.GetExhibits()); n == 0 || n > evidence.MaxExhibits {
		return p.reportInvalid(asJSON, fmt.Errorf("the file has %d exhibits, but needs 1 to %d", n, evidence.MaxExhibits))
	}
	var findings []findingJSON
	var out []byte
	for i, exhibit := range x.GetExhibits() {
		proves, err := evidence.Verify(file.Follow(chain.Until(exhibit.GetEpoch())), exhibit)
		if err != nil {
			return p.reportInvalid(asJSON, fmt.Errorf("exhibit %d is not valid under %s: %w\nunless it is forged, "+
				"it needs a file from epoch %d or earlier", i+1, p.options.config, err, exhibit.GetEpoch()))
		}
		conclusive := evidence.Conclusive(exhibit, cfg.Durability == config.Disk)
		if !conclusive {
			proves += "; an abandoned seal or restore, or a fresh start without disks, could also explain this"
		}
		m := evidence.Accused(exhibit)
		findings = append(findings, findingJSON{
			Replica:    m.Index,
			Key:        m.Key,
			Kind:       evidence.KindOf(exhibit),
			Text:       proves,
			Conclusive: conclusive,
		})
		out = fmt.Appendf(out, "valid: %s\nkey: %s\n", proves, m.Key)
	}
	out = append(out, "This proves a fault, not intent: damaged data or a stolen key can cause it too.\n"...)
	return p.report(asJSON, evidenceJSON{Findings: findings, Valid: true}, out)
}

// warnOfDissent names the replicas that the command's clients have outvoted.
func (p *program) warnOfDissent(c *cluster) {
	for _, x := range c.open {
		if client, ok := x.(*pbftclient.Client); ok {
			for _, d := range client.Dissent() {
				p.names.Notef(p.stderr, "warning: replica %d sent false %s, and was outvoted (see docs/troubleshooting.md)",
					d.Replica, d.Kind)
			}
		}
	}
}
