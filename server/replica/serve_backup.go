package replica

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/execution"
)

const (
	// maxBackups is the number of backups that callers may download concurrently. Each one may cost a copy of the state.
	maxBackups = 2
	// checkpointWait is how long a backup waits for a stable checkpoint whose state this replica holds.
	checkpointWait = 10 * time.Second
	// readerWait is how long the reader may take to accept a part of a backup. After that, the checkpoint is released.
	readerWait = 20 * time.Second
	// partBytes is the size of the parts in which a backup is sent. The last part may be smaller.
	partBytes = 256 << 10
)

// A backupService holds what the replica knows about the backups that callers have asked for.
type backupService struct {
	readers atomic.Int32 // readers counts the backups that are being read.

	// wanted is the checkpoint that a backup last waited for, and since is when the wait began. Only the event loop uses
	// these fields.
	wanted uint64
	since  time.Time
}

// isOverdue records that a backup is waiting for checkpoint n, and reports whether the primary has had enough time to
// produce it. The primary starts at most one such checkpoint per second.
func (s *backupService) isOverdue(n uint64, now time.Time) bool {
	if s.wanted != n {
		s.wanted = n
		s.since = now
	}
	return now.Sub(s.since) > 2*time.Second
}

// PrepareBackup asks the core for a checkpoint to back up. Only the primary acts on the request.
func (b served) PrepareBackup(ctx context.Context, n uint64) (*pbftv1.PrepareBackupResponse, error) {
	got, err := askLoop(ctx, b.Replica, func() *pbftv1.PrepareBackupResponse {
		covering := b.core.CoveringCheckpoint()
		if start := b.core.EpochStart(); start != nil {
			// An epoch's initial state is signed by the previous members. The checkpoint after it is the first to be signed by
			// the members that a current configuration file lists.
			covering = max(covering, start.State.N+uint64(b.config().CheckpointInterval))
		}

		stable := b.core.Certificate().N()
		if n > stable && b.backups.isOverdue(n, time.Now()) {
			// In an idle cluster, nothing else would reveal that the primary is gone.
			b.inbox.put(driver.Item{From: driver.FromSelf, Input: consensus.Input{Kind: consensus.InComplaint}})
		}
		return &pbftv1.PrepareBackupResponse{N: covering, Stable: stable}
	})
	if err != nil {
		return nil, err
	}

	got.Primary = b.leads()
	b.inbox.put(driver.Item{From: driver.FromSelf,
		Input: consensus.Input{Kind: consensus.InWantCheckpoint, N: max(n, got.GetN())}})
	return got, nil
}

// ReadBackup calls send with successive parts of a backup, which holds the state of a stable checkpoint at n or above
// and its proof. format is the newest version of the file format that the caller can read.
func (b served) ReadBackup(ctx context.Context, n uint64, format uint32, send func(part []byte) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	// A stalled reader may block send indefinitely, so its slot is freed when ctx ends rather than on return.
	context.AfterFunc(ctx, func() { b.backups.readers.Add(-1) })
	readers := b.backups.readers.Add(1)
	if readers > maxBackups {
		return fmt.Errorf("replica %d is already sending %d backups: ask another replica", b.o.Index, maxBackups)
	}

	checkpointTimer := time.AfterFunc(checkpointWait, func() {
		cancel(fmt.Errorf("replica %d has no stable checkpoint at %d or above yet: "+
			"ask for one first, or ask another replica", b.o.Index, n))
	})
	checkpoint, err := b.openCheckpoint(ctx, n)
	checkpointTimer.Stop()
	if err != nil {
		return err
	}

	readerTimer := time.AfterFunc(readerWait, func() {
		cancel(fmt.Errorf("the caller has not read any more of the backup for %v", readerWait))
	})
	defer readerTimer.Stop()

	header, err := b.backupHeader(checkpoint, format)
	if err != nil {
		return err
	}

	buf := backup.AppendHeader(nil, header)
	for done := false; !done; {
		var pieces []execution.Piece
		pieces, done, err = b.readPieces(ctx, checkpoint.read)
		if err != nil {
			return err
		}
		for i := range pieces {
			buf = backup.AppendPiece(buf, &pieces[i])
		}
		if done {
			buf = backup.AppendEnd(buf)
		}

		// Until the end, only full parts are sent, and the remainder waits for the next pieces.
		rest := buf
		for len(rest) >= partBytes || (done && len(rest) > 0) {
			readerTimer.Reset(readerWait)
			part := rest[:min(partBytes, len(rest))]
			if err := send(part); err != nil {
				return err
			}
			rest = rest[len(part):]
		}
		buf = append(buf[:0], rest...)
	}
	return nil
}

