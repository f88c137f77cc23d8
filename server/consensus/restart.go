package consensus

import (
	"fmt"

	"github.com/pbft-go/pbft/server/message"
)

// When a replica that starts may vote: with its disk (docs/protocol.md section 5.5), or empty
// (5.6).

// restart is the state of a replica that starts, until it takes part.
type restart struct {
	restored        bool
	startedAt       uint64   // tick of InStart, or at which the epoch was entered
	highestRecorded uint64   // highest number in the records
	answeredUpTo    uint64   // up to here clients may have had their replies before the restart
	batches         []logged // to execute again, from the state on disk up to h
	chosen          []choice // what the present view began with

	undecided bool // it started empty, and the answers so far do not show whether it is new
	tooMany   bool // more than f replicas lost their votes, and the status says so
}

// logged is a committed batch from the log, with the epoch in which it was ordered.
type logged struct {
	slot  *slot
	epoch uint64
}

// onStart executes what is committed. The peers' next Status messages tell whether this
// replica may vote.
func (r *Replica) onStart() {
	r.restart.startedAt = r.tick
	if r.status == message.Normal && !r.restart.restored {
		r.record(Record{Kind: RecJoined})
		return
	}
	if r.status == message.Learner {
		why := "this replica lost what it promised, and must not vote again"
		if r.isInvited() && !r.rejoin.lost {
			r.restart.undecided = r.hasVote(r.c.Self) && !r.c.SetAside
			why = "this replica has no data of its running cluster: it fetches the state, and then asks for its vote"
		}
		r.setStatus(message.Learner, why)
	}
	for _, b := range r.restart.batches {
		r.sendToExecution(b.slot, b.epoch)
	}
	r.restart.batches = nil
	r.tryExecute()
	r.startCatchUp()
	r.eachSlot(func(s *slot) {
		if s.committed {
			r.requireBody(s, s.committedDigest) // the crash may have come before the body was recorded
		}
	})
	if r.c.N == 1 {
		r.resumeVoting()
	}
}

// resumeVoting takes part again after a restart.
func (r *Replica) resumeVoting() {
	r.resumeFromRecords()
	r.processHeldViewChanges()
}

// resumeFromRecords continues in the view, or the view change, of the records. A primary
// gives up its view, since it does not know what it proposed last.
func (r *Replica) resumeFromRecords() {
	r.timers.progressed(r.tick)
	if r.views.asked > r.view {
		r.setStatus(message.Changing, fmt.Sprintf("restarted while it asked for view %d", r.views.asked))
		r.timers.repeat, r.timers.repeatEvery = r.tick+r.retransmitAfter(), r.retransmitAfter()
		r.sendOwnCheckpoints()
		r.storeViewChange(r.views.own, r.views.own.Digest(r.c.Cluster))
		return
	}
	r.setStatus(message.Normal, fmt.Sprintf("restarted in view %d, replica %d is primary", r.view, r.primary()))
	r.views.executed, r.views.installed, r.timers.servingSince = r.lastExec, r.tick, r.serviceTime()
	r.sendOwnCheckpoints()
	if r.started != 0 && r.isPrimary() && r.c.N > 1 {
		r.changeView(r.view+1, Abdication)
		return
	}
	for _, c := range r.restart.chosen {
		r.acceptSelected(c.n, c.digest)
	}
	r.restart.chosen = nil
	r.requeuePending() // requests of the epoch before
	r.processEarlyVotes()
	r.eachSlot(func(s *slot) {
		if s.commitOK {
			r.tryCommitted(s, vote{r.gen(), s.digest})
		}
	})
	r.sendStatus(true)
}

// countStartAnswers decides whether a replica that started empty may vote (5.6). If a
// quorum, itself included, has seen no vote of it in any epoch, it is new and takes part. If
// f+1 have seen one, it has forgotten votes and must stay silent; so it must if a
// certificate has its signature (checkOwnSignature). If the answers of a quorum leave it
// open, it is a learner until the missing replicas answer: one liar must not keep a new
// replica out for good. Every Status is an answer, so the replica need not ask again.
func (r *Replica) countStartAnswers(p *peer, m *message.Status) {
	p.answered, p.sawOwnVote = true, p.sawOwnVote || m.SeenYou
	seen := r.countPeers(func(p *peer) bool { return p.answered && p.sawOwnVote })
	fresh := r.countUnseen()
	switch {
	case seen >= r.f+1:
		r.becomeLearner("this replica started empty, but its peers hold votes of it")
	case fresh >= r.q && r.ckpt.stable.N() >= r.c.First && r.hasFirstState() && !r.needsState() && !r.awaitsCertificate():
		r.restart.undecided = false
		r.timers.progressed(r.tick)
		r.record(Record{Kind: RecJoined}) // before any record of a vote
		r.setStatus(message.Normal, "a quorum holds no vote of this replica: it is new")
		r.sendOwnCheckpoints()
		r.sendStatus(true)
		r.processHeldViewChanges()
	case seen > 0 && fresh+seen >= r.q && r.tick >= r.restart.startedAt+r.timeout() && !r.restart.undecided:
		r.restart.undecided = true
		r.setStatus(message.Learner, fmt.Sprintf("this replica started empty: %d others hold votes of it (%d prove a loss), %d replicas hold none, itself included (%d prove that it is new): it does not vote before the others answer",
			seen, r.f+1, fresh, r.q))
	}
}

// countUnseen returns how many replicas have seen no vote of this one, itself included.
func (r *Replica) countUnseen() int {
	return 1 + r.countPeers(func(p *peer) bool { return p.answered && !p.sawOwnVote && (p.takesPart() || !r.isInvited()) })
}

// isInvited reports whether this replica knows that its cluster has run, and has no proof of an epoch.
// It believes only peers that take part, or replicas that all lost their data could begin again.
func (r *Replica) isInvited() bool { return r.c.Invited && r.c.Current == nil }

// mayBeNew reports whether a replica that entered the present epoch without votes may never have
// given any. If so, it asks its peers, as in the first epoch. Otherwise a replica that merely starts
// late would count as faulty until it has rejoined. Any later incarnation belongs to the disk that
// has its nonce.
func (r *Replica) mayBeNew() bool {
	first := r.hasVote(r.c.Self) && r.c.Current.Incarnation(int(r.c.Self)).Nonce == 0
	return first && !r.rejoin.lost && !r.c.SetAside && !r.hasSigned(&r.epoch.began.Certificate)
}

// awaitsCertificate reports whether a peer claims a checkpoint whose certificate is not
// here yet. The certificate may prove that this replica voted before, even if no peer
// remembers it. The wait ends after a timeout, since a liar has no certificate to send.
func (r *Replica) awaitsCertificate() bool {
	return r.tick < r.restart.startedAt+r.timeout() &&
		r.countPeers(func(p *peer) bool { return p.status.H > r.ckpt.stable.N() }) > 0
}
