package offline

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage"
)

const (
	// tailOverlap is the least number of committed batches in a Tail, for comparison with logs that are a little behind.
	tailOverlap = 16
	// maxListed is the most, which keeps a vote below a megabyte. It is four of the longest checkpoint intervals.
	maxListed = 1 << 14
)

// A logReader restores a core from a log, and finds the tail of that log.
type logReader struct {
	*consensus.Recovery
	config    consensus.Config
	saved     uint64                   // saved is the last batch in the saved state.
	committed map[uint64]crypto.Digest // committed includes the batches that the core has already discarded.
	signed    []consensus.Record       // signed holds the records of epochs, stable checkpoints and new views.
	invalid   error                    // invalid describes the accepted batch at which tail has cut the log short, if any.
}

func newLogReader(c consensus.Config, at consensus.Restored) (*logReader, error) {
	recovery, err := consensus.NewRecovery(c, noSignature, at)
	if err != nil {
		return nil, err
	}
	return &logReader{Recovery: recovery, config: c, saved: at.N, committed: map[uint64]crypto.Digest{}}, nil
}

// Take applies the next record.
func (l *logReader) Take(record *consensus.Record) error {
	switch record.Kind {
	case consensus.RecCommitted:
		l.committed[record.N] = record.Digest
	case consensus.RecEpoch, consensus.RecStable, consensus.RecNewView:
		l.signed = append(l.signed, *record)
	}
	return l.Recovery.Take(record)
}

// commit makes the core treat a batch as committed.
func (l *logReader) commit(n, view uint64, digest crypto.Digest) error {
	return l.Take(&consensus.Record{Kind: consensus.RecCommitted, N: n, View: view, Digest: digest})
}

// takeAnswers adds the commits that a crash has kept out of the log. Any batch in the answer log was executed, and must
// therefore have been committed.
func (l *logReader) takeAnswers(answers map[uint64]storage.Answers) {
	for _, n := range slices.Sorted(maps.Keys(answers)) {
		if _, known := l.committed[n]; known || n <= l.saved {
			continue
		}
		if l.commit(n, answers[n].View, answers[n].Batch) != nil {
			return // The log has lost its end, and the remaining batches lie beyond its window. Sealed.Lacks counts them.
		}
	}
}

// tail returns the tail of the records that have been taken.
func (l *logReader) tail() *Tail {
	at := l.Position()
	t := &Tail{Epoch: at.Epoch, View: at.View, Committed: max(at.LowWatermark, l.saved)}

	batches := map[uint64]TailBatch{}
	for n, digest := range l.committed {
		batches[n] = TailBatch{N: n, Digest: digest}
	}
	for _, record := range l.Window() {
		committed := record.Kind == consensus.RecCommitted
		if !committed && record.N <= t.Committed {
			continue // The saved state may contain another batch.
		}
		if committed && record.N == t.Committed+1 {
			t.Committed++
		}

		// No correct replica votes for an invalid batch, so neither it nor any that follows it was answered.
		if !committed {
			if err := checkBatch(l.config.Cluster, l.config.Limits.Signed, record.N, record.Batch); err != nil {
				l.invalid = fmt.Errorf("batch %d is invalid: %w", record.N, err)
				break
			}
		}

		null := record.Digest == l.config.Cluster.NullDigest(at.Epoch, record.N)
		batches[record.N] = TailBatch{N: record.N, Digest: record.Digest, body: record.Batch, null: null}
	}

	// No certificate covers the batches above the low watermark, so only their digests can show what a copy contains.
	for _, n := range slices.Sorted(maps.Keys(batches)) {
		if n+tailOverlap > t.Committed || (n > at.LowWatermark && n+maxListed > t.Committed) {
			t.Batches = append(t.Batches, batches[n])
		}
	}
	return t
}

// ownTail returns the batches that the replica in dir may have answered. Call it before Replica.
func (l *logReader) ownTail(dir string) *Tail {
	t := l.tail().Trimmed(0)
	t.Halted = endsInHalt(dir, t.Committed)
	return t
}

// hasLostVotes reports whether a replica has lost its data or has never voted. replicas is the size of its cluster.
func hasLostVotes(at consensus.Position, replicas int) bool {
	alone := replicas == 1 && at.Epoch == 0 // Such a replica never records that it has joined.
	return at.Lost || (!at.Joined && !alone)
}

// keepAccepted makes the core execute the accepted batches of t, up to batch last. Like any execution, that stops at
// the first gap or missing body.
func (l *logReader) keepAccepted(t *Tail, last uint64) error {
	for _, b := range t.UpTo(last).after(t.Committed) {
		if _, known := l.committed[b.N]; known {
			continue
		}
		if err := l.commit(b.N, t.View, b.Digest); err != nil {
			return err
		}
	}
	return nil
}
