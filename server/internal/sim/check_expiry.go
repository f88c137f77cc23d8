package sim

import (
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// No key may expire within its holder's safe time (I42), which begins when the write is first sent, and lasts for the
// time to live less the margin that the Go client's locks subtract.
//
// A key expires once the agreed time has advanced by its time to live. The checker therefore treats every request as
// the write of a key, and every later batch as one that expires it, which covers all times to live at once. The key is
// early by as much as the write was dated before it was sent, plus the later batch's lead over the true time.

// expiries is the checker's account of how far the agreed time has strayed from the true time. All times are in
// microseconds.
type expiries struct {
	sentAt map[requestKey]int64 // sentAt holds the true time at which each request was first sent.
	// excused holds the accepted batches. It is true if the first correct replica to accept one allowed for an outage
	// or a lengthened timeout, which only fencing covers. The others may have taken that replica's word.
	excused map[crypto.Digest]bool

	// slowest and fastest are the extreme errors of the clocks by which correct replicas have accepted batches.
	slowest, fastest int64

	backdated   int64  // backdated is the most by which a write was dated before it was sent.
	backdatedIn uint64 // backdatedIn is that write's batch, or 0 if there has been no write.
	earliest    int64  // earliest is the most by which a key could have expired too soon.
}

// noteSent records when a request is first sent.
func (k *checker) noteSent(key requestKey) {
	cached(&k.expiries.sentAt, key, func() int64 { return epochUS + k.w.now })
}

// noteAccepted records the circumstances in which a replica has just written the given records.
func (k *checker) noteAccepted(h *host, records []consensus.Record) {
	if h.liar != nil {
		return
	}

	e := &k.expiries
	for i := range records {
		if records[i].Kind != consensus.RecAccept {
			continue
		}
		cached(&e.excused, records[i].Digest, func() bool {
			clockError := h.coreClock - (epochUS + k.w.now)
			if len(e.excused) == 0 {
				e.slowest = clockError
				e.fastest = clockError
			}
			e.slowest = min(e.slowest, clockError)
			e.fastest = max(e.fastest, clockError)
			return h.core.AcceptsOlderTimes()
		})
	}
}

// checkExpiry checks the time of a batch that is executed for the first time, and then notes its writes.
func (k *checker) checkExpiry(x *consensus.Exec) {
	p := k.w.plan
	if x.Batch == nil || p.Exceeds() {
		return
	}

	// Faults and suspensions can take the clocks further apart than max_drift, and that much is not promised.
	e := &k.expiries
	timeout := time.Duration(p.Timeout) * tick * time.Microsecond
	margin := kvop.ExpiryMargin(time.Duration(p.MaxDrift)*time.Microsecond, timeout)
	allowed := margin.Microseconds() + max(e.fastest-e.slowest-p.MaxDrift, 0)

	early := e.backdated + x.TimeUS - (epochUS + k.w.now)
	if e.backdatedIn != 0 && early > e.earliest {
		e.earliest = early
		if early > allowed {
			k.fail("I42", "a key from batch %d expires %s too soon in batch %d, but its holder allows for only %s",
				e.backdatedIn, us(early), x.N, us(allowed))
		}
	}

	if !e.excused[x.Digest] {
		e.noteWrites(x)
	}
}

// noteWrites records how far a batch has backdated its requests.
func (e *expiries) noteWrites(x *consensus.Exec) {
	var r request.Request
	for i := range x.Batch.Groups {
		g := &x.Batch.Groups[i]
		for cur := g.Cursor(); cur.Next(&r); {
			sentAt, known := e.sentAt[requestKey{client: string(g.Client), number: r.Number}]
			if known && (e.backdatedIn == 0 || sentAt-x.TimeUS > e.backdated) {
				e.backdated = sentAt - x.TimeUS
				e.backdatedIn = x.N
			}
		}
	}
}
