package execution

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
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

	digests []byte                     // digests is the encoding of the candidates' part digests.
	awaited [protocol.MaxReplicas]bool // awaited is set for the confirmers that have yet to answer.
}

// A candidate is a record that has not been accepted yet.
type candidate struct {
	*archive.Record
	batch    *message.Batch
	verified archive.Parts
	proved   bool // proved is set if the history tree has verified the record, without the help of confirmers.
	refuted  bool // refuted is set if the history tree contradicts the record, so that no voter can confirm it.
	digests  archive.Marks
	votes    [archive.NumParts]int
}

var everything = archive.Span(1, archive.MaxBatch)

// ask asks the source for the next fragment of the page.
func (g *page) ask(post Post) {
	g.fragments++
	post(message.ReplicaID(g.source), &message.FetchHistory{
		Subject: message.HistoryRecords, First: g.First, Last: g.Last, Offset: uint64(len(g.data)), NoBodies: g.noBodies,
	})
}

// expire handles a missed deadline.
func (r *Refiller) expire(page *page) {
	// If the source has delivered, it is a confirmer that is late. What has been verified without it is worth keeping.
	if page.candidates != nil {
		r.accept(page)
		return
	}

	// The source's link may just be too slow for a page, so its next attempt gets more time.
	source := &r.peers[page.source]
	source.doublings = min(source.doublings+1, maxRefillDoublings)
	r.end(everything)
}

// receiveRecords takes a fragment of the page from its source, and verifies the page once it is complete.
func (r *Refiller) receiveRecords(page *page, answer *message.HistoryAnswer, post Post) {
	switch {
	case answer.Offset != uint64(len(page.data)):
		return
	case len(page.data)+len(answer.Data) > maxPage, answer.More && len(answer.Data) != message.MaxHistory:
		// A correct source stays within the size of a page, and fills every fragment but the last.
		r.end(everything)
		return
	case page.data == nil:
		page.data = slices.Clip(answer.Data)
	default:
		page.data = append(page.data, answer.Data...)
	}

	if answer.More {
		page.ask(post)
		return
	}

	// A busy replica pauses in proportion to what the page has cost, which leaves most of the time to its clients. The
	// time that the messages merely spent travelling has cost them nothing. The cost is capped, or else a slow source
	// could impose a very long pause on all the others.
	source := &r.peers[page.source]
	took := r.now - page.askedAt
	cost := took - min(took, source.roundTrip*page.fragments)
	if r.busy {
		pauseFrom := max(r.readyAt, page.askedAt-min(page.askedAt, burstTicks))
		pause := max(busyShare*min(cost, pageTicks), minPageTicks)
		r.readyAt = pauseFrom + pause
	}
	if took < pageTicks/2 {
		source.doublings = 0
	}

	steps, err := r.decode(page)
	if err != nil {
		r.end(everything)
		return
	}
	if len(page.candidates) == 0 { // The source has lost or trimmed the batch since it listed its holdings.
		r.end(archive.Span(page.Last, page.Last))
		return
	}

	// One copy is enough for the parts that this replica's own history tree proves. Any others need f+1 voters.
	prover := r.Prover(page.Last, steps)
	for i := range page.candidates {
		c := &page.candidates[i]
		c.verified = prover.Prove(c.Record, c.batch)
		c.proved = c.verified != 0
		c.refuted = !c.proved && prover.Refutes(c.Record)
	}
	if slices.ContainsFunc(page.candidates, func(c candidate) bool { return c.Parts&^c.verified != 0 }) {
		r.askConfirmers(page, post)
	}
	r.acceptIfSettled(page)
}

// Prover returns a prover for a range of batches that ends with last, given their steps.
func (r *Refiller) Prover(last uint64, steps []archive.Step) archive.Prover {
	return archive.NewProver(r.Store.Frontier(), append(steps, r.ancestors(last)...))
}

