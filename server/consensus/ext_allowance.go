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

	// A faulty backup can inflate both values, by answering late or by lying, and could thus keep a slow primary in
	// place. It cannot raise the limit beyond what some correct backup's delay justifies.
	return max(min(max(own, reported), limit), leastAllowance*fine)
}

// measuredAllowance returns the allowance that follows from this replica's own probes, and the limit up to which
// outliers can raise it.
func (r *Replica) measuredAllowance() (own, limit uint64) {
	own, typical := r.rankBackups(func(p *peer) uint64 {
		answers := &p.pace.answers
		if !answers.Known {
			return unknown
		}

		// A probe that is still unanswered shows a sudden delay before the mean does.
		mean := answers.Mean
		if p.pace.probe.Nonce != 0 {
			mean = max(mean, (r.tick-p.pace.probe.SentAt)*fine)
		}
		return mean*3/2 + 4*answers.Deviation + slack*fine
	})

	return own, max(outlierFactor*typical, farthest*fine)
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

// processingTime returns the time that a slow processor needs for b.
func processingTime(b *message.Batch) uint64 {
	forGroups := len(b.Groups) * fine / groupsPerTick
	forRequests := int(b.Header.Count) * fine / requestsPerTick
	forBytes := len(b.Body) / (bytesPerTick / fine)
	return uint64(forGroups + forRequests + forBytes)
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
		if r.understandsPace(i) && i != r.primary() {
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
