package offline

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A Tail describes the end of a replica's log. A replica answers before its record of the commit is durable, so the
// batches that it has merely accepted may have been answered too (docs/internals/recovery.md).
//
// View and Committed excuse a state from containing other logs' batches, so they hold only what the host knows, from
// its own replica or from signatures. For a copy, they may be lower than its log claims (tail_verify.go).
type Tail struct {
	Epoch, View uint64
	Committed   uint64 // Committed is the batch up to which all are known to be committed.
	// Batches lists some of the committed batches and all later ones, in ascending order. There may be gaps.
	Batches []TailBatch

	// Halted is set if the replica has halted, and has committed nothing since. It is not encoded.
	Halted bool
}

// A TailBatch is one batch of a Tail.
type TailBatch struct {
	N      uint64
	Digest crypto.Digest

	// The remaining fields are not encoded.
	body *message.Batch // body is nil for a null batch, and if it is missing.
	null bool
}

// Last returns the last batch that may have been answered, as far as this log knows.
func (t *Tail) Last() uint64 {
	if len(t.Batches) == 0 {
		return t.Committed
	}
	return max(t.Committed, t.Batches[len(t.Batches)-1].N)
}

// find returns the position of the first batch from n onwards, and reports whether that is batch n.
func (t *Tail) find(n uint64) (int, bool) {
	return slices.BinarySearchFunc(t.Batches, n, func(b TailBatch, n uint64) int { return cmp.Compare(b.N, n) })
}

// after returns the batches above n.
func (t *Tail) after(n uint64) []TailBatch {
	i, found := t.find(n)
	if found {
		i++
	}
	return t.Batches[i:]
}

// UpTo returns the tail of a state that ends with batch n.
func (t *Tail) UpTo(n uint64) *Tail {
	kept := len(t.Batches) - len(t.after(n))
	return &Tail{Epoch: t.Epoch, View: t.View, Committed: min(t.Committed, n), Batches: t.Batches[:kept]}
}

// Trimmed returns t without the idle batches at its end, except for those up to batch n. Replicas without a quorum
// still propose empty batches and requests to rejoin. These have answered no client, and would only split the votes. A
// timer that one of them has fired will fire again.
func (t *Tail) Trimmed(n uint64) *Tail {
	trimmed := *t
	for trimmed.Last() > max(t.Committed, n) && trimmed.Batches[len(trimmed.Batches)-1].isIdle() {
		trimmed.Batches = trimmed.Batches[:len(trimmed.Batches)-1]
	}
	return &trimmed
}

// has reports whether t lists a batch.
func (t *Tail) has(b TailBatch) bool {
	i, listed := t.find(b.N)
	return listed && t.Batches[i].Digest == b.Digest
}

// excludes reports whether the log certainly does not have a batch. It may have a committed one that t does not list.
func (t *Tail) excludes(b TailBatch) bool {
	if i, listed := t.find(b.N); listed {
		return t.Batches[i].Digest != b.Digest
	}
	return b.N > t.Committed
}

// agrees reports whether two logs have the same batches, as far as their tails show.
func (t *Tail) agrees(other *Tail) bool {
	return !slices.ContainsFunc(t.Batches, other.excludes) && !slices.ContainsFunc(other.Batches, t.excludes)
}

// Lacks returns the batches of another log that may have been answered, but are not in the state that has executed t up
// to batch last. A committed batch that only one of the tails lists gets the benefit of the doubt.
func (t *Tail) Lacks(last uint64, other *Tail) []TailBatch {
	var lacking []TailBatch
	for _, b := range other.Batches {
		_, listed := t.find(b.N)

		var lacks bool
		switch {
		case b.N <= other.Committed:
			lacks = b.N > last || (listed && !t.has(b))
		case b.isIdle():
		case !t.excludes(b):
			lacks = b.N > last
		default:
			// A rival may have been committed. And a new view selects every batch that an earlier view has committed.
			superseded := b.N <= t.Committed || (t.Epoch == other.Epoch && t.View > other.View)
			lacks = !superseded
		}
		if lacks {
			lacking = append(lacking, b)
		}
	}

	if len(lacking) == 0 && other.Committed > last {
		return []TailBatch{{N: other.Committed}}
	}
	return lacking
}

// LacksOwn is like Lacks, for a host's own log, whose history can list any batch. Above t.Committed, there is therefore
// no benefit of the doubt: a lender could have replaced just the batches that are not compared.
func (t *Tail) LacksOwn(last uint64, own *Tail) []TailBatch {
	if lacking := t.Lacks(last, own); len(lacking) > 0 {
		return lacking
	}

	var doubtful []TailBatch
	for _, b := range slices.Concat(t.after(t.Committed), own.after(t.Committed)) {
		if b.N <= own.Committed && (!t.has(b) || !own.has(b)) {
			doubtful = append(doubtful, b)
		}
	}
	return doubtful
}

// Append appends the encoding of t, which is part of a vote. It contains no requests.
func (t *Tail) Append(b []byte) []byte {
	b = crypto.AppendU64(b, t.Epoch)
	b = crypto.AppendU64(b, t.View)
	b = crypto.AppendU64(b, t.Committed)
	for _, batch := range t.Batches {
		b = crypto.AppendU64(b, batch.N)
		b = append(b, batch.Digest[:]...)
	}
	return b
}

// ParseTail decodes what Append has encoded.
func ParseTail(data []byte) (*Tail, error) {
	in := crypto.NewReader(data)
	t := &Tail{Epoch: in.U64(), View: in.U64(), Committed: in.U64()}

	var previous uint64
	for in.Err() == nil && in.Len() > 0 {
		b := TailBatch{N: in.U64(), Digest: in.Digest()}
		if b.N <= previous {
			return nil, errors.New("its batches are out of order")
		}
		t.Batches = append(t.Batches, b)
		previous = b.N
	}
	return t, in.Done()
}

// isMissing reports whether the log names the batch, but does not have its body.
func (b TailBatch) isMissing() bool { return b.body == nil && !b.null }

// isIdle reports whether the batch is known to contain no client's request.
func (b TailBatch) isIdle() bool {
	return b.null || (b.body != nil && !slices.ContainsFunc(b.body.Groups, isFromClient))
}

func isFromClient(g request.GroupView) bool {
	_, rejoins := g.Rejoin()
	return !rejoins
}

// NameRequests returns a line for each group of requests in some batches, so that operators can tell their clients.
func NameRequests(batches []TailBatch) []string {
	var lines []string
	for _, b := range batches {
		if b.isMissing() {
			lines = append(lines, fmt.Sprintf("batch %d: its requests are not in this log", b.N))
		}
		if b.body == nil {
			continue
		}

		for _, g := range b.body.Groups {
			if isFromClient(g) {
				lines = append(lines, fmt.Sprintf("batch %d: %s", b.N, nameGroup(&g)))
			}
		}
	}
	return lines
}

func nameGroup(g *request.GroupView) string {
	var last request.Request
	cursor := g.Cursor()
	for range g.Count {
		cursor.Next(&last)
	}

	if g.Count == 1 {
		return fmt.Sprintf("request %d of client %q, %.60q", last.Number, g.Client, last.Op)
	}
	return fmt.Sprintf("%d requests of client %q, numbered from %d to %d", g.Count, g.Client, g.FirstNumber(), last.Number)
}
