package pbftclient

import (
	"bytes"
	"time"

	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// Every stream begins with a greeting, in which its replica names its epoch and the voters' keys. A client that returns
// from one stream to all of them thus hears from a quorum anyway, and needs no round if those are unchanged. That
// matters because all clients of a crowd may return at the same moment, for example when a replica restarts. client.md
// argues why it is safe.

// A reopening is a set of streams that the client has opened together. Only they can confirm each other: an older
// stream may lead to a correct replica whose news of a later epoch has not got through.
type reopening struct {
	streams quorum.Set // streams holds the replicas whose stream is still opening, or has stayed open.
	present quorum.Set // present holds the replicas that have answered a roll call, which is as good as a greeting.
	began   time.Time  // began is when the client asked for the roll call, or for the first of the streams.
}

// drop takes a replica out of the reopening, because its stream has ended.
func (r *reopening) drop(replica int) { r.streams = r.streams.Without(replica) }

// agrees reports whether the replica claims to be in the client's cluster and epoch, with the same voters.
func (k *conn) agrees() bool {
	c := k.c
	sameEpoch := k.info.Cluster == c.cluster && k.info.Epoch == c.epoch && k.info.Replicas == c.n
	if !sameEpoch || !c.membersCanChange() {
		return sameEpoch
	}

	// The epoch's number does not suffice. A replica without data names that of its file, whatever keys the file lists.
	return bytes.Equal(k.info.VotersDigest[:], signedanswer.VotersDigest(c.known.Named(c.cluster).Anchor()))
}

// welcomeBack handles the new stream of a replica that was missing when the client gave up its other streams. The
// client has to reopen those in order to get that replica's vouchers, so it lets all of them confirm each other. asked
// is when the client asked for the stream.
func (k *conn) welcomeBack(asked time.Time) {
	c := k.c
	canVouch := c.streams.phase == vouched && k.unconfirmed && k.agrees()

	// During a move, this is most likely the primary, which has lost only its connection to the client.
	if !canVouch && c.streams.phase != moving {
		return
	}

	c.useAllStreams("a replica is back")
	r := &c.confirm.reopening
	r.streams = r.streams.With(k.index)
	if asked.Before(r.began) {
		r.began = asked
	}
}

// confirmHeld admits the held streams of the reopening if a quorum of its streams agrees with the client. It leaves all
// other cases to a round, except for the stream to which the client is moving.
func (c *Client) confirmHeld() {
	if !c.holdsStreams() || c.streams.phase == moving {
		return
	}

	// A single replica's claim of a later epoch outweighs any quorum, if it has the proof. A round asks for that.
	r := &c.confirm.reopening
	if !membership.IsRecent(r.began) || c.ahead() != 0 || c.confirm.refusal != nil {
		c.confirmSoon()
		return
	}

	greeted := r.streams & c.voters.Where(func(i int) bool { return c.conns[i].up || c.conns[i].unconfirmed })
	agreeing := c.voters.Where(func(i int) bool { return greeted.Has(i) && c.conns[i].agrees() })
	awaited := r.streams &^ greeted
	if c.voters.Decide(agreeing | r.present) {
		c.admitStreams(agreeing)
	}

	held := c.voters.Where(func(i int) bool { return c.conns[i].unconfirmed })
	switch {
	case held == 0:
	case held&^agreeing != 0, !c.voters.Decide(agreeing | r.present | awaited):
		c.confirmSoon()
	default:
		// An awaited replica may be frozen, and a round can do without it if another stream has stayed open.
		time.AfterFunc(c.greetingPatience(), c.confirmSoon)
	}
}

// greetingPatience returns how long a held stream waits for the other greetings. That is longer in a busy cluster,
// where rounds would only add to the load that delays them.
func (c *Client) greetingPatience() time.Duration {
	return min(max(c.lateAfter()/2, 3*c.pace.clientWait.longest()), membership.Lifetime)
}
