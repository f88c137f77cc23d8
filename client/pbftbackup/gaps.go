package pbftbackup

import (
	"context"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/server/backup"
)

// ErrIncompleteHistory matches the error for a backup whose history could not be copied, wholly or in part. The backup
// has been written nevertheless. It is valid and holds the whole state, so [Save] and [Write] also return its [Info].
var ErrIncompleteHistory = errors.New("the backup holds the whole state, but not all of the history")

const orLeaveItOut = "or leave the history out with --history=false"

// explainGaps returns the reason why h lacks batches that it should have, with the remedy, or nil if it lacks none.
func (j *job) explainGaps(ctx context.Context, at *attesters, h *backup.History) error {
	missing, _ := h.Gaps()
	missing = missing.Minus(archive.Span(1, h.Since)) // The earlier backups of the series have reported those.

	// Whoever asks for the stable checkpoint expects replicas to be down, and needs only enough to supply something.
	affected := len(h.Warnings()) > 0
	if j.o.Stable {
		affected = missing.Contains(at.last)
	}

	switch {
	case affected && at.Voters.Vouch(at.denied):
		return errors.New("the key lacks the right history: have it granted with the rights backup,history, " +
			orLeaveItOut)
	case affected && at.Voters.Vouch(at.failed):
		return errors.New("too many replicas failed while the history was being copied: remove the cause and take " +
			"another backup, " + orLeaveItOut)
	case len(missing) == 0:
		return nil
	case (at.failed != 0 && missing.Contains(at.last)) || !at.hasTrimmed(ctx, missing[len(missing)-1].First):
		return fmt.Errorf("fewer than %d of the running replicas hold batches %v: start the others, wait until they "+
			"have refilled their histories, and take an increment with --since", at.Voters.WeakQuorum(), missing)
	case j.cfg.StateMachine == "log":
		return fmt.Errorf("the replicas no longer have batches %v, which held entries of the log: keep the older "+
			"backups that have them, and continue with increments (--since) before the replicas delete more", missing)
	}
	return nil
}

// hasTrimmed reports whether batch n may be missing only because the histories begin after it. It takes f+1 voters with
// a hole there to refute that, because the correct ones trim at different batches, and a faulty one could otherwise
// fail every backup by attesting a few of the oldest.
func (at *attesters) hasTrimmed(ctx context.Context, n uint64) bool {
	if n == 1 {
		return true
	}

	failed := at.failed
	hasHole := func(ctx context.Context, i int) (bool, error) {
		if failed.Has(i) {
			return false, nil
		}

		// In the other order, a voter that trims between the two questions would seem to have a hole.
		later, err := at.ask(ctx, i, n)
		if err != nil || later.Next(n).N == n {
			return false, err
		}
		earlier, err := at.ask(ctx, i, 1)
		return err == nil && earlier.Next(1).N < n, err
	}

	var holed quorum.Set
	for a := range quorum.Poll(ctx, at.Voters, hasHole) {
		if a.Value {
			holed = holed.With(a.Replica)
		}
		if at.Voters.Vouch(holed) {
			return false
		}
	}
	return true
}
