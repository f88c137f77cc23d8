package refill

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// A page is a run of batches on its way from one source.
type page struct {
	archive.Range // Range is what was asked for. The source sends as much of its end as fits.
	source        int
	noBodies      bool
	askedAt       uint64
	deadline      uint64
	confirmable   archive.Holdings // confirmable is what was missing, and claimed by f+1 voters.

	data       []byte
	kept       int // kept is the size of the records that were accepted, in bytes.
	fragments  uint64
	candidates []candidate // candidates is nil until all data has arrived. Element i is batch Last-i.

	marks   []byte                     // marks is the encoding of the candidates' marks.
	awaited [protocol.MaxReplicas]bool // awaited is set for the witnesses that have yet to answer.
}

// A candidate is a record that has not been accepted yet.
type candidate struct {
	*archive.Record
	batch    *message.Batch
	verified archive.Parts
	marks    archive.Marks
	votes    [archive.NumParts]int
}

var everything = archive.Span(1, archive.MaxBatch)

func (g *page) ask(post Post) {
	g.fragments++
	post(message.ReplicaID(g.source), &message.FetchHistory{
		Subject: message.HistoryRecords, First: g.First, Last: g.Last, Offset: uint64(len(g.data)), NoBodies: g.noBodies,
	})
}

// expire handles a missed deadline.
func (r *Refiller) expire(g *page) {
	if g.candidates != nil {
		r.accept(g)
		return
	}
	p := &r.peers[g.source]
	p.doublings = min(p.doublings+1, maxDoublings)
	r.end(everything)
}

func (r *Refiller) receiveRecords(g *page, m *message.HistoryAnswer, post Post) {
	switch {
	case m.Offset != uint64(len(g.data)):
		return
	case len(g.data)+len(m.Data) > maxPage, m.More && len(m.Data) != message.MaxHistory:
		r.end(everything)
		return
	case g.data == nil:
		g.data = slices.Clip(m.Data)
	default:
		g.data = append(g.data, m.Data...)
	}
	if m.More {
		g.ask(post)
		return
	}
	// The time that the messages merely spent travelling has cost the clients nothing.
	p := &r.peers[g.source]
	took := r.now - g.askedAt
	cost := took - min(took, p.roundTrip*g.fragments)
	if r.busy {
		r.readyAt = max(r.readyAt, g.askedAt-min(g.askedAt, burstTicks)) + max(busyShare*min(cost, pageTicks), minPageTicks)
	}
	if took < pageTicks/2 {
		p.doublings = 0
	}
	steps, err := r.decode(g)
	if err != nil {
		r.end(everything)
		return
	}
	if len(g.candidates) == 0 { // The source has lost or trimmed the batch since it listed its holdings.
		r.end(archive.Span(g.Last, g.Last))
		return
	}
	prover := r.Prover(g.Last, steps)
	for i := range g.candidates {
		c := &g.candidates[i]
		c.verified = prover.Prove(c.Record, c.batch)
	}
	if slices.ContainsFunc(g.candidates, func(c candidate) bool { return c.Parts&^c.verified != 0 }) {
		r.callWitnesses(g, post)
	}
	r.acceptIfSettled(g)
}

// Prover returns a prover for a range of batches that ends with last, given their steps.
func (r *Refiller) Prover(last uint64, steps []archive.Step) archive.Prover {
	return archive.NewProver(r.Store.Frontier(), append(steps, r.ancestors(last)...))
}

// decode turns the page's data into candidates, and returns all steps that came with them.
func (r *Refiller) decode(g *page) (steps []archive.Step, err error) {
	in := crypto.NewReader(g.data)
	bodies := 0
	for range in.U8() {
		steps = append(steps, archive.ReadStep(&in))
	}
	for n := g.Last; in.Len() > 0 && in.Err() == nil; n-- {
		var c candidate
		if c.Record, err = archive.ReadRecord(&in, r.Cluster); err != nil {
			return nil, err
		}
		if c.Header.N != n || n < g.First || len(g.candidates) == pageBatches || bodies >= pageBytes {
			return nil, errors.New("the page has a batch that was not asked for")
		}
		if g.noBodies {
			c.Body = cmp.Or(r.Store.Record(n, true), c.Record).Body
		}
		bodies += len(c.Body)
		if c.batch, err = c.Parse(); err != nil {
			return nil, err
		}
		if c.Link != nil {
			steps = append(steps, c.Step())
		}
		g.candidates = append(g.candidates, c)
	}
	g.First = g.Last + 1 - uint64(len(g.candidates))
	return steps, in.Done()
}

