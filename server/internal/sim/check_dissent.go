package sim

import (
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/history/evidence"
)

// blame checks that a replica reports only faulty peers, and that a third party would accept its exhibits (I60). Losing
// data is no excuse for blaming a peer, unless the peer failed to notice the loss and voted again.
func (h *host) blame(peer int, kind string, x *pbftv1.Exhibit) {
	if h.liar != nil || (kind == evidence.Votes && h.mayHaveForgottenAProposal()) {
		return
	}
	w := h.w
	accused := h.w.hosts[peer]
	if accused.liar == nil && !accused.votedAfterLoss && !w.plan.Exceeds() {
		w.check.fail("I60", "replica %d blames the correct replica %d for false %s", h.id, peer, kind)
	}
	w.cover.add("dissent: " + kind)
	accused.blamedBy = accused.blamedBy.With(h.id)
	if (x != nil && evidence.Conclusive(x, true)) || accused.blamedBy.Len() > w.plan.maxF() {
		w.cover.add("dissent that names a replica")
	}
	if x == nil {
		return
	}
	a := epochproof.Anchor{Cluster: clusterID, Voters: h.core.Info().Members, Check: w.keys.check}
	for _, m := range w.verifierOf(x.GetEpoch()).Members {
		a.Keys = append(a.Keys, m.Key)
	}
	if _, err := evidence.Prove(a, x); err != nil {
		w.check.fail("I60", "replica %d has an invalid exhibit against replica %d: %v", h.id, peer, err)
	}
	w.cover.add("exhibit: " + x.GetSubject())
}

// mayHaveForgottenAProposal reports whether a replica may propose a second batch for a number, because its disk has
// lost the first. It is then one of the f faulty replicas, and cannot tell the Prepares for the first batch from false
// ones. It blames their senders as soon as it records the second batch, which is before it has sent any vote. A
// replica with an empty disk can do that too, if a quorum had received none of its votes and it takes itself for new.
func (h *host) mayHaveForgottenAProposal() bool {
	return h.votedAfterLoss || (!h.correct() && h.core.Info().Primary == h.id)
}
