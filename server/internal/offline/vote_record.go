package offline

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// This file holds the first rule of a seal (docs/internals/recovery.md): one key signs one first state per epoch. A
// vote is a signature on a checkpoint, and the core takes two of those that differ for proof of a fault.

const (
	// MaxJump is how far a vote may go beyond the epochs that its host knows of. There are only a billion epochs, and
	// votes never go down, so without a limit one member could use them up.
	MaxJump = 10_000
	// shortestEpoch is the length of an epoch with the smallest checkpoint interval and window, in batches.
	shortestEpoch = 3
)

// A VoteRecord is what a host must remember of its recoveries, even if they are abandoned or its data is replaced.
type VoteRecord struct {
	Epoch uint64        // Epoch is the highest epoch for which the host has voted.
	State crypto.Digest // State is the state for which it has voted in that epoch.

	// These fields describe the last recovery that the host has finished. Log is nil if there is none.
	Finished uint64 // Finished is the epoch that it began.
	First    uint64 // First is the last batch of that epoch's first state.
	Log      *Tail  // Log holds the batches that the host knows to be in that state.

	RollbackUS int64 // RollbackUS is the time of the last rollback that the host has finished, or 0.
}

// Permits reports whether the host may vote for a first state.
func (v *VoteRecord) Permits(epoch uint64, state crypto.Digest) bool {
	return epoch > v.Epoch || (epoch == v.Epoch && state == v.State)
}

// Finish records that the host finishes with a first state, whose last batch is first. keep is the Keep of its Ruling.
func (v *VoteRecord) Finish(epoch uint64, state crypto.Digest, first uint64, keep *Tail) {
	if epoch > v.Epoch {
		v.Epoch = epoch
		v.State = state
	}
	v.Finished = epoch
	v.First = first
	v.Log = keep
}

// Merge adds what another copy of the record knows. A copy may have missed votes, and a release that did not find it
// may have voted without it, so neither copy need be the later one in all respects.
func (v *VoteRecord) Merge(other *VoteRecord) {
	if other.Epoch > v.Epoch {
		v.Epoch = other.Epoch
		v.State = other.State
	}
	if other.Finished > v.Finished {
		v.Finished = other.Finished
		v.First = other.First
		v.Log = other.Log
	}
	v.RollbackUS = max(v.RollbackUS, other.RollbackUS)
}

// An End describes the data from which a host builds a first state. It is zero for a restore or an import.
type End struct {
	Epoch    uint64 // Epoch is the epoch in which the log ends.
	Proven   bool   // Proven is set unless the data is a copy whose epoch does not follow from the host's configuration.
	Stable   uint64 // Stable is the last stable checkpoint.
	Executed uint64 // Executed is the last batch of the old epoch in the state.
	Interval uint64 // Interval is the checkpoint interval of the old epoch.
	Boundary uint64 // Boundary is the last batch of the old epoch if the state has ordered another, and otherwise 0.
}

// firstFree returns the lowest epoch for a seal with the given checkpoint interval, on a host in epoch reached.
//
// If the seal is abandoned, a running cluster may reach the same epoch by itself, and the votes are then a certificate
// that it accepts. That is harmless only if their batch is not above the one at which the cluster enters that epoch.
func (e End) firstFree(interval, reached uint64) uint64 {
	next := max(e.Epoch, reached) + 1
	if e.Interval == 0 {
		return next
	}

	// The log ends within a window of a stable checkpoint. A later change ends the epoch a window and an interval after
	// that checkpoint at the earliest.
	earliest := (e.Executed+e.Interval-1)/e.Interval*e.Interval + e.Interval
	if e.Boundary != 0 {
		earliest = min(earliest, max(e.Boundary, e.Executed))
	}

	// The copy may come from the other side of a seal that only some hosts have finished. The host's own side can then
	// still run, and is only known to enter the next epoch after the copy's checkpoint.
	if !e.Proven {
		earliest = min(earliest, e.Stable+shortestEpoch)
	}

	first := (e.Executed/interval + 1) * interval
	excess := first - min(first, earliest)
	return next + (excess+shortestEpoch-1)/shortestEpoch
}

// ChooseEpoch returns the epoch of a vote for a state with the given checkpoint interval. reached is the epoch of the
// host's own data or configuration, and asked the lowest epoch that the operator wants. The result may be that of the
// last vote, so that a vote can be repeated. The caller must ask for a higher one unless Permits accepts the state.
func (v *VoteRecord) ChooseEpoch(end End, interval, reached, asked uint64) (uint64, error) {
	epoch := max(end.firstFree(interval, reached), v.Epoch)
	if known := max(v.Epoch, reached); epoch > known+MaxJump && !end.Proven {
		return 0, fmt.Errorf("the copy leads to epoch %d, which it cannot prove, and this host knows of no epoch after %d: "+
			"use another member's copy, or the cluster's current configuration", epoch, known)
	}

	if limit := epoch + MaxJump; asked > limit {
		return 0, fmt.Errorf("epoch %d is too high, because a vote could use up the cluster's epochs: this host's next "+
			"vote can be for an epoch from %d to %d", asked, epoch, limit)
	}
	return max(epoch, asked), nil
}

// Complete returns the log that a host answers for, given the tail of its data, which is nil if it has none.
//
// A first state is no proof that its batches are committed, because its votes may be stale. Until the new epoch has
// committed a batch, the host therefore still answers for the log with which it finished.
func (v *VoteRecord) Complete(t *Tail) *Tail {
	switch {
	case v.Log == nil:
		return t
	case t == nil || t.Epoch < v.Finished:
		return v.Log
	case t.Epoch > v.Finished || t.Committed > v.First:
		return t
	case t.Last() <= v.First:
		return v.Log
	}

	batches := slices.Concat(v.Log.Batches, t.after(v.First))
	return &Tail{Epoch: t.Epoch, View: t.View, Committed: v.Log.Committed, Batches: batches}
}
