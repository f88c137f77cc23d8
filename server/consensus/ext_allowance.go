package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/replica/flow"
	"github.com/pbft-go/pbft/server/message"
)

// This file computes the allowance: how long a primary may take to answer (flow-control.md section 8.2). It is
// based only on measurements between backups, so a primary cannot raise its allowance by slowing down gradually.
// Durations are in fine steps (see flow.Fine) unless they are described as ticks.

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
		if !e.Known {
			return unknown
		}
		mean := e.Mean
		if p.pace.probe.Nonce != 0 {
			mean = max(mean, (r.tick-p.pace.probe.SentAt)*fine)
		}
		return mean*3/2 + 4*e.Deviation + slack*fine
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

// processingTime returns the time that a slow processor needs for b.
func processingTime(b *message.Batch) uint64 {
	return uint64(len(b.Groups)*fine/groupsPerTick + int(b.Header.Count)*fine/requestsPerTick +
		len(b.Body)/(bytesPerTick/fine))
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
		if r.understandsPace(i) && i != r.primary() {
			r.askForPadding(i, flow.FirstTransfer)
		}
	}
}

func (r *Replica) askForPadding(from int, bytes uint64) {
	t := &r.peers[from].pace.trial
	t.Lap, t.Bytes = flow.NewLap(r.c.Nonce, r.tick, from, bytes), bytes
	r.sendPace(from, message.Pace{Ask: t.Nonce, Trial: uint32(bytes)})
}

// answerTrial sends a peer the padding that it asked for, subject to a quota, and joins the trial.
func (r *Replica) answerTrial(to int, m *message.Pace) {
	size := int(min(m.Trial, message.MaxPadding))
	budget := r.peers[to].pace.padding.Renew(r.tick, trialEvery*r.c.Timeout/2, 2*message.MaxPadding)
	if r.normal() && !r.isPrimary() && to != r.primary() && budget.Spend(max(size, flow.FirstTransfer)) {
		r.startTrial()
		r.sendPace(to, message.Pace{Echo: m.Ask, Padding: padding[:size]})
	}
}

// onTrialAnswer measures the rate of a completed transfer, and asks for a larger one if this one was quick. TCP may
// need a few round trips to open its congestion window.
func (r *Replica) onTrialAnswer(from int, m *message.Pace) {
	t := &r.peers[from].pace.trial
	if uint64(len(m.Padding)) < t.Bytes {
		return
	}
	distance := r.peers[from].trip.Least()
	if t.Finish(r.tick, distance) < r.c.Timeout/16+3*distance && t.Bytes < message.MaxPadding {
		r.askForPadding(from, 4*t.Bytes)
	}
}
