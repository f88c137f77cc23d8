package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// This file computes the allowance: how long a request may take (flow-control.md section 8.2). It is based only on
// what the backups measure among themselves, so a primary cannot raise its allowance by slowing down gradually.
// Durations are in fine steps (see flow.Fine) unless they are described as ticks.

const (
	// unknown stands for a duration that has not been measured. It is longer than any real duration.
	unknown = 1 << 40

	// Any request may take 1/slackShare of the initial timeout, and at least slack ticks.
	slack      = 2
	slackShare = 100
	// A slow or lying backup can raise the reach to at most outlierFactor times that of the other backups, or to
	// farthest ticks if that is more. The latter is enough for a round trip between any two continents.
	outlierFactor = 3
	farthest      = 30
	// stallFactor is how many times longer than this replica the primary may be held up, since it has more to do.
	stallFactor = 8

	// linkFactor is how many times slower the primary's link may be than the links of the backups.
	linkFactor = 2
	// trialEvery is the minimum time between two trials of the links, as a multiple of the initial timeout.
	trialEvery = 10
)

// allowance returns the number of ticks that a request may take before it is overdue. Relaying and ordering it takes
// two exchanges. A backup's reach is the time that it allows for one.
func (r *Replica) allowance() uint64 {
	own, limit := r.measuredReach()

	// The quorum may need a backup that has a slower host than this one, or is further from the others.
	reported, _ := r.rankBackups(func(p *peer) uint64 {
		if r.tick > p.pace.reachAt+3*r.timers.second {
			return 0
		}
		return p.pace.reach
	})

	// A faulty backup can inflate its report, and could thus keep a slow primary in place.
	return 2 * max(own, min(reported, limit)) / fine
}

// measuredReach returns the reach that follows from this replica's own measurements, and the limit up to which other
// backups can raise it.
func (r *Replica) measuredReach() (own, limit uint64) {
	high, typical := r.rankBackups(func(p *peer) uint64 {
		// Round trips are measured in whole ticks, so even a steady one deviates by up to half a tick.
		jitter := p.trip.Deviation - min(p.trip.Deviation, fine/2)
		return p.trip.Mean*3/2 + 4*jitter
	})

	local := r.leastReach() + r.pace.syncs.Mean*3/2 + r.recentStall()*fine
	limit = max(outlierFactor*(local+typical), farthest*fine)
	return min(local+high, limit), limit
}

// leastReach returns the reach of a backup that measures no delay at all.
func (r *Replica) leastReach() uint64 { return max(slack, r.c.Timeout/slackShare) * fine / 2 }

// shareReach tells the others this replica's reach while the cluster is active, unless it is negligible. It does so
// once a second, and sooner if the reach has risen sharply.
func (r *Replica) shareReach() {
	if !r.isActive() {
		return
	}

	p := &r.pace
	own, _ := r.measuredReach()
	due := r.tick >= p.toldAt+r.timers.second || own > 2*p.told
	if due && own > r.leastReach()+fine {
		p.told = own
		p.toldAt = r.tick
		r.broadcastPace(message.Pace{})
	}
}

// measureStall notes whether this replica's event loop or disk is being held up. Whatever starves one replica may be
// starving the primary too, and a replica that is late itself cannot tell how late the primary is.
func (r *Replica) measureStall() {
	held := r.timers.elapsed
	if len(r.deferred) > 0 {
		held = max(held, r.tick-r.deferred[0].at)
	}
	if held > slack {
		r.noteStall(held - slack)
	}
	if r.timers.elapsed >= r.c.Timeout {
		r.pace.thawsUntil = r.tick + r.timeout()
	}
}

func (r *Replica) noteStall(ticks uint64) {
	r.pace.stall.Add(r.tick, leastPaceTimeout, min(ticks, r.paceTimeout()/2))
}

// recentStall returns the number of ticks for which this replica has lately been held up. It halves every 2 s.
func (r *Replica) recentStall() uint64 { return r.pace.stall.Value(r.tick, leastPaceTimeout) }

// measureVotes learns about the disk and the network from a batch that has been executed. A Commit without its Prepare
// shows that a message was lost. If that happens with f+1 peers, the network is to blame, and repairs need their time.
func (r *Replica) measureVotes(s *slot) {
	r.pace.syncs.Add(min(r.lastSync, r.recentStall()+slack))

	lossy := func(p *peer) bool { return p.pace.lossAt != 0 && r.tick <= p.pace.lossAt+trialEvery*r.c.Timeout }
	for _, i := range r.members {
		if s.commits[i].gen != r.gen() || s.prepares[i].gen == r.gen() {
			continue
		}

		r.peers[i].pace.lossAt = r.tick
		if r.countPeers(lossy) > r.f {
			r.noteStall(2 * r.retryAfter())
		}
	}
}

