package pbftclient

import (
	"time"

	"github.com/pbft-go/pbft/internal/protocol/replies"
)

// A client that the primary has kept waiting sends copies of its requests to one backup, which times them, and involves
// the others if need be. The originals still go to the primary, so a faulty witness cannot delay anything.

// maxCopies bounds the requests that wait to be sent to the witness. Further ones are not shown.
const maxCopies = 1024

// witnessing is what the client holds against the current primary. It is guarded by the client's mutex.
type witnessing struct {
	replies.Grievance
	witness *conn         // witness is the backup that gets the copies, or nil.
	copies  []outstanding // copies holds the requests that have yet to be sent to it.
	ignored bool          // ignored is set once a request was answered only when it had been sent to all replicas.
}

// A backlog sums up the outstanding requests during one check.
type backlog struct {
	begun int64 // begun is when the oldest of them began.
	bytes int   // bytes is the size of them all.
}

func (b *backlog) add(r *slot) {
	if b.bytes == 0 || r.begun < b.begun {
		b.begun = r.begun
	}
	b.bytes += r.size()
}

// checkPace times the oldest request, and brings or dismisses a witness.
func (c *Client) checkPace(t *timeouts) {
	w := &c.pace.witnessing
	check := replies.GrievanceCheck{
		Now:       time.Duration(t.now),
		Interval:  c.interval(),
		Patience:  max(c.patience(), time.Second), // The replicas' limits do not shrink below their defaults either.
		RoundTrip: c.roundTrip(),
		Bytes:     t.backlog.bytes,
	}
	if t.backlog.bytes > 0 && c.mayBringWitness() {
		check.Wait = time.Duration(t.now - max(t.backlog.begun, c.pace.primaryAt, c.pace.reachedAt))
	}

	// An external signer takes time too, and copies would only give it more to do.
	if c.o.external() {
		check.Wait -= check.Patience / 4
	}

	switch begins := w.Update(check); {
	case begins:
		w.witness = c.chooseWitness()
		c.log.Debug("the primary is slow, so a backup gets copies of the requests", "view", c.view)
	case !w.Shows(check.Now):
		w.witness = nil
		w.copies = nil
	}

	// A request is normally shown as it is sent, but may be older than the witness, or have exceeded the limit on copies.
	if w.witness != nil {
		c.each(func(s *Session) { s.out.each(s.show) })
	}
}

// mayBringWitness reports whether slow answers are a reason to involve a backup. They are not in a crowd, where all
// answers may be slow, and copies would make them slower still.
func (c *Client) mayBringWitness() bool {
	target, isPrimary := c.target()
	if !c.settled || !isPrimary || len(c.members) == 1 || c.streams.phase != direct {
		return false
	}
	return c.o.Streams == AllStreams || !c.isCrowded(target) || c.pace.witnessing.ignored
}

// chooseWitness returns the backup whose turn it is, or the next one that is available, or nil.
func (c *Client) chooseWitness() *conn {
	n := uint64(len(c.members))
	first := uint64(c.pace.witnessing.Witness(len(c.members)))
	for place := first; place < first+n; place++ {
		if k := c.primaryOf(c.view + place); place != n && k.up && k.normal {
			return k
		}
	}
	return nil
}

// show queues a copy of a request for the witness, if there is one.
func (s *Session) show(r *slot) {
	w := &s.c.pace.witnessing
	if w.witness == nil || len(w.copies) >= maxCopies {
		return
	}
	if r.shown || r.elsewhere || r.sentToAll() || !w.TakeCopy(r.size()) {
		return
	}

	r.shown = true
	w.copies = append(w.copies, outstanding{s: s, number: r.number})
	w.witness.wakeUp()
}

// gatherCopies adds the queued copies to a message if k is the witness, and reports whether more are left.
func (k *conn) gatherCopies(f *frame) (more bool) {
	w := &k.c.pace.witnessing
	if k != w.witness {
		return false
	}

	f.begin(true, false)
	w.copies = f.addAgain(w.copies)
	return len(w.copies) > 0
}
