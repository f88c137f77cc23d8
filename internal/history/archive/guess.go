package archive

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Guesser reconstructs the links of batches that an earlier release stored without them, so that even a single copy
// of such a history can be proved. Those releases kept only the application's results, so the Guesser has to infer the
// others. A wrong guess is harmless, because a Prover rejects it.
type Guesser struct {
	// Lookup returns the outcome of a request and its session, according to the client table.
	Lookup func(client string, session, number uint64) (request.Result, uint64)
	// MaxCached is the size of the largest result that a repeated request receives in full, in bytes.
	MaxCached int

	peaks  [64]crypto.Digest // peaks holds the latest node of each height.
	recent []parsed          // recent holds the batches in which to look for the originals of repeated requests.
	bytes  int               // bytes is the total size of those batches.
}

type parsed struct {
	*Record
	batch *message.Batch
}

func (p parsed) size() int { return 1<<10 + len(p.Body) + len(p.Results) + len(p.Events) }

const maxRecentBytes = 8 << 20

// An original is the first execution of a request.
type original struct {
	request.Result
	session uint64
}

// Next must be called for each batch in ascending order, with its parsed body. It returns a guess at the batch's link,
// or nil if the record needs none or lacks the results.
func (g *Guesser) Next(r *Record, b *message.Batch) (guess *Link) {
	for g.bytes > maxRecentBytes {
		g.bytes -= g.recent[0].size()
		g.recent[0] = parsed{}
		g.recent = g.recent[1:]
	}

	newest := parsed{Record: r, batch: b}
	g.recent = append(g.recent, newest)
	g.bytes += newest.size()

	height := Height(r.Header.N)
	linked := *r
	if !r.Parts.Has(Proof) {
		if !r.Parts.Has(Results) {
			return nil
		}
		guess = &Link{Answers: g.answers(r, b), Merged: slices.Clone(g.peaks[:height])}
		slices.Reverse(guess.Merged)
		guess.ResultsRoot, _ = r.resultsRoot(b, guess.Answers)
		linked.Link = guess
	}

	g.peaks[height] = linked.Step().node()
	return guess
}

func (g *Guesser) answers(r *Record, b *message.Batch) (answers []byte) {
	originals := g.originals(r, b)
	for it := range r.Items(b) {
		if it.Applied() {
			continue
		}

		res := it.Result
		o := originals[numbered{client: string(it.Group.Client), number: it.Number}]
		switch {
		case res.Status == request.StatusExpired:
		case res.Status == request.StatusRejected:
			if o.N == 0 || o.N > r.Header.N || o.session == it.Group.Session {
				continue // The number was not taken, so the group must have been skipped.
			}
			res.N = o.N
		case o.N != 0:
			res = o.Result
			if res.N < r.Header.N && len(res.Value) > g.MaxCached {
				res.Tombstone = true
				res.Digest = r.Cluster.ValueDigest(res.Value)
				res.Size = uint64(len(res.Value))
			}
		case it.Retires():
			res.N = r.Header.N
			res.Value = []byte(rules.Retired.With())
		}

		if answers = AppendAnswer(answers, it.Index, &res); len(answers) > maxRecentBytes {
			return nil
		}
	}
	return answers
}

// originals finds the first execution of each request of a batch that the application did not execute there.
func (g *Guesser) originals(r *Record, b *message.Batch) map[numbered]original {
	found := make(map[numbered]original)
	sought := make(map[numbered]bool)
	for it := range r.Items(b) {
		if it.Applied() || it.Result.Status == request.StatusExpired {
			continue
		}
		id := numbered{client: string(it.Group.Client), number: it.Number}
		res, session := g.Lookup(id.client, 0, id.number)
		found[id] = original{Result: res, session: session}
		if it.Kind == request.KindOperation && !it.Retires() {
			sought[id] = true
		}
	}
	for i := len(g.recent) - 1; i >= 0 && len(sought) > 0; i-- {
		for it := range g.recent[i].Items(g.recent[i].batch) {
			if it.Applied() && sought[numbered{client: string(it.Group.Client), number: it.Number}] {
				id := numbered{client: string(it.Group.Client), number: it.Number}
				found[id] = original{Result: it.Result, session: it.Group.Session}
				delete(sought, id)
			}
		}
	}
	return found
}