// backupHeader returns the header for a backup of checkpoint c. The checkpoint may belong to an earlier epoch, so its
// settings are not necessarily the current ones.
func (b served) backupHeader(c certified, format uint32) (*backup.Header, error) {
	state := c.read.State()
	chain := b.known.Cluster().Chain()
	header := &backup.Header{
		Format: min(format, backup.LatestFormat()), Cluster: b.cluster, State: *state, Certificate: *c.proof,
		Epoch: c.read.Epoch(), Next: c.read.NextEpoch(), Chain: chain.Until(state.Epoch),
	}

	// The checkpoint names its settings by their digest, so any copy with that digest will do.
	want := state.ConfigDigest
	var candidates [][]byte
	if header.Epoch != nil {
		want = header.Epoch.Config
		candidates = append(candidates, header.Epoch.Settings)
	}
	if b.cfg.Digest() == want {
		header.Agreed = b.cfg.Agreed()
		return header, nil
	}

	// A replica that joined later finds the cluster's original settings only in the proofs.
	for _, m := range chain {
		if m.NeedsFile() {
			candidates = append(candidates, m.File)
		}
	}

	for _, settings := range candidates {
		if cfg, err := config.ParseShared(b.cluster, settings); err == nil && cfg.Digest() == want {
			header.Agreed = cfg.Agreed()
			return header, nil
		}
	}

	return nil, fmt.Errorf("replica %d does not have the settings of epoch %d yet: ask another replica",
		b.o.Index, state.Epoch)
}

// certified is a checkpoint that is open for reading, together with its certificate.
type certified struct {
	proof *message.Certificate
	read  *execution.Reading // read is nil while this replica does not hold the checkpoint's state.
}

// openCheckpoint waits for a stable checkpoint at n or above whose state this replica holds, and opens it. The
// checkpoint is released when ctx ends.
func (b served) openCheckpoint(ctx context.Context, n uint64) (c certified, err error) {
	for c.read == nil {
		// The core has the certificate, and the engine has the state. The event loop itself queues the executor's task,
		// which puts it ahead of any batch that would release this checkpoint.
		opened := make(chan certified, 1)
		b.inbox.put(driver.Item{From: driver.FromSelf, Run: func() {
			c := certified{proof: b.core.Certificate()}
			b.exec.do(func() {
				if at := c.proof.N(); at > 0 && at >= n {
					c.read = b.exec.Engine.OpenSnapshot(at)
				}
				if c.read != nil {
					context.AfterFunc(ctx, func() { b.exec.do(c.read.Release) })
				}
				opened <- c
			})
		}})

		c, err = await(ctx, b.Replica, opened)
		if err != nil {
			return c, causeOf(ctx, err)
		}
		if c.read == nil {
			time.Sleep(pollInterval)
		}
	}

	// A checkpoint can become stable without this replica's vote, so its own state may differ.
	if message.CheckpointDigest(b.cluster, c.read.State()) != c.proof.Votes[0].Digest {
		return c, fmt.Errorf("the state of replica %d is not the one that a quorum certified: ask another replica",
			b.o.Index)
	}
	return c, nil
}

// readPieces reads the next pieces of a checkpoint.
func (b served) readPieces(ctx context.Context, r *execution.Reading) (list []execution.Piece, done bool, err error) {
	type answer struct {
		list []execution.Piece
		done bool
		err  error
	}

	a, err := askExecutor(inBulk(ctx), b.exec, func(*execution.Engine) (a answer) {
		a.list, a.done, a.err = r.Next()
		return a
	})
	if err != nil {
		return nil, false, causeOf(ctx, err)
	}
	return a.list, a.done, a.err
}

// causeOf returns the cause of ctx if it ended for a more specific reason than plain cancellation, and err otherwise.
func causeOf(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}
