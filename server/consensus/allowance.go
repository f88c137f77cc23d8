package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// This file computes the allowance: how long a primary may take to answer (docs/protocol.md section 8.2). It is
// based only on measurements between backups, so a primary cannot raise its allowance by slowing down gradually.
// Durations are in fine steps (see fine) unless they are described as ticks.

const (
	// unknown stands for a duration that has not been measured. It is longer than any real duration.
	unknown = 1 << 40

	// slack is the number of extra ticks that any answer may take.
	slack = 2
	// leastAllowance is the minimum allowance, in ticks. On a busy machine, the scheduler can delay one process for
	// that long without delaying the others.
	leastAllowance = 8
	// A slow or silent backup can raise the allowance to at most outlierFactor times that of the other backups, or to
	// farthest ticks if that is more. The latter is enough for a round trip between any two continents.
	outlierFactor = 3
	farthest      = 30

	// These are the rates that a slow processor is assumed to reach. A primary that orders this much is busy rather
	// than slow.
	groupsPerTick   = 24
	requestsPerTick = 1024
	bytesPerTick    = 256 << 10

	// linkFactor is how many times slower the primary's link may be than the links of the backups.
	linkFactor = 2
	// trialEvery is the minimum time between two trials of the links, as a multiple of the initial timeout.
	trialEvery = 10
	// trialRounds is the number of transfers in a trial. The first one opens TCP's congestion window.
	trialRounds = 2
	// leastPadding is the size of the smallest transfer, in bytes.
	leastPadding = 8 << 10
	// untriedRate is the assumed rate of a link that has had no recent trial, in bytes per tick.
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

// measuredAllowance returns the allowance that follows from this replica's own probes, and the limit up to which
// outliers can raise it.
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

// rankBackups returns the f-th and the (f+1)-th highest value among the other backups. If the primary is faulty, at
// most f-1 backups are, so some correct backup has a value of at least high. Whether or not the primary is faulty,
// some correct backup has a value of at least typical.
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

// processing returns the time that a slow processor needs for w.
func (w work) processing() uint64 {
	return w.groups*fine/groupsPerTick + w.requests*fine/requestsPerTick + w.bytes*fine/bytesPerTick
}

// A primary whose link is saturated answers late, but so would any other replica in its place, unless that replica
// has a faster link. To tell the two cases apart, backups that doubt the primary hold a trial: they all send each
// other, at the same time, as many bytes as the primary delivered while it was late.

// trial describes the last trial that this replica started.
type trial struct {
	startedAt uint64 // startedAt is the tick at which the trial began, plus one, or 0 if there has been none.
	bytes     uint64 // bytes is the size of each transfer.
}

// peerTrial is the state of the trials with one peer.
type peerTrial struct {
	lap
	round    int    // round is the number of transfers requested from the peer in this trial.
	rate     uint64 // rate is the rate at which the peer delivered, in bytes per tick, or 0 if it is unknown.
	measured uint64 // measured is the tick at which rate was measured.

	served   int // served is the number of transfers sent to the peer since the tick servedAt.
	servedAt uint64
}

// padding is the content of every transfer. It is never changed.
var padding [message.MaxPadding]byte

// deliveryTime returns how long the primary may take to deliver the given number of bytes.
func (r *Replica) deliveryTime(bytes uint64) uint64 {
	high, typical := r.rankBackups(func(p *peer) uint64 {
		t := &p.pace.trial
		if t.rate == 0 || r.tick-t.measured > 2*trialEvery*r.c.Timeout {
			return bytes * fine / untriedRate
		}
		rate := t.rate
		if t.nonce != 0 && r.tick > t.sentAt+r.c.Timeout/4 { // The link may have become slower.
			rate = min(rate, max(r.pace.trial.bytes/(r.tick-t.sentAt), untriedRate))
		}
		return bytes * fine / rate
	})
	return linkFactor * min(high, outlierFactor*typical)
}

// trialError returns how much of deliveryTime may be due to measurement error. Transfers are timed in whole ticks,
// so even the fastest link appears to take a few ticks. The error is proportional to the number of bytes, up to
// twice the size of the trial's transfers.
func (r *Replica) trialError(bytes uint64) uint64 {
	tried := max(r.pace.trial.bytes, leastPadding)
	return linkFactor * slack * fine * min(bytes, 2*tried) / tried
}

// startTrial starts a trial with transfers of about the given size, unless there has been one recently.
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

// answerTrial sends a peer the padding that it asked for, subject to a quota, and joins the trial.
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

// onTrialAnswer measures the rate of a completed transfer, and asks for the next one if there is time.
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