// rankBackups returns the f-th and the (f+1)-th highest value among the other backups. If the primary is faulty, at
// most f-1 backups are, so some correct backup has a value of at least high. Whether or not the primary is faulty,
// some correct backup has a value of at least typical.
func (r *Replica) rankBackups(value func(*peer) uint64) (high, typical uint64) {
	var room [protocol.MaxReplicas]uint64
	values := room[:0]
	primary := r.primary()
	for _, i := range r.members {
		if i != int(r.c.Self) && i != primary {
			values = append(values, value(&r.peers[i]))
		}
	}
	if r.f == 0 {
		return unknown, unknown
	}

	slices.Sort(values)
	return values[len(values)-r.f], values[len(values)-r.f-1]
}

// A primary whose link is saturated answers late, but so would any other replica in its place, unless that replica
// has a faster link. To tell the two cases apart, backups that doubt the primary hold a trial: they all send each
// other data at the same time. The transfers grow until they take long enough to be timed, so a thin link carries
// little.

// padding is the content of every transfer. It is never changed.
var padding [message.MaxPadding]byte

// deliveryTime returns how long the primary may take to deliver the given number of bytes.
func (r *Replica) deliveryTime(bytes uint64) uint64 {
	high, typical := r.rankBackups(func(p *peer) uint64 {
		return bytes * fine / p.pace.trial.Rate(r.tick, 2*trialEvery*r.c.Timeout, r.c.Timeout/4)
	})

	// As with the allowance, a backup that dawdles in the trial can buy the primary only a limited amount of time.
	return linkFactor * min(high, outlierFactor*typical)
}

// grace returns the number of ticks by which a deadline is extended if it has to cover the given number of bytes.
func (r *Replica) grace(bytes int) uint64 {
	if bytes <= smallBytes {
		return 0
	}
	return min(r.deliveryTime(uint64(bytes))/fine, r.slowestBroadcast(bytes))
}

// startTrial starts a trial, unless there has been one recently or this replica needs its link to catch up.
func (r *Replica) startTrial() {
	if !r.normal() || r.isPrimary() || r.isBehind() || !r.pace.trials.Allow(r.tick, trialEvery*r.c.Timeout) {
		return
	}

	for _, i := range r.members {
		if r.isOtherVoter(i) && i != r.primary() {
			r.askForPadding(i, flow.FirstTransfer)
		}
	}
}

// askForPadding starts a timed transfer of the given number of bytes from a peer.
func (r *Replica) askForPadding(from int, bytes uint64) {
	trial := &r.peers[from].pace.trial
	trial.Lap = flow.NewLap(r.c.Nonce, r.tick, from, bytes)
	trial.Bytes = bytes
	r.sendPace(from, message.Pace{Ask: trial.Nonce, Trial: uint32(bytes)})
}

// answerTrial sends a peer the padding that it asked for, subject to a quota, and joins the trial.
func (r *Replica) answerTrial(to int, m *message.Pace) {
	// A small query causes a large answer, so without a quota a faulty peer could fill this replica's link.
	size := int(min(m.Trial, message.MaxPadding))
	budget := r.peers[to].pace.padding.Renew(r.tick, trialEvery*r.c.Timeout/2, 2*message.MaxPadding)

	// A primary sends to all backups at once. Joining the trial puts the backups' links under a similar load.
	betweenBackups := r.normal() && !r.isPrimary() && to != r.primary()
	if betweenBackups && budget.Spend(max(size, flow.FirstTransfer)) {
		r.startTrial()
		r.sendPace(to, message.Pace{Echo: m.Ask, Padding: padding[:size]})
	}
}

// onTrialAnswer measures the rate of a completed transfer, and asks for a larger one if this one was quick. TCP may
// need a few round trips to open its congestion window.
func (r *Replica) onTrialAnswer(from int, m *message.Pace) {
	// A peer that sent less than it was asked for would make its link look faster than it is.
	trial := &r.peers[from].pace.trial
	if uint64(len(m.Padding)) < trial.Bytes {
		return
	}

	distance := r.peers[from].trip.Least()
	took := trial.Finish(r.tick, distance)
	quick := took < r.c.Timeout/16+3*distance
	if quick && trial.Bytes < message.MaxPadding {
		r.askForPadding(from, 4*trial.Bytes)
	}
}
