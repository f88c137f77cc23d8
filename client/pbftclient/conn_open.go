package pbftclient

import (
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// A request does not wait until its session is open at the backups. It can therefore be executed at a backup that has
// yet to read the Open, and no block of that backup will report it. Replicas do not acknowledge an Open, but they
// handle a stream's messages in order, so the answer to any later query shows what they may have missed.
//
// The first request that is sent after an Open is its pilot, and the replica is asked for the pilot's outcome. If it
// has not executed the pilot, it has not executed the later requests either, because the primary orders a session's
// requests as they arrive. It will then report them all. Otherwise it is asked about those too. An Open thus normally
// costs one query, however many requests are outstanding.
//
// Many sessions are opened for a single request, and the queries would add a tenth to their cost. While the pilot is
// its session's only request, they are therefore put off until there is a reply to it that the others fail to confirm.
//
// Vouchers need no pilot. The primary subscribes to them before it orders the request, and a backup that is ahead
// vouches for its recent blocks too.

// An opening is the state of a session's latest Open on one stream.
type opening struct {
	queued     bool // queued is set until the Open has been sent.
	needsPilot bool // needsPilot is set until the session's next new request is sent.
	owesQuery  bool // owesQuery is set while the query about the pilot is put off.

	// pilot is the number of the pilot, and serial is its slot.serial. The serial is 0 if no answer is of interest.
	pilot, serial uint64
}

// open queues the message that opens a session on this stream. The message asks for full results if this
// replica is the session's source, and otherwise for one digest per batch. If the replica may have missed requests that
// were sent earlier, the caller has to ask for those.
func (k *conn) open(s *Session) {
	o := &s.opening[k.index]
	if !o.queued {
		k.opens = append(k.opens, s)
	}
	*o = opening{queued: true, needsPilot: true}
	k.wakeUp()
}

func (k *conn) gatherOpens(f *frame) {
	n := min(len(k.opens), wire.MaxItems)
	for _, s := range k.opens[:n] {
		s.opening[k.index].queued = false
		s.placeSource()

		// A replica that forwards vouchers must send the results itself, because a voucher holds only a digest.
		open := wire.Open{Handle: s.handle, Client: s.id, Session: s.session, Digests: s.source != k.index}
		if k == k.c.streams.through {
			open.Digests = false
			open.Tickets = k.c.streams.tickets
		}

		f.out.Opens = append(f.out.Opens, open)
		f.size += 32 + len(s.id) + 24*len(open.Tickets)
	}

	k.opens = k.opens[n:]
	if len(k.opens) == 0 {
		k.opens = nil
	}
}

// choosePilot makes a request that has just been launched the pilot of the Opens that need one. Only a new request will
// do for a new Open, because an answer about any other may be older than that Open.
func (s *Session) choosePilot(r *slot, isNew bool) {
	for i := range s.opening {
		k := s.c.conns[i]
		o := &s.opening[i]

		// A pilot that has ended without a query has shown nothing.
		if o.owesQuery && s.out.at(o.pilot) == nil {
			*o = opening{queued: o.queued, needsPilot: true}
		}

		isFirst := o.needsPilot && isNew
		if isFirst || s.outrunsPilot(r, o) {
			// The replica may have missed the previous pilot and what followed it, and the new pilot will not show that.
			if o.pilot != r.number {
				s.askAboutPilot(k)
			}
			s.askAfterPilot(k, r)
			*o = opening{queued: o.queued, owesQuery: r.mayOvertakeOpen(k), pilot: r.number, serial: r.serial}
		}
		if s.out.count > 1 {
			s.askAboutPilot(k)
		}
	}
}

// askAboutPilot sends the query about a replica's pilot, if that is still owed.
func (s *Session) askAboutPilot(k *conn) {
	o := &s.opening[k.index]
	if !o.owesQuery {
		return
	}

	if pilot := s.out.at(o.pilot); pilot != nil {
		o.owesQuery = false
		s.askAbout(pilot, k)
	}
}

// askAboutPilots sends all queries that have been put off.
func (s *Session) askAboutPilots() {
	for i := range s.opening {
		s.askAboutPilot(s.c.conns[i])
	}
}

// mayOvertakeOpen reports whether a request in flight may be executed at a replica that has not read an earlier Open.
// That is impossible on the Open's own stream, and does not matter at a primary that the client is leaving.
func (r *slot) mayOvertakeOpen(k *conn) bool { return r.to != k.index && k != k.c.streams.move.former }

// outrunsPilot reports whether launching r shows that requests may not be executed in the order in which they were
// sent: r is the pilot itself, which has been refused or lost, or it takes another way.
func (s *Session) outrunsPilot(r *slot, o *opening) bool {
	pilot := s.out.at(o.pilot)
	return o.serial != 0 && pilot != nil && (pilot == r || pilot.to != r.to)
}

// askAfterPilot asks a replica about the requests in flight that have been sent since its pilot, apart from one. It
// does so at most once for each pilot.
func (s *Session) askAfterPilot(k *conn, except *slot) {
	o := &s.opening[k.index]
	if o.serial == 0 {
		return
	}

	s.out.each(func(r *slot) {
		if r.inFlight > 0 && r.serial > o.serial && r != except && r.mayOvertakeOpen(k) {
			s.askAbout(r, k)
		}
	})
	o.serial = 0
}

// recoverMissed handles a stored result, which shows that the replica may have missed the Open's first blocks.
func (s *Session) recoverMissed(k *conn, stored *request.Result) {
	s.askAboutPilots()

	r := s.out.at(stored.Number)
	if o := &s.opening[k.index]; o.pilot == stored.Number {
		// If the replica has sent the pilot's block, only the query was late. The source's may have been a mere digest.
		if k.index != s.source && s.blocks.HasVoted(k.index, stored.N) {
			o.serial = 0
		}
		s.askAfterPilot(k, r)
	}

	// If the source has missed a block, the others' digests confirm nothing, because they do not cover single results.
	// Those replicas have to be asked too, but only once they have executed the batch; see also confirmStored.
	if r != nil && k.index == s.source && r.storedIn == 0 && stored.N != 0 {
		r.storedIn = stored.N
		s.askEach(r, s.blocks.Agreeing(stored.N))
	}
}

// confirmStored asks the replicas that agree on the digest of block n about the results that the source has sent
// individually for that batch.
func (s *Session) confirmStored(n uint64) {
	agreeing := s.blocks.Agreeing(n)
	s.out.each(func(r *slot) {
		if r.storedIn == n {
			s.askEach(r, agreeing)
		}
	})
}

func (s *Session) askEach(r *slot, replicas quorum.Set) {
	for i := range replicas.All() {
		s.askAbout(r, s.c.conns[i])
	}
}

// askAbout asks a replica for the outcome of an outstanding request.
func (s *Session) askAbout(r *slot, k *conn) {
	k.ask(wire.OutcomeQuery{Handle: s.handle, Number: r.number, Session: s.session})
}