// callWitnesses counts the source's vote, and asks the other voters that hold some of the page for theirs.
func (r *Refiller) callWitnesses(g *page, post Post) {
	for i := range g.candidates {
		c := &g.candidates[i]
		c.marks = c.Marks()
		g.marks = appendMarks(g.marks, c.marks)
	}
	r.count(g, g.marks)
	g.deadline = r.now + pageTicks
	question := &message.FetchHistory{
		Subject: message.HistoryMarks, First: g.First, Last: g.Last, Digest: r.Cluster.ValueDigest(g.marks),
	}
	for _, i := range r.voters {
		if i != g.source && len(r.peers[i].holds[archive.Batch].Intersect(archive.Span(g.First, g.Last))) > 0 {
			g.awaited[i] = true
			post(message.ReplicaID(i), question)
		}
	}
}

func (r *Refiller) receiveMarks(g *page, from int, marks []byte) {
	if digest := r.Cluster.ValueDigest(g.marks); bytes.Equal(marks, digest[:]) {
		marks = g.marks
	}
	g.awaited[from] = false
	r.count(g, marks)
	r.acceptIfSettled(g)
}

// count counts the marks of one voter. Each mark names its batch, so those of another page simply do not match.
func (r *Refiller) count(g *page, marks []byte) {
	in := crypto.NewReader(marks)
	for i := range g.candidates {
		c := &g.candidates[i]
		for part := range archive.NumParts {
			if in.Digest() == c.marks[part] && c.Parts.Has(part) {
				if c.votes[part]++; c.votes[part] >= r.enough() {
					c.verified = c.verified.With(part)
				}
			}
		}
	}
}

// acceptIfSettled accepts the page, unless a witness may still confirm more of it.
func (r *Refiller) acceptIfSettled(g *page) {
	open := func(c candidate) bool { return c.Parts&^c.verified&g.confirmable.Of(c.Header.N) != 0 }
	if !slices.Contains(g.awaited[:], true) || !slices.ContainsFunc(g.candidates, open) {
		r.accept(g)
	}
}

// accept stores the verified parts of the page.
func (r *Refiller) accept(g *page) {
	p, held := &r.peers[g.source], r.Store.Holdings()
	var failed archive.Ranges
	for _, c := range slices.Backward(g.candidates) {
		n := c.Header.N
		c.complete(r.Store.Record(n, false))
		if c.Parts.Has(archive.Batch) && c.Parts&^held.Of(n) != 0 {
			g.kept += c.Size()
			r.Store.Add(c.detached(r.Cluster))
		} else {
			failed.Add(archive.Range{First: n, Last: n})
		}
	}
	p.refused = p.refused.Union(failed).Minus(held[archive.Events]).Coarse()
	r.end(failed)
}

// complete reduces a candidate to its verified parts, and adds those of the replica's own record, which may be nil. If
// only the body of that record was damaged, it verifies the candidate's.
func (c *candidate) complete(own *archive.Record) {
	c.Parts |= c.verified
	if own != nil && own.Marks()[archive.Batch] == c.Marks()[archive.Batch] {
		kept := own.Parts &^ c.verified
		if kept.Has(archive.Results) {
			c.Results = own.Results
		}
		if kept.Has(archive.Events) {
			c.Events = own.Events
		}
		if kept.Has(archive.Proof) {
			c.Link = own.Link
		}
		c.verified |= kept
	}
	if c.Parts = c.verified; !c.Parts.Has(archive.Results) { // Events are stored only together with results.
		c.Parts &^= 1 << archive.Events
	}
	c.Keep(c.Parts)
}

// detached returns a copy of the record that does not keep the page in memory, which a liar may have padded.
func (c *candidate) detached(cluster crypto.ClusterID) *archive.Record {
	in := crypto.NewReader(c.Append(make([]byte, 0, c.Size()), cluster))
	r, _ := archive.ReadRecord(&in, cluster) // It has just been encoded.
	return r
}
