package consensus

import (
	"cmp"
	"fmt"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/message"
)

// How a replica that lost its votes gets to vote again (docs/protocol.md section 5.6): it fetches the
// state, and asks for its next incarnation by an ordered request. In the epoch that this begins
// nothing counts that it may have forgotten. A new member gets its first vote in the same way.

// rejoin is what a learner asked for.
type rejoin struct {
	nonce    uint64    // of the next incarnation, which this disk may use; 0: none was asked for
	recorded PersistID // has the nonce; 0: it was there at the start
	askAt    uint64    // tick
	lost     bool      // lost reports that this replica has found that it lost votes, in whichever epoch.
}

// spendNonce forgets the nonce once its incarnation has begun. A replica that loses votes of that
// incarnation, too, must ask for another one.
func (r *Replica) spendNonce() {
	if r.rejoin.nonce == r.c.Current.Incarnation(int(r.c.Self)).Nonce {
		r.rejoin.nonce = 0
	}
}

// askToRejoin asks for the next incarnation, once a second until it is ordered. A replica
// that lags asks later: it could not vote before it has the state.
func (r *Replica) askToRejoin() {
	if r.status != message.Learner || r.tick < r.rejoin.askAt || r.c.Nonce == 0 || r.epoch.start != nil {
		return
	}
	r.rejoin.askAt = r.tick + r.c.RetryFirst
	latest := r.c.Current
	if r.epoch.next != nil {
		latest = r.epoch.next
	}
	now := latest.Incarnation(int(r.c.Self))
	// If this process drew the nonce of the present incarnation, it has lost nothing: the votes that it
	// lacks are those of a second process with its key, and another incarnation would not help.
	if now.Nonce == cmp.Or(r.rejoin.nonce, r.c.Nonce) || r.isBehind() || !r.othersCanOrder() {
		return
	}
	if r.rejoin.nonce == 0 {
		r.rejoin.nonce = r.c.Nonce
		r.rejoin.recorded = r.record(Record{Kind: RecRejoin, View: r.rejoin.nonce})
	}
	r.rejoin.askAt = r.tick + r.timers.second
	ask := request.Rejoin{Replica: int(r.c.Self), Incarnation: now.Number + 1, Nonce: r.rejoin.nonce}
	g, err := ask.Group(r.c.SignGroup)
	assertf(err == nil, "request to rejoin: %v", err)
	r.post(Send{To: Everyone, Msg: &message.Relay{Group: g, Watch: true}, After: r.rejoin.recorded})
}

// othersCanOrder reports whether a quorum without this replica takes part, and knows requests to
// rejoin: a replica of an older version takes them for invalid.
func (r *Replica) othersCanOrder() bool {
	able := r.countPeers(func(p *peer) bool { return p.status.Rejoins && p.takesPart() })
	lost := 1 + r.countPeers(func(p *peer) bool { return p.status.Status == message.Learner })
	if r.hasVote(r.c.Self) && lost > r.f && able < r.q && !r.restart.tooMany {
		r.restart.tooMany = true
		r.setStatus(message.Learner, fmt.Sprintf("%d of %d replicas lost their data, this one included, and only %d may: the others are no quorum of %d, and nothing can be ordered; "+
			"stop all replicas and continue with \"pbftd seal\", which keeps what the others have executed (docs/recovery.md); "+
			"or put the data of one of them back if it is still there, or begin a new cluster from a backup or a dump", lost, len(r.members), r.f, r.q))
	}
	return able >= r.q
}
