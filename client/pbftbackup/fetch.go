package pbftbackup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/server/backup"
)

// A job takes one backup.
type job struct {
	*clusterview.View
	o    Options
	file *config.Config // file is the caller's configuration.
	cfg  *config.Config // cfg is file with the cluster's id and its current shared values.

	history bool           // history is set if the history is to follow the state.
	state   *backup.Reader // state has read the state that was written, or is nil.

	at        sources
	oversized quorum.Set // oversized holds the sources that have sent more than the limits allow.

	problems []error // problems holds the errors of the replicas that were tried and failed.
	info     *Info   // info describes the backup, once it is complete.

	incomplete error // incomplete is the reason why that backup lacks some of the history, or nil.
}

// resolve finds the cluster's current members. It succeeds even if no quorum confirms them.
func (j *job) resolve(ctx context.Context) (err error) {
	if err := j.Resolve(ctx, clusterview.AskTimeout); err != nil {
		return err
	}
	j.cfg, err = j.Config(j.file)
	return err
}

// A historyError is a failure that came after the state had been written.
type historyError struct{ error }

func (e historyError) Unwrap() error { return e.error }

// rescueState replaces the output with the state alone if err, a result of fetch, concerns only the history. Otherwise
// it returns err.
func (j *job) rescueState(ctx context.Context, out output, err error) error {
	// An increment of another cluster's backup is the caller's mistake, and no failure to copy.
	if !errors.As(err, &historyError{}) || errors.Is(err, errForeignBase) || ctx.Err() != nil {
		return err
	}
	if failed := out.restart(); failed != nil {
		return errors.Join(err, failed)
	}

	j.history = false
	j.incomplete = fmt.Errorf("%w; remove the cause and take another backup, %s", err, orLeaveItOut)
	return j.fetch(ctx, out)
}

// fetch writes a verified backup. If the output is at fault, the error is an outputError.
func (j *job) fetch(ctx context.Context, out output) error {
	for {
		epoch := j.Known.Epoch()
		err := j.fetchOnce(ctx, out)
		if err == nil || errors.As(err, &outputError{}) || !j.CanChange() {
			return err
		}
		// The members or their keys may have changed meanwhile.
		if j.resolve(ctx) != nil || j.Known.Epoch() == epoch {
			return err
		}
		if j.state != nil {
			if failed := out.restart(); failed != nil {
				return outputError{errors.Join(err, failed)}
			}
		}
	}
}

// fetchOnce writes the state, and then the history.
func (j *job) fetchOnce(ctx context.Context, out output) error {
	j.state = nil
	if err := j.fetchFromMembers(ctx, out); err != nil {
		return err
	}
	if j.history {
		j.state.Header.Format = backup.HistoryFormat
		if err := j.appendHistory(ctx, j.state, out); err != nil {
			return historyError{err}
		}
	}
	j.info.describe(j.state, j.o)
	return nil
}

// fetchFromMembers writes the state from the first replica that sends a valid one.
func (j *job) fetchFromMembers(ctx context.Context, out output) (err error) {
	find := j.currentStates
	if j.o.Stable {
		find = j.stableStates
	}
	j.at, err = find(ctx)
	if err != nil {
		return err
	}

	j.problems = nil
	j.oversized = 0
	err = j.fetchFromSources(ctx, out, true)
	if err == nil || errors.As(err, &outputError{}) {
		return err
	}

	// A valid state can exceed the limits if they were lowered after it had grown. If f+1 voters or all of the sources
	// exceeded them, try again without limits.
	if j.Voters().Vouch(j.oversized) || j.oversized.Len() == len(j.at.replicas) {
		j.problems = nil
		return j.fetchFromSources(ctx, out, false)
	}
	return err
}

// fetchFromSources tries the sources in turn. If bounded is set, it gives up on a source that sends more than the
// cluster's limits allow.
func (j *job) fetchFromSources(ctx context.Context, out output, bounded bool) error {
	for _, from := range j.at.replicas {
		w := &meter{w: out}
		err := j.read(ctx, from, w, bounded)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case w.failed != nil:
			return outputError{w.failed}
		case w.longest > partTimeout/2:
			return outputError{
				fmt.Errorf("the output accepted no data for %v, and a replica does not wait that long for a reader: "+
					"write to a file first", w.longest.Round(time.Second)),
			}
		}
		j.problems = append(j.problems, fmt.Errorf("backup of replica %d at %s: %w", from.index, j.Addrs[from.index], err))
		if w.bytes > 0 {
			if err := out.restart(); err != nil {
				return outputError{errors.Join(append(j.problems, err)...)}
			}
		}
	}
	return errors.Join(j.problems...)
}

