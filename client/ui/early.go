package ui

import (
	"fmt"
	"slices"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// This file explains a batch that committed early. A trace does not say why a replica committed, so that is inferred
// from the votes that the replica held at the time.

// findEarly finds the voters that committed the batch with the prepares of all voters, and without a quorum of commits.
func (b *batchSketch) findEarly(digest uint64) {
	if b.voters.Len() == 1 { // A single replica sends no votes.
		return
	}
	var heard quorum.Set
	for i := range b.voters.All() {
		done, ok := b.first(i, is(kindCommitted))
		if !ok || done.value != digest {
			continue
		}
		prepares := b.votesAt(i, kindPrepare, done)
		commits := b.votesAt(i, kindCommit, done)
		held := b.voters.Where(func(from int) bool { _, ok := prepares(from); return ok })
		heard |= held
		if _, classic := b.voters.Covering(commits); classic || held.Len() < b.voters.Len() {
			continue
		}
		b.early = b.early.With(i)
		// The replica was prepared once it held a quorum of prepares, although it may have put off recording that.
		at, _ := b.voters.Covering(prepares)
		t := b.tracks[i]
		t.events = append(t.events, event{kind: kindPrepared, at: int64(at) - t.offset, view: done.view})
	}
	const fellBack = " The early commit needs the prepares of all %d replicas, but %s, so the batch took all three phases."
	if missing := b.voters.Where(func(i int) bool { return !heard.Has(i) }); missing != 0 {
		b.fallback = fmt.Sprintf(fellBack, b.voters.Len(), "none came from "+quorum.Names(missing)+" in time")
	} else if !b.voters.Vouch(b.early) {
		b.fallback = fmt.Sprintf(fellBack, b.voters.Len(), "a quorum of commits came just as soon")
	}
}

// votesAt returns a function that tells when replica i got a voter's matching vote, provided that it did so by the time
// that it committed.
func (b *batchSketch) votesAt(i int, kind pbftv1.TraceKind, committed event) func(from int) (uint64, bool) {
	return func(from int) (uint64, bool) {
		e, ok := b.first(i, func(e event) bool {
			theirs := (e.sent && from == i) || (!e.sent && e.peer == from)
			return theirs && e.kind == kind && e.view == committed.view && e.value == committed.value
		})
		return uint64(e.at), ok && e.at <= committed.at
	}
}

// explainEarlyCommit adds the only round of votes that the client had to wait for.
func (b *batchSketch) explainEarlyCommit(start int64) {
	at, _ := b.byWeakQuorum(is(kindCommitted))
	b.addPhase("prepare", "Prepare", min(start, at), at,
		"Each replica records the batch and tells the others that it accepts it. With matching prepares from all %d, "+
			"a replica commits early: every correct replica remembers the batch, so every future primary must keep it.",
		b.voters.Len())
}

// explainLateCommits adds the commit phase, which may still be under way.
func (b *batchSketch) explainLateCommits() {
	sent := func(e event) bool { return e.kind == kindCommit && e.sent }
	if at, ok := b.byQuorum(func(e event) bool { return e.kind == kindCommit && !e.sent }); ok {
		b.addPhase("commit", "Commit", at, at, "The replicas still exchange commits, for any that has missed a prepare. "+
			"The client does not wait for them, so they may be put off for a moment.")
	}
	b.Partial = b.early&^b.reporting(sent) != 0 || slices.ContainsFunc(b.Arrows, func(a arrow) bool {
		return a.Kind == messageNames[kindCommit] && a.Doubt != ""
	})
}

// markEarly points out the replicas that committed early.
func (b *batchSketch) markEarly() {
	for i, m := range b.Marks {
		if m.Kind == "committed" && b.early.Has(m.Lane) {
			b.Marks[i].Text += " early"
		}
	}
	if b.early != 0 && b.early != b.reporting(is(kindCommitted)) {
		b.notef("Only %s committed early, on the prepares of all %d replicas.", quorum.Names(b.early), b.voters.Len())
	}
}
