package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// How long a primary may take. Everything here is measured between backups, so a primary cannot raise
// its allowance by getting worse slowly. Durations are in fine steps unless they are called ticks.

const (
	// unknown stands for a time that has not been measured. It is longer than all others.
	unknown = 1 << 40

	// slack is the number of ticks that any answer may take in addition.
	slack = 2
	// leastAllowance is the number of ticks that a primary may always take. On a busy machine, the scheduler
	// can delay one process that long and not the others.
	leastAllowance = 8
	// A slow or silent backup can raise the allowance to outlierFactor times that of the others, or to
	// farthest ticks, which is enough for a round trip between any two continents.
	outlierFactor = 3
	farthest      = 30

	// A primary that orders this much per tick is busy, not slow.
	groupsPerTick   = 24
	requestsPerTick = 1024
	bytesPerTick    = 256 << 10

	// linkFactor is how many times slower than those of the backups the primary's link may be.
	linkFactor = 2
	// trialEvery is the number of timeouts between two trials of the links.
	trialEvery = 10
	// trialRounds is the number of transfers in a trial. The first one opens TCP's congestion window.
	trialRounds = 2
	// leastPadding is the size of the smallest transfer, in bytes.
	leastPadding = 8 << 10
	// untriedRate is the number of bytes per tick that a link is taken to carry before a trial.
	untriedRate = 128
)

// allowance returns how long the primary may take to answer a probe, or unknown.
func (r *Replica) allowance() uint64 {
	own, limit := r.measuredAllowance()
	if limit >= unknown {
		return unknown
	}
	// Two other backups may be further from each other than either is from this one.
	reported, _ := r.rankBackups(func(p *peer) uint64 {
		if p.pace.gen != r.gen() {
			return 0
		}
		return p.pace.reach
	})
	return max(min(max(own, reported), limit), leastAllowance*fine)
}

// measuredAllowance returns the allowance that follows from this replica's own probes, and the limit to
// which outliers can raise it.
func (r *Replica) measuredAllowance() (own, limit uint64) {
	own, typical := r.rankBackups(func(p *peer) uint64 {
		e := &p.pace.answers
		if !e.known {
			return unknown
		}
		mean := e.mean
		if p.pace.probe.nonce != 0 {
			mean = max(mean, (r.tick-p.pace.probe.sentAt)*fine)
		}
		return mean*3/2 + 4*e.deviation + slack*fine
	})
	return own, max(outlierFactor*typical, farthest*fine)
}

// rankBackups returns the f-th and the (f+1)-th highest of a value over the other backups. If the primary is faulty,
// at most f-1 backups are, and a correct one reaches the first result. A correct one reaches the second in any case.
func (r *Replica) rankBackups(value func(*peer) uint64) (high, typical uint64) {
	var room [protocol.MaxReplicas]uint64
	values, primary := room[:0], r.primary()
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

// processing returns the time that a slow processor needs for some work.
func (w work) processing() uint64 {
	return w.groups*fine/groupsPerTick + w.requests*fine/requestsPerTick + w.bytes*fine/bytesPerTick
}

// A primary whose link is full answers late, and so would any other replica in its place, unless that has a
// better link. To tell the two cases apart, backups that doubt the primary hold a trial: all at once, they
// send each other as many bytes as the primary delivered while it was late.

// trial is this replica's last trial.
type trial struct {
	startedAt uint64 // startedAt is the tick at which it began, plus one.
	bytes     uint64 // bytes is the size of each transfer.
}

// peerTrial is a peer's part in the trials.
type peerTrial struct {
	lap
	round    int
	rate     uint64 // rate is the number of bytes per tick that the peer delivered, or 0.
	measured uint64 // measured is the tick at which it did.

	served   int // served is the number of transfers that the peer got since servedAt.
	servedAt uint64
}

// padding is the content of every transfer. It is never changed.
var padding [message.MaxPadding]byte

// deliveryTime returns how long the primary may take to deliver some bytes.
func (r *Replica) deliveryTime(bytes uint64) uint64 {
	high, typical := r.rankBackups(func(p *peer) uint64 {
		t := &p.pace.trial
		if t.rate == 0 || r.tick-t.measured > 2*trialEvery*r.c.Timeout {
			return bytes * fine / untriedRate
		}
		rate := t.rate
		if t.nonce != 0 && r.tick > t.sentAt+r.c.Timeout/4 { // the link may have become slower
			rate = min(rate, max(r.pace.trial.bytes/(r.tick-t.sentAt), untriedRate))
		}
		return bytes * fine / rate
	})
	return linkFactor * min(high, outlierFactor*typical)
}

// startTrial starts a trial with transfers of about the given size, unless there was one lately.
func (r *Replica) startTrial(bytes uint64) {
	t := &r.pace.trial
	if bytes == 0 || t.startedAt != 0 && r.tick+1-t.startedAt < trialEvery*r.c.Timeout {
		return
	}
	*t = trial{startedAt: r.tick + 1, bytes: min(max(bytes, leastPadding), message.MaxPadding)}
	for _, i := range r.members {
		if r.understandsPace(i) && i != r.primary() {
			r.peers[i].pace.trial.round = 0
			r.askForPadding(i)
		}
	}
}

func (r *Replica) askForPadding(from int) {
	t := &r.peers[from].pace.trial
	t.round++
	t.lap = r.newLap(from, uint64(t.round))
	r.sendPace(from, message.Pace{Ask: t.nonce, Trial: uint32(r.pace.trial.bytes)})
}

// answerTrial sends a peer its padding, within a quota, and joins the trial.
func (r *Replica) answerTrial(to int, m *message.Pace) {
	t := &r.peers[to].pace.trial
	if r.tick-t.servedAt >= trialEvery*r.c.Timeout/2 {
		t.served, t.servedAt = 0, r.tick
	}
	if t.served >= trialRounds || !r.normal() || r.isPrimary() || to == r.primary() {
		return
	}
	t.served++
	size := min(m.Trial, message.MaxPadding)
	// A small transfer says little about a link, so a peer must not choose the size of this replica's trial alone.
	r.startTrial(max(uint64(size), r.pace.lateBytes))
	r.sendPace(to, message.Pace{Echo: m.Ask, Padding: padding[:size]})
}

// onTrialAnswer takes the rate of a transfer.
func (r *Replica) onTrialAnswer(from int, m *message.Pace) {
	t := &r.peers[from].pace.trial
	if uint64(len(m.Padding)) < r.pace.trial.bytes {
		return
	}
	distance, _ := r.RoundTrip(from)
	took := r.tick - t.sentAt
	rate := max(r.pace.trial.bytes/(took-min(took, distance.Least)+1), untriedRate)
	if t.round > 1 {
		rate = max(rate, t.rate)
	}
	t.nonce, t.rate, t.measured = 0, rate, r.tick
	if t.round < trialRounds && took < r.c.Timeout/2 {
		r.askForPadding(from)
	}
}
