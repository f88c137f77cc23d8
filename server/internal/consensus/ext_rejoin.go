package consensus

import (
	"cmp"
	"fmt"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file lets a replica that lost its votes vote again (storage.md section 5.6). It fetches the state, and
// then asks for its next incarnation with an ordered request. That request begins a new epoch, in which none of the
// votes that it may have forgotten count. A new member gets its first vote in the same way.

// rejoin is the state of a learner's request to rejoin.
type rejoin struct {
	nonce    uint64    // nonce identifies the incarnation that this disk has asked for, or is 0 if there is none.
	recorded PersistID // recorded is the batch of records with the nonce, or 0 if the nonce was restored from disk.
	askAt    uint64    // askAt is the tick at which to consider asking again.
	lost     bool      // lost reports whether this replica has lost votes and has yet to rejoin.
}

// spendNonce forgets the nonce once its incarnation has begun. A replica that loses the votes of that incarnation
// as well must ask for another one.
func (r *Replica) spendNonce() {
	if r.rejoin.nonce == r.c.Current.Incarnation(int(r.c.Self)).Nonce {
		r.rejoin.nonce = 0
	}
}

// askToRejoin asks for the next incarnation once a second until the request is ordered. A lagging replica catches
// up first, since it could not vote without the state anyway.
func (r *Replica) askToRejoin() {
	if r.status != message.Learner || r.tick < r.rejoin.askAt || r.c.Nonce == 0 || r.epoch.start != nil {
		return
	}
	r.rejoin.askAt = r.tick + r.c.RetryFirst

	// If the request has already been executed, its incarnation is in the epoch that has yet to begin.
	latest := r.c.Current
	if r.epoch.next != nil {
		latest = r.epoch.next
	}
	incarnation := latest.Incarnation(int(r.c.Self))

	// If this process drew the nonce of the current incarnation, it has lost nothing. The votes that it lacks were
	// cast by a second process with the same key, and another incarnation would not help.
	if incarnation.Nonce == cmp.Or(r.rejoin.nonce, r.c.Nonce) || !r.othersCanOrder() || r.isBehind() {
		return
	}

	// The request waits for the record of its nonce. Otherwise a crash could leave an incarnation that no disk can use.
	if r.rejoin.nonce == 0 {
		r.rejoin.nonce = r.c.Nonce
		r.rejoin.recorded = r.record(Record{Kind: RecRejoin, View: r.rejoin.nonce})
	}

	// A learner cannot accuse a primary that ignores the request, so it asks all replicas to watch it.
	r.rejoin.askAt = r.tick + r.timers.second
	ask := request.Rejoin{Replica: int(r.c.Self), Incarnation: incarnation.Number + 1, Nonce: r.rejoin.nonce}
	g, err := ask.Group(r.c.SignGroup)
	assertf(err == nil, "request to rejoin: %v", err)
	r.post(Send{To: Everyone, Msg: &message.Relay{Group: g, Watch: true}, After: r.rejoin.recorded})
}

// othersCanOrder reports whether a quorum of other replicas is voting. If too many replicas have lost their data, it
// reports that once in a status event.
func (r *Replica) othersCanOrder() bool {
	able := r.countPeers((*peer).takesPart)
	lost := 1 + r.countPeers(func(p *peer) bool { return p.status.Status == message.Learner })

	if r.hasVote(r.c.Self) && lost > r.f && able < r.q && !r.restart.tooMany {
		r.restart.tooMany = true
		why := fmt.Sprintf("at least %d of %d replicas lost their data, including this one, but the "+
			"cluster tolerates only %d. The others do not form a quorum of %d, so nothing can be ordered. Put back "+
			"the data if it still exists. Otherwise keep a survivor's data with \"pbftd recover seal\" or, if there "+
			"is no survivor, restore a backup ("+phrase.RecoveryPage+")",
			lost, len(r.members), r.f, r.q)
		r.setStatus(message.Learner, r.orFound(why))
	}

	return able >= r.q
}
