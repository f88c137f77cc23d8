package ui

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// updateLiars adds an entry for each replica that has just been named.
func (j *journal) updateLiars(s *snapshot) {
	for _, p := range s.Problems() {
		if p.NamesLiar() && !j.caught.Has(p.Replica) {
			j.add(entry{Time: s.at, Level: levelBad, Text: problemOf(p).Text, about: quorum.SetOf(p.Replica)})
		}
	}
	j.caught = s.Liars()
}

// An answer stands for the result of a request, in little space.
type answer struct {
	number uint64
	digest [sha256.Size]byte
	text   string
}

func answerOf(number uint64, result []byte) answer {
	return answer{number: number, digest: sha256.Sum256(result), text: escape.Clip(show(result), maxTitle)}
}

// explainOutvoted marks the replies that differ from the accepted result, and returns a sentence about each of them.
func (b *batchSketch) explainOutvoted() (text string) {
	if b.own == nil {
		return ""
	}

	accepted := b.own.answer
	right := b.voters.Where(func(i int) bool {
		return slices.ContainsFunc(b.own.events, func(e event) bool { return e.peer == i && e.answer == accepted })
	})

	for i, a := range b.Arrows {
		e, ok := b.first(clientLane, func(e event) bool {
			return e.peer == a.From && e.answer != answer{} && e.answer.number == accepted.number
		})
		if ok && a.To == clientLane && b.voters.Vouch(right) && !right.Has(a.From) {
			b.Arrows[i].False = true
			b.outvoted = b.outvoted.With(a.From)
			b.setRole(a.From, "outvoted")
			text += fmt.Sprintf(" Replica %d replied %q, but was outvoted: the client accepted %q from %s.",
				a.From, e.answer.text, accepted.text, quorum.Names(right))
		}
	}
	return text
}

// A carriedBatch was prepared in the old view of a view change, and committed in the new one.
type carriedBatch struct{ n, digest uint64 }

func (b carriedBatch) summary() string {
	if b.n == 0 {
		return ""
	}
	return fmt.Sprintf(" Batch %d had been prepared, and was carried over into the new view.", b.n)
}

// findCarried looks for a batch that was carried over, and drops the events of any other batch. unfinished holds the
// batch that each replica's events concern.
func (c *change) findCarried(unfinished map[int]uint64) {
	var committed quorum.Tally[carriedBatch]
	for i := range c.tracks {
		if e, ok := c.first(i, is(kindCommitted)); ok && e.view == c.newView {
			committed.Add(i, carriedBatch{n: unfinished[i], digest: e.value})
		}
	}
	b, ok := committed.Agreed(c.voters)
	earlier := func(e event) bool { return e.kind == kindPrepared && e.view < c.newView && e.value == b.digest }
	if ok && c.voters.Vouch(c.reporting(earlier)) {
		c.carried = b
	}
	for i, t := range c.tracks {
		other := c.carried.n == 0 || unfinished[i] != b.n
		t.events = slices.DeleteFunc(t.events, func(e event) bool {
			return (e.kind == kindPrepared && !earlier(e)) || (other && kindPrePrepare <= e.kind && e.kind <= kindCommitted)
		})
	}
}

// explainCarried shows how far the carried batch got in the old view.
func (c *change) explainCarried() {
	prepared, ok := c.byWeakQuorum(is(kindPrepared))
	if !ok {
		return
	}
	n := c.carried.n
	c.drawMarks(kindPrepared, "prepared", func(event) string { return fmt.Sprintf("has prepared batch %d", n) })
	c.drawMarks(kindCommitted, "committed", func(event) string { return fmt.Sprintf("has committed batch %d", n) })
	text := fmt.Sprintf("The primary proposes batch %d. %s prepare it, but the view ends before they have committed it.",
		n, subject(c.reporting(is(kindPrepared))))
	misled := c.reporting(func(e event) bool { return e.kind == kindPrePrepare && !e.sent && e.value != c.carried.digest })
	if misled != 0 {
		text += fmt.Sprintf(" According to %s, the primary also sent a different version. That one cannot get a quorum too.",
			quorum.Names(misled))
	}
	for i, a := range c.Arrows { // The receiver's word alone must not brand the primary.
		c.Arrows[i].False = a.Kind == messageNames[kindPrePrepare] && misled.Has(a.To) && c.liars.Has(a.From)
	}
	start, _ := c.byWeakQuorum(func(e event) bool { return e.kind == kindPrePrepare || e.kind == kindPrepared })
	c.addPhase("pre-prepare", "Proposal", start, prepared, "%s", text)
}
