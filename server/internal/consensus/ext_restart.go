package consensus

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file decides when a replica that has just started may vote, whether it has its disk (storage.md
// section 5.5) or is empty (section 5.6).

// restart holds what a replica needs to replay its log after a start, and to decide whether it may vote.
type restart struct {
	restored        bool     // restored reports whether the replica resumes from its records rather than as a new one.
	startedAt       uint64   // startedAt is the tick of InStart, or the tick at which the epoch was entered.
	highestRecorded uint64   // highestRecorded is the highest sequence number in the records.
	answeredUpTo    uint64   // answeredUpTo is the last batch that may have been answered before the restart.
	batches         []logged // batches are to be executed again. They lead from the state on disk up to h.
	chosen          []choice // chosen holds the batches that the current view began with.

	undecided bool // undecided is set if the replica started empty and the answers do not yet show whether it is new.
	tooMany   bool // tooMany is set once the replica has reported that more than f replicas lost their votes.
}

// logged is a committed batch from the log, with the epoch in which it was ordered.
type logged struct {
	slot  *slot
	epoch uint64
}

// onStart hands the committed batches in the log to execution. The peers' next Status messages determine whether this
// replica may vote.
func (r *Replica) onStart() {
	r.restart.startedAt = r.tick

	// A replica that votes from the outset, such as a new cluster of one, has nothing to replay and nothing to ask.
	if r.status == message.Normal && !r.restart.restored {
		r.record(Record{Kind: RecJoined})
		return
	}

	if r.status == message.Learner {
		why := "this replica has lost its votes, and must not vote until it has rejoined"
		if r.isInvited() && !r.rejoin.lost {
			// A voter that has merely started late may yet turn out to be new (see countStartAnswers).
			r.restart.undecided = r.hasVote(r.c.Self) && !r.c.SetAside
			why = r.orFound("this replica has no data: it will fetch the state, and then ask for its vote")
		}
		r.setStatus(message.Learner, why)
	}

	// The batches up to h come from the recovery, because the log may have no room for them. tryExecute continues with
	// those in the log.
	for _, b := range r.restart.batches {
		r.sendToExecution(b.slot, b.epoch)
	}
	r.restart.batches = nil
	r.tryExecute()

	// While this replica was down, the others may have lost their data and begun again (ext_survivor.go).
	r.doubtPeers()

	r.startCatchUp()
	r.eachSlot(func(s *slot) {
		if s.committed {
			r.requireBody(s, s.committedDigest) // The crash may have come before the body was recorded.
		}
	})

	// A cluster of one has no peers whose answers it could wait for. Without records, it is waiting to be founded.
	if r.c.N == 1 && r.restart.restored {
		r.resumeVoting()
	}
}

// resumeVoting continues where the records end, and then acts on the view changes that have arrived since the restart.
func (r *Replica) resumeVoting() {
	r.resumeFromRecords()
	r.processHeldViewChanges()
}

// resumeFromRecords continues in the view, or the view change, that the records end in. A primary that has proposed
// gives up its view, since it does not know what it proposed last.
func (r *Replica) resumeFromRecords() {
	r.timers.progressed(r.tick)

	// A view change is a promise not to vote in lower views, and a restart does not release the replica from it.
	if r.views.asked > r.view {
		r.setStatus(message.Changing, fmt.Sprintf("restarted while asking for view %d", r.views.asked))
		r.timers.statusEvery = r.retransmitAfter()
		r.sendOwnCheckpoints()
		r.storeViewChange(r.views.own, r.views.own.Digest(r.c.Cluster))
		return
	}

	r.setStatus(message.Normal, fmt.Sprintf("restarted in view %d, replica %d is primary", r.view, r.primary()))
	r.views.executed = r.lastExec
	r.views.installed = r.tick
	r.timers.servingSince = r.serviceTime()
	r.sendOwnCheckpoints()

	// Proposals are sent before they are synced. If this primary carried on, it could propose a second batch for a
	// number that it has already used.
	if r.started != 0 && r.isPrimary() && r.c.N > 1 {
		r.changeView(r.view+1, Abdication)
		return
	}

	// The crash may have come after the record of the new view, but before the Prepares for its batches.
	for _, c := range r.restart.chosen {
		r.acceptSelected(c.n, c.digest)
	}
	r.restart.chosen = nil
	r.requeuePending() // Requests may be left over from the previous epoch.

	// The votes that arrived while the replica was starting, together with its own restored ones, may already form
	// quorums. They are counted now, because there may be no further vote to prompt that.
	r.processEarlyVotes()
	r.eachSlot(func(s *slot) {
		if s.commitOK {
			r.tryCommitted(s, vote{gen: r.gen(), digest: s.digest})
		}
	})

	r.sendStatus(true)
}

// countStartAnswers decides whether a replica that started empty may vote (storage.md section 5.6).
//
// If a quorum, including the replica itself, has seen no vote from it in any epoch, it is new and may vote. If f+1
// peers have seen one, or a certificate carries its signature (see checkOwnSignature), it has forgotten votes and
// must stay silent. If a quorum has answered and neither condition holds after a timeout, it becomes a learner, but
// only until the missing replicas answer, because one faulty replica must not keep a new replica out for good. Every
// Status counts as an answer, so the replica need not ask again.
func (r *Replica) countStartAnswers(p *peer, m *message.Status) {
	// A peer cannot take back having seen a vote, since it may have lost its own data in between.
	p.answered = true
	p.sawOwnVote = p.sawOwnVote || m.SeenYou
	seen := r.countPeers(func(p *peer) bool { return p.answered && p.sawOwnVote })
	unseen := r.countUnseen()

	switch {
	case seen >= r.f+1:
		r.becomeLearner("this replica started empty, but its peers hold votes from it")
	case unseen >= r.q && r.isReadyToVoteAsNew():
		r.restart.undecided = false
		r.timers.progressed(r.tick)
		r.record(Record{Kind: RecJoined}) // This must precede the record of any vote.
		r.setStatus(message.Normal, "this replica is new, because a quorum has seen no vote from it")
		r.sendOwnCheckpoints()
		r.sendStatus(true)
		r.processHeldViewChanges()
	case seen > 0 && unseen+seen >= r.q && r.tick >= r.restart.startedAt+r.timeout() && !r.restart.undecided:
		r.restart.undecided = true
		r.setStatus(message.Learner, fmt.Sprintf("this replica started empty, and will not vote until more peers answer. "+
			"So far %d others hold votes from it (%d would prove a loss of data), and %d replicas, including itself, hold "+
			"none (%d would prove that it is new)",
			seen, r.f+1, unseen, r.q))
	}
}

// isReadyToVoteAsNew reports whether a replica that appears to be new has nothing else to wait for. It needs the
// epoch's first state with its certificate, and any later certificate that might show that it has voted after all.
func (r *Replica) isReadyToVoteAsNew() bool {
	return r.ckpt.stable.N() >= r.c.First && r.hasFirstState() && !r.needsState() && !r.awaitsCertificate()
}

// countUnseen returns how many replicas, including this one, have seen no vote from this replica.
func (r *Replica) countUnseen() int {
	// When a cluster is founded, nobody votes yet, so peers that are starting must count. They do so only between
	// replicas that may found it, or replicas that all lost their data could declare each other new. That holds in
	// every epoch, because one survivor is enough to give them its proof.
	counts := func(p *peer) bool {
		foundTogether := !r.c.Invited && !p.status.MayNotFound
		return p.answered && !p.sawOwnVote && (p.takesPart() || foundTogether)
	}
	return 1 + r.countPeers(counts)
}

// orFound completes a report about missing data, if the reason may also be that the cluster has never run.
func (r *Replica) orFound(why string) string {
	hasRun := r.rejoin.lost || r.c.SetAside || r.c.Epoch > 0 || r.h > 0
	if !r.isInvited() || hasRun || !r.hasVote(r.c.Self) {
		return why
	}
	return "if the cluster has never run, found it with \"pbft found\" (docs/founding.md). Otherwise, " + why
}

// isInvited reports whether this replica may only join a running cluster, and has no proof of an epoch. Such a replica
// starts as a learner.
func (r *Replica) isInvited() bool { return r.c.Invited && r.c.Current == nil }

// mayBeNew reports whether a replica that entered the current epoch without votes may never have cast any. If so,
// it asks its peers, as it would in the first epoch. Otherwise a replica that merely starts late would count as
// faulty until it had rejoined. This applies only to a first incarnation, since any later one belongs to the disk
// that holds its nonce.
func (r *Replica) mayBeNew() bool {
	first := r.hasVote(r.c.Self) && r.c.Current.Incarnation(int(r.c.Self)).Nonce == 0
	return first && !r.rejoin.lost && !r.c.SetAside && !r.hasSigned(&r.epoch.began.Certificate)
}

// awaitsCertificate reports whether a peer claims a checkpoint whose certificate has not arrived yet. The
// certificate may prove that this replica voted before, even if no peer remembers it. The wait ends after a timeout,
// since a peer that lies has no certificate to send.
func (r *Replica) awaitsCertificate() bool {
	return r.tick < r.restart.startedAt+r.timeout() &&
		r.countPeers(func(p *peer) bool { return p.status.H > r.ckpt.stable.N() }) > 0
}
