package pbftbackup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/server/backup"
)

// A HistoryMode says whether a backup includes the history: the executed batches, with their results and events.
type HistoryMode int

// The values of [Options.History].
const (
	DefaultHistory HistoryMode = iota // DefaultHistory is the zero value, and includes it.
	WithHistory
	WithoutHistory
)

// A Range is the batches from First to Last, inclusive.
type Range struct {
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
}

// History describes the history in a backup, together with that in the earlier backups of its series.
type History struct {
	Since   uint64  `json:"since"`   // Since is the last batch of the backup that an increment continues, or 0.
	Batches uint64  `json:"batches"` // Batches is the number of batches that the series holds.
	Missing []Range `json:"missing"` // Missing lists the batches that it lacks.
	Partial []Range `json:"partial"` // Partial lists the batches that it holds without their results or events.
}

func describeHistory(h *backup.History) *History {
	if h == nil {
		return nil
	}
	export := func(ranges archive.Ranges) []Range {
		list := []Range{}
		for _, r := range ranges {
			list = append(list, Range(r))
		}
		return list
	}
	missing, partial := h.Gaps()
	return &History{
		Since:   h.Since,
		Batches: h.Header.State.N - missing.Count(),
		Missing: export(missing),
		Partial: export(partial),
	}
}

const uncheckedBases = "the backup is an increment, and the earlier backups of its series have not been checked"

// CheckBases checks that bases are exactly the earlier backups that a restore of i needs, in any order. Only an
// increment needs any. If they are, it removes the warning with which [Verify] asks for this check.
func (i *Info) CheckBases(bases ...*Info) error {
	var list []*backup.History
	for _, b := range bases {
		list = append(list, b.history)
	}
	if err := i.history.CheckBases(list); err != nil {
		return err
	}
	i.Warnings = slices.DeleteFunc(i.Warnings, func(w string) bool { return w == uncheckedBases })
	return nil
}

// base returns the backup that the new one continues, or nil.
func (j *job) base(h *backup.Header) (*backup.History, error) {
	if j.o.Since == nil {
		return nil, nil
	}
	base := j.o.Since.history
	why := "the earlier backup has no history"
	if base != nil {
		if base.Header.Cluster != h.Cluster || base.Header.State.N > h.State.N {
			return nil, errForeignBase
		}
		// A series is restored with one configuration file, so its first keys must lead to all later ones.
		if then, err := config.ParseShared(h.Cluster, base.Origin); err == nil {
			if proof, err := h.Verify(then); err == nil && !proof.Partial {
				if len(proof.Retired) > then.F() {
					j.info.Warnings = append(j.info.Warnings, "so many keys have changed since this series began that it may "+
						"need the configuration file from that time; keep that file, and begin a new series with a full backup")
				}
				return base, nil
			}
		}
		why = "no proofs lead from the keys with which the series began to the current ones"
	}
	j.info.Warnings = append(j.info.Warnings, why+", so this is a full backup, which begins a new series")
	return nil, nil
}

var errForeignBase = errors.New("the earlier backup is not from the past of this cluster, " +
	"which may have been restored or sealed since: take a full backup")

// appendHistory writes the history after the state that r has read.
func (j *job) appendHistory(ctx context.Context, r *backup.Reader, to io.Writer) error {
	base, err := j.base(r.Header)
	if err != nil {
		return err
	}

	written := &meter{w: to}
	out := bufio.NewWriterSize(written, partBytes)
	at := newAttesters(j.View, r.Header)
	file := r.AppendHistory(out, base)
	err = at.copyHistory(ctx, file, base)
	if err == nil {
		err = errors.Join(file.Close(), out.Flush())
	}
	if written.failed != nil {
		return outputError{written.failed}
	}
	if err != nil {
		return err
	}

	// Gaps may be due to the replicas that failed. Those that have a new key can attest only a newer state.
	keys := j.Known.Anchor().Keys
	suspect := at.failed != 0 && len(r.History.Warnings()) > 0
	if suspect && j.CanChange() && j.resolve(ctx) == nil && !reflect.DeepEqual(keys, j.Known.Anchor().Keys) {
		return errors.New("the members changed while the history was being copied")
	}

	j.info.Failures = append(j.info.Failures, at.problems...)
	j.incomplete = j.explainGaps(ctx, at, r.History)
	return nil
}

// copyHistory writes every batch of which f+1 voters attest a part that base, which may be nil, lacks.
func (at *attesters) copyHistory(ctx context.Context, file *backup.HistoryWriter, base *backup.History) error {
	ctx, cancel := context.WithCancel(ctx)
	defer at.calls.Wait()
	defer cancel()
	var have archive.Holdings
	wanted := archive.Span(1, at.last)
	if base != nil {
		have = base.Holdings()
		whole := archive.InAtLeast(len(have), have[:])
		// The base's last batch is copied again, to check that the cluster still has the same past.
		wanted = wanted.Minus(whole.Minus(archive.Span(base.Last.N, base.Last.N)))
	}
	for _, span := range wanted {
		for n := span.First; n <= span.Last; n = at.next(n + 1) {
			found, err := at.find(ctx, n)
			if err != nil {
				return err
			}
			overlap := base != nil && n == base.Last.N && found.Parts != 0
			if overlap && found.Marks[archive.Batch] != base.Last.Digest {
				return fmt.Errorf("batch %d differs: %w", n, errForeignBase)
			}
			if !overlap && found.Parts&^have.Of(n) == 0 {
				continue
			}
			// More than f+1 attestations keep the backup verifiable after a key has been retired.
			for i := range holdersOf(&found, archive.Whole).All() {
				file.Attest(at.Latest[i])
			}
			if record := at.collect(ctx, &found, span.Last); record != nil {
				if err := file.Add(record); err != nil {
					return err
				}
			}
		}
	}
	return context.Cause(ctx)
}
