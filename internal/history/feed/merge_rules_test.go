package feed

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// batchPage returns the page of a batch that has one operation.
func batchPage(n uint64, era Era) Page {
	e := Entry{Position: Position{Batch: n}, Era: era, Client: "c", Op: []byte("op"), Value: []byte("result")}
	return Page{From: e.Position, Next: Position{Batch: n + 1}, Stamp: Stamp{Era: era}, Entries: []Entry{e}}
}

// emptyPage returns a page without entries, from one batch up to another.
func emptyPage(from, next uint64, era Era) Page {
	return Page{From: Position{Batch: from}, Next: Position{Batch: next}, Stamp: Stamp{Era: era}}
}

var firstTenLost = Page{From: First, Next: Position{Batch: 11}, Gap: true}

// mergerWith returns a merger of four voters at the first position, to which replica i has sent page i.
func mergerWith(pages ...Page) *Merger {
	m := NewMerger(quorum.Everybody(4), First)
	for i, p := range pages {
		m.Add(i, p)
	}
	return m
}

func TestAGapNeedsAQuorumWhoeverIsExcused(t *testing.T) {
	m := mergerWith(firstTenLost, firstTenLost)
	m.Excuse(quorum.SetOf(2, 3))
	if p, ok := m.Next(); ok {
		t.Errorf("two replicas have decided the page %+v", p)
	}
}

func TestAPageSaysNothingAboutEarlierPositions(t *testing.T) {
	if p, ok := mergerWith(emptyPage(1, 9, 1), emptyPage(5, 9, 1)).Next(); ok {
		t.Errorf("a liar and a later page have decided the page %+v", p)
	}
}

func TestAGapThatFollowsAnEntryIsReported(t *testing.T) {
	hiding := batchPage(1, 1)
	hiding.Next.Batch = 3
	whole := hiding
	whole.Entries = append(batchPage(1, 1).Entries, batchPage(2, 1).Entries...)

	m := mergerWith(hiding, whole, firstTenLost, firstTenLost)
	first, _ := m.Next()
	second, _ := m.Next()
	if len(first.Entries) != 1 || first.Next != (Position{Batch: 2}) || !second.Gap {
		t.Errorf("the pages are %+v and %+v, want batch 1 and then a gap", first, second)
	}
}

func TestALiarCannotChangeTheEraOfAnEntry(t *testing.T) {
	p, _ := mergerWith(batchPage(1, 666), batchPage(1, 1), batchPage(1, 1)).Next()
	if len(p.Entries) != 1 || p.Entries[0].Era != 1 || p.Stamp.Era != 1 {
		t.Errorf("the page is %+v, want one entry of era 1", p)
	}
}

// Replicas 0 and 1 have sent batch 1 before an epoch began, and the others have sent two batches afterwards.
func TestAPageEndsWhereTheNextEraBegins(t *testing.T) {
	withoutEntry := batchPage(1, 2)
	withoutEntry.Next.Batch = 3
	withEntry := withoutEntry
	withEntry.Entries = append(batchPage(1, 2).Entries, batchPage(2, 2).Entries...)

	earlier := batchPage(1, 1)
	for _, later := range []Page{withEntry, withoutEntry} {
		m := mergerWith(earlier, earlier, later, later)
		if p, _ := m.Next(); p.Stamp.Era != 1 || len(p.Entries) != 1 || earlier.Next.Before(p.Next) {
			t.Errorf("the page is %+v, want only batch 1, in era 1", p)
		}
	}
}

func TestAReplicaThatHasOnlyTheDigestOfAResultIsNotBlamed(t *testing.T) {
	abridged := batchPage(1, 1)
	abridged.Entries[0].Value = nil
	abridged.Entries[0].Size = 6
	abridged.Entries[0].Digest[0] = 1

	m := mergerWith(abridged, batchPage(1, 1), batchPage(1, 1))
	if _, ok := m.Next(); !ok || m.outvoted != 0 {
		t.Errorf("the outvoted replicas are %b (decided: %t), want none", m.outvoted, ok)
	}
}
