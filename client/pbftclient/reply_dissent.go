package pbftclient

import (
	"time"

	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/wire"
)

// A Dissent says how often a replica has contradicted an answer that f+1 others gave. Such a replica is faulty: one
// that is only slow or behind never dissents.
type Dissent struct {
	Replica int
	Kind    string // Kind is "results" or "pages". Later releases may add more.
	Count   uint64
}

// Dissent returns what this client has seen of the current voters, without contacting them. [Client.Status] combines
// it with what the replicas report.
func (c *Client) Dissent() (all []Dissent) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, k := range c.conns {
		for _, kind := range evidence.Kinds {
			if n := c.dissent.book.Count(k.member(), kind); n > 0 {
				all = append(all, Dissent{Replica: k.index, Kind: kind, Count: n})
			}
		}
	}
	return all
}

// dissenters is what a client knows about the replicas that it has outvoted.
type dissenters struct {
	book evidence.Book

	// session and last identify the latest accepted block. The session may be closed before a false reply arrives.
	session *Session
	last    uint64

	proving int              // proving counts the inquiries that are under way.
	resting map[inquiry]bool // resting holds those, and the ones that ended within proofPause.
}

func (k *conn) member() evidence.Member { return evidence.Member{Index: k.index, Key: k.key} }

// outvoted counts a false answer from each of the replicas.
func (c *Client) outvoted(replicas quorum.Set, kind string) {
	for i := range replicas.All() {
		if n, log := c.dissent.book.Note(c.conns[i].member(), kind); log {
			c.log.Warn("outvoted a faulty replica (see docs/troubleshooting.md)", "replica", i, "kind", kind, "times", n)
		}
	}
}

// ownerOf returns the session of a block, which may be closed if the block is the latest accepted one.
func (c *Client) ownerOf(b *wire.Block) *Session {
	if d := &c.dissent; d.session != nil && d.session.handle == b.Handle && d.last == b.N {
		return d.session
	}
	return c.at(b.Handle)
}

// Outvoted implements feed.Source.
func (s feedSource) Outvoted(m feed.Members, replicas quorum.Set) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if m.Epoch == s.c.epoch {
		s.c.outvoted(replicas, evidence.Pages)
	}
}

// linger waits briefly for the remaining replies to the last request, and for any evidence that is being collected. A
// command that exits as soon as it has its result would otherwise notice only the liars that answer first.
func (c *Client) linger() {
	const forReplies, forEvidence = 25 * time.Millisecond, time.Second
	for began := time.Now(); time.Since(began) < forEvidence; time.Sleep(time.Millisecond) {
		c.mu.Lock()
		d := &c.dissent
		unheard := c.voters.Where(func(i int) bool {
			return d.session != nil && c.conns[i].up && !d.session.blocks.Heard(d.last).Has(i)
		})
		done := d.proving == 0 && (unheard == 0 || time.Since(began) >= forReplies)
		c.mu.Unlock()

		if done {
			return
		}
	}
}
