package backup

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// History describes the history in a backup. A series consists of a full backup and increments, each of which holds the
// whole state, but only the history that its bases, the backups before it, lack.
type History struct {
	Header *Header
	Since  uint64          // Since is the last batch in the state of the previous backup, or 0 in a full backup.
	Last   message.NDigest // Last has the number and the first part digest of the last batch in the file.

	// Origin holds the encoded agreed values of the full backup, whose keys must be able to verify the whole series.
	Origin []byte

	id, base  crypto.Digest    // id identifies this backup, and base the previous one.
	own       archive.Holdings // own is what this file holds.
	inherited archive.Holdings // inherited is what the bases hold. It is only a claim until CheckBases has succeeded.
}

func (h *History) add(r *archive.Record) {
	n := r.Header.N
	batch := *r
	batch.Keep(1 << archive.Batch) // The other parts need not be hashed.
	h.Last = message.NDigest{N: n, Digest: batch.Marks()[archive.Batch]}
	h.own.Add(n, r.Parts)
}

func (h *History) appendBase(b []byte) []byte {
	b = crypto.AppendBytes(crypto.AppendU64(append(b, h.base[:]...), h.Since), h.Origin)
	for _, list := range h.inherited {
		b = list.Append(b)
	}
	return b
}

func (h *History) readBase(data []byte) error {
	in := crypto.NewReader(data)
	h.base = in.Digest()
	h.Since = in.U64()
	h.Origin = slices.Clone(in.Bytes())

	ok := h.Since <= h.Header.State.N && h.base.IsZero() == (h.Since == 0)
	for part := range h.inherited {
		list, err := archive.ReadRanges(&in)
		h.inherited[part] = list
		ok = ok && err == nil && list.Bounds().Last <= h.Since
	}

	if !ok || in.Done() != nil {
		return errors.New("the description of the previous backup is malformed")
	}
	return nil
}

// Holdings returns what the backup and its bases hold together.
func (h *History) Holdings() archive.Holdings { return h.inherited.Union(h.own) }

// Gaps returns the batches that the backup and its bases lack, and those that they hold without results or events.
func (h *History) Gaps() (missing, partial archive.Ranges) {
	all := h.Holdings()
	return archive.Span(1, h.Header.State.N).Minus(all[archive.Batch]),
		all[archive.Batch].Minus(all[archive.Results].Intersect(all[archive.Events]))
}

// CheckBases checks that bases are the backups that precede h in its series, in any order. Nil stands for a backup
// without a history.
func (h *History) CheckBases(bases []*History) error {
	used := make([]bool, len(bases))
	for h != nil && h.Since > 0 {
		i := slices.IndexFunc(bases, func(b *History) bool { return b != nil && b.id == h.base })
		if i < 0 || used[i] {
			return fmt.Errorf("the increment at batch %d continues a backup at batch %d, which is missing: "+
				"name every earlier backup of the series with --base", h.Header.State.N, h.Since)
		}
		held := bases[i].Holdings()
		if bases[i].Header.Cluster != h.Header.Cluster || bases[i].Header.State.N != h.Since ||
			!slices.EqualFunc(held[:], h.inherited[:], slices.Equal) {
			return fmt.Errorf("the increment at batch %d does not match its base: one of them was changed", h.Header.State.N)
		}
		h = bases[i]
		used[i] = true
	}
	if i := slices.Index(used, false); i >= 0 {
		return surplusBaseError{index: i, name: fmt.Sprint("base number ", i+1)}
	}
	return nil
}

// A surplusBaseError identifies a base that the backup does not need.
type surplusBaseError struct {
	index int
	name  string
}

func (e surplusBaseError) Error() string {
	return fmt.Sprintf("it does not build on %s: name the newest backup of a series, "+
		"and only the earlier ones of that series with --base, once each", e.name)
}

// NameBase makes a result of CheckBases refer to a base by its name. The names are in the order of the bases.
func NameBase(err error, names []string) error {
	if e, ok := errors.AsType[surplusBaseError](err); ok {
		return surplusBaseError{index: e.index, name: names[e.index]}
	}
	return err
}

// describe returns a clause for the summary of the backup.
func (h *History) describe() string {
	if h == nil {
		return ""
	}
	own := count(h.own[archive.Batch].Minus(h.inherited[archive.Batch]).Count(), "batch", "batches")
	if h.Since > 0 {
		return fmt.Sprintf("; it adds the history of %s to the backup at batch %d, which makes %d in the whole series",
			own, h.Since, h.Holdings()[archive.Batch].Count())
	}
	return "; it has the history of " + own
}

// Warnings describes the gaps in the history, which may be nil.
func (h *History) Warnings() (list []string) {
	if h == nil {
		return nil
	}
	note := func(what string, gaps archive.Ranges) {
		if len(gaps) > 0 {
			list = append(list, fmt.Sprintf("the backup's history lacks %s%s (%s), which too few replicas could supply: "+
				"see \"Gaps\" in docs/recovery.md", what, count(gaps.Count(), "batch", "batches"), gaps))
		}
	}
	missing, partial := h.Gaps()
	note("", missing)
	note("the results or events of ", partial)
	return list
}
