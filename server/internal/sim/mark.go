package sim

import "github.com/pbft-go/pbft/server/internal/consensus"

// The right to found a cluster is a mark on a replica's disk. The replica has it from the outset, or gets it by the
// administrators' order, and keeps it until it has joined or the disk is lost.

// mayFound reports whether the replica may take a lack of data for its cluster's first day. Otherwise it is invited,
// and the core itself sees whether the log has a record of having joined. A liar needs no mark.
func (h *host) mayFound() bool {
	return h.id < h.w.plan.N && (h.liar != nil || h.disk == nil || h.disk.marked)
}

// hasJoined reports whether a correct replica has durably recorded that it has joined.
func (h *host) hasJoined() bool {
	_, joined := h.w.check.replicas[h.id].records[recordKey{kind: consensus.RecJoined}]
	return joined
}

// spendMark removes the mark of a replica that has joined. It is called before the core learns that records are
// durable, so that no vote precedes the removal.
func (h *host) spendMark() {
	if h.disk != nil && h.disk.marked && h.hasJoined() {
		h.disk.marked = false
	}
}

// receiveMark obeys the order to found the cluster, after which a running replica opens its data again. The
// administrators give that order once, so it never reaches a disk that has replaced a lost one.
func (h *host) receiveMark() {
	if h.disk.replaced || h.hasJoined() {
		return
	}

	h.disk.marked = true
	if !h.down {
		h.cutPower(&Fault{Kind: Reboot})
		h.releasePower()
	}
}