// decode turns the page's data into candidates, and returns all steps that came with them.
func (r *Refiller) decode(page *page) (steps []archive.Step, err error) {
	in := crypto.NewReader(page.data)
	for range in.U8() {
		steps = append(steps, archive.ReadStep(&in))
	}

	bodyBytes := 0
	for n := page.Last; in.Len() > 0 && in.Err() == nil; n-- {
		var c candidate
		if c.Record, err = archive.ReadRecord(&in, r.Cluster); err != nil {
			return nil, err
		}

		// The page's size does not bound the work, because omitted bodies are read from this replica's own disk.
		isFull := len(page.candidates) == pageBatches || bodyBytes >= pageBytes
		if c.Header.N != n || n < page.First || isFull {
			return nil, errors.New("the page has a batch that was not asked for")
		}
		if page.noBodies {
			c.Body = cmp.Or(r.Store.Record(n, true), c.Record).Body
		}
		bodyBytes += len(c.Body)

		// Proofs and part digests cover the body only through the header, so the two must be checked against each other.
		if c.batch, err = c.Parse(); err != nil {
			return nil, err
		}

		if c.Link != nil {
			steps = append(steps, c.Step())
		}
		page.candidates = append(page.candidates, c)
	}

	// The source may have sent only the end of the range, and the confirmers are asked about no more than that.
	page.First = page.Last + 1 - uint64(len(page.candidates))
	return steps, in.Done()
}

// askConfirmers counts the source's vote, and asks the other voters that hold some of the page for theirs.
func (r *Refiller) askConfirmers(page *page, post Post) {
	for i := range page.candidates {
		c := &page.candidates[i]
		c.digests = c.Marks()
		page.digests = appendDigests(page.digests, c.digests)
	}

	r.count(page, page.digests)

	// The question carries the digest of the part digests, so that a confirmer that agrees need not send them all.
	page.deadline = r.now + pageTicks
	question := &message.FetchHistory{
		Subject: message.HistoryMarks, First: page.First, Last: page.Last, Digest: r.Cluster.ValueDigest(page.digests),
	}
	for _, i := range r.voters {
		if i != page.source && len(r.peers[i].holds[archive.Batch].Intersect(archive.Span(page.First, page.Last))) > 0 {
			page.awaited[i] = true
			post(message.ReplicaID(i), question)
		}
	}
}

func (r *Refiller) receiveDigests(page *page, from int, digests []byte) {
	// A confirmer that has the same part digests answers with just the digest of them all.
	if digest := r.Cluster.ValueDigest(page.digests); bytes.Equal(digests, digest[:]) {
		digests = page.digests
	}

	page.awaited[from] = false
	r.count(page, digests)
	r.acceptIfSettled(page)
}

// count counts the part digests of one voter. Each names its batch, so those of another page simply do not match.
func (r *Refiller) count(page *page, digests []byte) {
	in := crypto.NewReader(digests)
	for i := range page.candidates {
		c := &page.candidates[i]
		for part := range archive.NumParts {
			if in.Digest() == c.digests[part] && c.Parts.Has(part) && !c.refuted {
				c.votes[part]++
				if c.votes[part] >= r.enough() {
					c.verified = c.verified.With(part)
				}
			}
		}
	}
}

// acceptIfSettled accepts the page, unless a voter may still confirm more of it.
func (r *Refiller) acceptIfSettled(page *page) {
	// An unverified part is worth waiting for only if f+1 voters have claimed to hold it.
	open := func(c candidate) bool { return c.Parts&^c.verified&page.confirmable.Of(c.Header.N) != 0 }
	if !slices.Contains(page.awaited[:], true) || !slices.ContainsFunc(page.candidates, open) {
		r.accept(page)
	}
}

// accept stores the verified parts of the page.
func (r *Refiller) accept(page *page) {
	held := r.Store.Holdings()
	withdrawn := r.Store.Withdrawn()
	var failed archive.Ranges
	for _, c := range slices.Backward(page.candidates) {
		n := c.Header.N
		c.complete(r.Store.Record(n, false))

		// A copy that adds nothing counts as a failure. Otherwise its source would be asked for it again at once.
		newParts := c.Parts &^ held.Of(n)
		trusted := c.proved || !withdrawn.Contains(n)
		if trusted && c.Parts.Has(archive.Batch) && newParts != 0 {
			page.kept += c.Size()
			r.Store.Add(c.detached(r.Cluster))
		} else {
			failed.Add(archive.Range{First: n, Last: n})
		}
	}

	source := &r.peers[page.source]
	source.refused = source.refused.Union(failed).Minus(held[archive.Events]).Coarse()
	r.end(failed)
}

// complete reduces a candidate to its verified parts, and adds those of the replica's own record, which may be nil. If
// only the body of that record was damaged, it verifies the candidate's.
func (c *candidate) complete(own *archive.Record) {
	// A link that the source has only guessed is not among its parts, but may have turned out to be right.
	c.Parts |= c.verified

	// The store requires the new record to have every part that it already holds.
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

	// Events are stored only together with results.
	c.Parts = c.verified
	if !c.Parts.Has(archive.Results) {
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
