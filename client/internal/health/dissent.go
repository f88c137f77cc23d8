package health

import (
	"slices"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// Dissent says who has seen a replica contradict what was agreed.
type Dissent struct {
	Named     bool       // Named is set if the other fields show that the replica is faulty.
	Reporters quorum.Set // Reporters holds the voters that report dissent.
	Own       uint64     // Own is how often this client has seen it.
	Proven    bool       // Proven is set if a voter has shown a conclusive exhibit, or f+1 voters hold one.
	Kinds     []string   // Kinds lists the kinds of dissent that faulty reporters cannot have made up.
}

func hasDissented(p *pbftv1.PeerInfo) bool { return len(p.GetDissent()) > 0 || hasEquivocated(p) }

// Dissent returns what is held against a replica.
func (c *Cluster) Dissent(replica int) Dissent {
	d := Dissent{Reporters: c.reporters(replica, hasDissented)}

	proven := ""
	d.Proven = c.Voters.Vouch(c.reporters(replica, func(p *pbftv1.PeerInfo) bool { return p.GetExhibit() != nil }))
	durability, _ := Agreed(c, (*Claim).GetDurability)
	for i := range d.Reporters.All() {
		x := c.about(c.Claim(i), replica).GetExhibit()
		credible := evidence.Conclusive(x, durability == "disk")
		if !d.Proven && credible && evidence.Accused(x).Index == replica && proto.Size(x) <= evidence.SmallExhibit {
			if _, err := evidence.Verify(c.view.Known, x); err == nil {
				d.Proven = true
				proven = evidence.KindOf(x)
			}
		}
	}

	for _, kind := range evidence.Kinds {
		own := c.view.Dissent.Count(evidence.Member{Index: replica, Key: c.keyOf(replica)}, kind)
		who := c.reporters(replica, func(p *pbftv1.PeerInfo) bool {
			return slices.ContainsFunc(p.GetDissent(), func(n *pbftv1.Counter) bool { return n.GetName() == kind })
		})
		if own > 0 || kind == proven || c.Voters.Vouch(who) {
			d.Own += own
			d.Kinds = append(d.Kinds, kind)
		}
	}

	if d.Kinds == nil && c.Voters.Vouch(d.Reporters) && !c.Voters.Vouch(c.reporters(replica, hasEquivocated)) {
		d.Kinds = []string{evidence.Messages} // The reporters have seen different lies.
	}
	d.Named = d.Kinds != nil
	return d
}

// dissented is only a warning, because waiting would not end it, and the remedy is to replace the replica.
func dissented(c *Cluster, r *Replica) Problem {
	d := c.Dissent(r.Index)
	if !d.Named {
		return none
	}
	var observers []string
	if d.Own > 0 {
		observers = append(observers, "this client")
	}
	if d.Reporters != 0 {
		observers = append(observers, quorum.Names(d.Reporters))
	}
	p := warning("dissent", "has sent false %s, according to %s", escape.Enumerate(d.Kinds), escape.Enumerate(observers))
	if d.Proven {
		p.Text += "; pbft evidence exports the signed proof"
	}
	return p
}

func (c *Cluster) keyOf(replica int) string {
	if all := c.view.Known.Replicas(); replica < len(all) {
		return all[replica].Key
	}
	return ""
}