// read copies one replica's backup to the output, and stops with an error as soon as it fails verification.
func (j *job) read(ctx context.Context, from source, to io.Writer, bounded bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	in, err := j.openBackup(ctx, cancel, from)
	if err != nil {
		return err
	}
	r, err := backup.NewReaderFunc(in, j.verify)
	if err != nil {
		return err
	}
	h := r.Header
	if h.State.N < from.n {
		return fmt.Errorf("it holds the state at %d, although there is a newer one at %d", h.State.N, from.n)
	}
	if j.history && h.Format == 1 && h.State.NextConfigDigest.IsZero() {
		h.Format = 2 // Nothing but the chain is missing, which checkFile adds.
	}
	if h.Format > backup.LatestFormat() || (j.history && h.Format == 1) {
		return fmt.Errorf("it sends format %d instead of format %d", h.Format, backup.LatestFormat())
	}
	h.Reached = j.at.reached
	warnings := append(j.checkFile(h), h.Warnings()...)
	if h.Reached > h.State.N && !j.Voters().Vouch(j.at.claimants) {
		warnings = append(warnings,
			fmt.Sprintf("batch %d is claimed only by replicas %v, which are too few to prove it",
				h.Reached, slices.Collect(j.at.claimants.All())))
	}
	out := bufio.NewWriterSize(to, 1<<18)
	room := roomOf(h)
	info := &Info{Warnings: warnings, Failures: j.problems}
	written := *h
	if j.history {
		written.Format = backup.HistoryFormat
	}
	for record := backup.AppendHeader(nil, &written); ; record = r.Raw() {
		if _, err := out.Write(record); err != nil {
			return err
		}
		piece, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		info.count(piece.Component, piece.Keys)
		if bounded && !room.take(piece.Component, len(piece.Data)) {
			j.oversized = j.oversized.With(from.index)
			return errors.New("it sends more than max_state_bytes and max_clients allow")
		}
	}
	_, _ = out.Write(r.Raw()) // Flush returns any error.
	j.info = info
	j.state = r
	return out.Flush()
}

// verify checks a header against the cluster's current keys, since those in the configuration file may have been
// retired.
func (j *job) verify(h *backup.Header) (*backup.Proof, error) {
	if m := j.Known.Chain().Latest(); m != nil && m.State == h.State && h.Cluster == j.cfg.ClusterID {
		// The current epoch began with this state, so the state is already proven, although it was signed with the previous
		// epoch's keys.
		previous, err := config.ParseShared(h.Cluster, config.EncodeValues(h.Agreed))
		if err != nil {
			return nil, err
		}
		return h.Verify(previous)
	}
	return h.Verify(j.cfg)
}

// checkFile returns warnings if the user's configuration file would not be enough to restore the backup. If the chain
// of proofs in the header is incomplete, checkFile first adds the proofs that this client has.
func (j *job) checkFile(h *backup.Header) []string {
	proof, err := h.Verify(j.file)
	if own := j.Known.Chain().Until(h.State.Epoch); err != nil && h.Format >= 2 && len(own) > 0 {
		// The replica lacks the early proofs or is withholding them, but this client has already verified them itself.
		h.Chain = slices.Concat(own, h.Chain.After(own.Latest().Number()))
		proof, err = h.Verify(j.file)
	}
	if err != nil {
		return []string{
			fmt.Sprintf("%s cannot restore this backup, because too many of its keys have changed. "+
				"Save the file that \"pbft member list --file\" prints now, and keep it with the backup", j.o.configName()),
		}
	}
	if len(proof.Retired) > 0 {
		return []string{fmt.Sprintf("%s is older than the backup, and has keys that have since been retired. Save the "+
			"file that \"pbft member list --file\" prints now, and keep both with the backup", j.o.configName())}
	}
	return proof.Warnings(j.o.configName())
}
