package ui

import (
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/internal/health"
)

// keptReadings is the number of answers over which throughput and latency are averaged.
const keptReadings = 5

// A reading is one replica's answer to one poll. It is never modified.
type reading struct {
	asked, answered time.Time
	status          *health.Claim
	report          report // report has a nil trace if the replica did not provide one.
	// frontier is the batch that f+1 voters had executed when the replica was asked. Comparing the answer with a later
	// value would make every replica of a busy cluster appear to lag.
	frontier uint64
}

func (x reading) progress() health.Progress {
	return health.Progress{Own: x.status.GetLastExecuted(), Agreed: x.frontier}
}

// A replica is what is known about one member. The slice of readings is replaced, never modified.
type replica struct {
	readings []reading // readings holds the last few answers, oldest first. A failed call does not remove them.
	err      error     // err is set if the last call failed.
}

func (r replica) last() reading {
	if len(r.readings) == 0 {
		return reading{}
	}
	return r.readings[len(r.readings)-1]
}

// A snapshot is what is known about the cluster at one moment. It is never modified.
type snapshot struct {
	*health.Cluster
	at      time.Time
	view    *clusterview.View
	polled  map[int]replica
	current bool // current is set once a quorum has confirmed the members. Until then, they come from the file.
}

func newSnapshot(v *clusterview.View, polled map[int]replica, current bool) *snapshot {
	var members []health.Replica
	for i, addr := range v.Addrs {
		r := polled[i]
		m := health.Replica{Index: i, Addr: addr, Err: r.err}
		if r.err == nil {
			m.Claim = r.last().status
		}
		if n := len(r.readings); n >= 2 {
			m.Adrift = health.Adrift(r.readings[n-2].progress(), r.last().progress())
		}
		if addr != "" {
			members = append(members, m)
		}
	}
	return &snapshot{
		Cluster: health.Examine(v, members),
		at:      time.Now(),
		view:    v,
		polled:  polled,
		current: current,
	}
}

// reached returns the highest value that f+1 of the answering voters have reached.
func (s *snapshot) reached(of func(replica) (uint64, bool)) (uint64, bool) {
	return s.Voters.Reached(func(i int) (uint64, bool) {
		value, ok := of(s.polled[i])
		return value, ok && s.Claim(i) != nil
	})
}

// window returns the first and the last of the recent readings, provided that the replica ran throughout.
func (r replica) window() (first, last reading, ok bool) {
	if len(r.readings) < 2 {
		return first, last, false
	}

	first = r.readings[0]
	last = r.last()
	return first, last, last.status.GetPid() == first.status.GetPid() && last.answered.After(first.answered) &&
		last.status.GetExecutedRequests() >= first.status.GetExecutedRequests()
}

// throughput returns the rate at which a replica claims to execute requests. The unit is requests per 1,000 seconds, so
// that the integer keeps three decimal places.
func throughput(r replica) (uint64, bool) {
	first, last, ok := r.window()
	if !ok {
		return 0, false
	}
	requests := float64(last.status.GetExecutedRequests() - first.status.GetExecutedRequests())
	return uint64(min(1e3*requests/last.answered.Sub(first.answered).Seconds(), 1e15)), true
}

// latency returns the mean time that a replica claims its recent batches took, in microseconds.
func latency(r replica) (uint64, bool) {
	first, last, ok := r.window()
	a := first.report.trace
	b := last.report.trace
	if !ok || a == nil || b.GetTimedBatches() <= a.GetTimedBatches() || b.GetTimedUs() < a.GetTimedUs() {
		return 0, false
	}
	return (b.GetTimedUs() - a.GetTimedUs()) / (b.GetTimedBatches() - a.GetTimedBatches()), true
}
