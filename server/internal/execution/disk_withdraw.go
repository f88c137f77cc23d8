package execution

import (
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A replica withdraws the batches that an audit has put in doubt, and then treats them as missing, so it neither serves
// nor signs them. They stay on the disk, because some may be true, or all that is left of another history. Only a proof
// from the history tree ends a withdrawal, either for a copy that the refill has fetched or for the replica's own.

// withdraw acts on what the scrub's audit has found since the last call.
func (s *saver) withdraw() {
	pass := &s.scrub

	// The audit may have read a false batch before the refill replaced it.
	altered := pass.audit.Altered.Minus(pass.replaced)
	doubted := pass.audit.Doubted.Minus(pass.replaced).Minus(s.disk.trimmed())
	pass.audit.Altered = nil
	pass.audit.Doubted = nil

	s.withdrawn = s.withdrawn.Union(doubted)
	s.held = s.held.Without(doubted)
	if len(altered) > 0 {
		s.lost(0, alteredHistory(altered))
	}
}

// noteReplaced records that proved copies have replaced some withdrawn batches. Their links may prove or refute the
// batches below them, so a scrub follows.
func (s *saver) noteReplaced(batches archive.Ranges) {
	if len(batches) > 0 {
		s.scrub.replaced = s.scrub.replaced.Union(batches)
		s.e.CheckHistory()
	}
}

// reconsider notes a withdrawn batch that the scrub has read, if a proof of its link would prove the batch too.
func (s *saver) reconsider(r *archive.Record, batch *message.Batch) {
	if r.Parts.Has(archive.Proof) && r.Covered(batch) != 0 {
		s.scrub.matching.Add(r.Header.N, r.Parts)
	}
}

// reinstate ends the withdrawal of the batches that the scrub has proved. linked holds those whose links it has proved.
// Without this, one false batch would cost a replica the true ones below it, of which it may have the only copies.
func (s *saver) reinstate(linked archive.Ranges) {
	matching := s.scrub.matching
	proved := matching[archive.Batch].Intersect(linked).Intersect(s.withdrawn)

	s.withdrawn = s.withdrawn.Minus(proved)
	s.held = s.held.Union(matching.Without(matching[archive.Batch].Minus(proved)))
}
