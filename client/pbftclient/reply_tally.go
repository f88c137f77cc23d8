package pbftclient

import (
	"bytes"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/wire"
)

const (
	// recent is the number of batches for which a session keeps each replica's votes. If a replica is further
	// ahead of the others than that, its oldest vote is overwritten and has to be requested again.
	recent = 32

	// maxHeld limits the size of one replica's unconfirmed results over all sessions, in bytes. Beyond this limit,
	// only the digest of a block is kept.
	maxHeld = 32 << 20
)

// A tally counts the replicas' votes for a session's blocks. A block holds the session's results from one
// batch. Each replica has its own ring buffer, so a faulty replica can only overwrite its own votes.
type tally struct {
	// rings[i][n%recent] is the vote of replica i for batch n. rings[i] is nil until the replica first votes.
	rings [][]blockVote

	// starved is a batch for which f+1 replicas have sent the same digest but no replica has sent the results, or 0 if
	// there is no such batch. since is when the batch entered that state.
	starved uint64
	since   int64
}

// blockVote is one replica's reply for one batch.
type blockVote struct {
	n       uint64 // the batch's sequence number, or 0 if the entry is unused
	digest  crypto.Digest
	results []request.Result // nil if only the digest is known
	size    int              // the size of results, in bytes
	at      int64            // when the vote arrived
	done    bool             // set once the batch has been accepted; the entry then describes the accepted block
	number  uint64           // the first request of the accepted block
}

func (t *tally) at(replica int, n uint64) *blockVote {
	return &t.rings[replica][n%recent]
}

// onBlock counts a replica's block. The block's requests are answered once f+1 replicas have sent the same
// digest and at least one of them has also sent the results. d is the block's digest, which the client has
// computed itself if the block contains results.
func (s *Session) onBlock(k *conn, block *wire.Block, d blockDigest, ended []*Call) []*Call {
	// After a retry, some replicas may answer a request individually and others in a block. Counting the block's
	// results individually too lets the two kinds add up to f+1.
	if s.asked > 0 {
		for i := range block.Results {
			ended = s.vote(k, s.session, &block.Results[i], ended)
		}
	}

	equal, full := s.record(k, block, d)
	switch {
	case !s.c.voters.Vouch(equal):
		return ended
	case full == nil:
		// The digest is confirmed, but the results are missing. If that lasts, the retry loop picks another source.
		if s.tally.starved == 0 {
			s.tally.starved = block.N
			s.tally.since = s.c.now()
		}
		return ended
	}

	accepted := blockVote{n: block.N, digest: d.digest, at: s.c.clock, done: true, number: full.results[0].Number}
	for i := range full.results {
		if r := s.out.at(full.results[i].Number); r != nil && !r.elsewhere {
			if call := s.accept(r, &full.results[i]); call != nil {
				ended = append(ended, call)
			}
		}
	}
	s.settle(&accepted)
	return ended
}

// record stores a replica's vote for a batch. It returns the replicas that have sent the same digest, and one
// of their votes that includes the results, if there is one. It returns zero values if the batch was already
// accepted.
func (s *Session) record(k *conn, block *wire.Block, d blockDigest) (equal quorum.Set, full *blockVote) {
	t := &s.tally
	if n := len(s.c.conns); len(t.rings) < n {
		t.rings = append(t.rings, make([][]blockVote, n-len(t.rings))...)
	}
	if t.rings[k.index] == nil {
		t.rings[k.index] = make([]blockVote, recent)
	}

	vote := t.at(k.index, block.N)
	if vote.n == block.N && vote.done {
		return 0, nil
	}

	// The vote replaces whatever the entry held, so a replica never counts twice for a batch. If its results exceed the
	// replica's allowance of memory, its digest still counts.
	s.c.release(k, vote)
	*vote = blockVote{n: block.N, digest: d.digest, at: s.c.clock}
	if len(block.Results) > 0 && k.held+d.size <= maxHeld {
		vote.results = block.Results
		vote.size = d.size
		k.held += d.size
	}

	for replica := range t.rings {
		if t.rings[replica] == nil {
			continue
		}
		switch other := t.at(replica, block.N); {
		case other.n != block.N:
			// No vote from this replica is stored for the batch.
		case other.done:
			// The batch was accepted without this vote, which can now only show whether its sender has lied.
			s.c.release(k, vote)
			s.judgeBlock(k, vote, other)
			*vote = *other
			return 0, nil
		case other.digest == d.digest:
			equal = equal.With(replica)
			if other.results != nil {
				full = other
			}
		default:
			s.c.useAllStreams("two replicas contradict each other")
		}
	}
	return equal, full
}

// settle marks a batch as accepted, judges the votes for it, and frees their results.
func (s *Session) settle(accepted *blockVote) {
	t := &s.tally
	n := accepted.n
	d := &s.c.dissent
	d.last = *accepted
	d.session = s
	d.heard = 0

	// The entries keep the accepted digest, so that votes which arrive later can be judged too.
	for replica := range t.rings {
		if t.rings[replica] == nil {
			continue
		}
		if vote := t.at(replica, n); vote.n == n {
			s.c.release(s.c.conns[replica], vote)
			s.judgeBlock(s.c.conns[replica], vote, accepted)
			*vote = *accepted
		}
	}

	if t.starved == n {
		t.starved = 0
	}
}

// release frees the results of a vote.
func (c *Client) release(k *conn, b *blockVote) {
	k.held -= b.size
	b.results = nil
	b.size = 0
}

// accept ends a request with the outcome that f+1 replicas have confirmed, and returns its call. It returns nil
// if the outcome is not final.
func (s *Session) accept(r *slot, result *request.Result) *Call {
	s.c.recent.note(result.N, r.begun)

	switch result.Status {
	case request.StatusOK:
		return s.end(r, s.c.resultOf(result), nil)
	case request.StatusExpired:
		return s.end(r, Result{}, ErrExpired)
	case request.StatusRejected:
		if r.call.key != nil && idempotency.VerdictOf(result).Code != 0 {
			return s.end(r, Result{}, &verdictError{n: result.N, value: bytes.Clone(result.Value)})
		}
		return s.end(r, Result{}, ErrNumberReused)
	}
	return nil // NOT_EXECUTED does not end a request
}
