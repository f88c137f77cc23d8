package ui

import (
	"strings"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/membership"
)

const (
	// silentAfter is the age at which a replica's last answer no longer counts, not including its round trips.
	silentAfter = 3 * time.Second
	// keptReadings is the number of answers over which throughput and latency are averaged.
	keptReadings = 5
)

// These are the states that a replica has on the page, besides the statuses that it can report.
const (
	stateUnknown     = "connecting"  // The first call has not ended yet.
	stateUnreachable = "unreachable" // The last call failed, or the current one is taking too long.
	stateRefuses     = "refuses"     // The replica does not accept the key.
	stateStranger    = "stranger"    // The answer names another cluster or another index.
	stateNormal      = "normal"
	stateChanging    = "changing"
	stateLearner     = "learner"
	stateStarting    = "starting"
	stateHalted      = "halted"
)

// A reading is one replica's answer to one poll. It is never modified.
type reading struct {
	asked, answered time.Time
	status          *pbftv1.GetStatusResponse
	report          report // report has a nil trace if the replica did not provide one.
	// frontier is the batch that f+1 voters had executed when the replica was asked. Comparing the answer with a later
	// value would make every replica of a busy cluster appear to lag.
	frontier uint64
}

// A replica is what is known about one member. The slice of readings is replaced, never modified.
type replica struct {
	index    int
	address  string
	link     *membership.Link
	readings []reading // readings holds the last few answers, oldest first. A failed call does not remove them.
	state    string    // state is set by a call that failed, and is otherwise empty.
	problem  string    // problem describes the failure.
}

func (r *replica) last() reading {
	if len(r.readings) == 0 {
		return reading{}
	}
	return r.readings[len(r.readings)-1]
}

// A snapshot is what is known about the cluster at one moment. It is never modified.
type snapshot struct {
	at       time.Time
	members  *membership.Cluster
	voters   agree.Voters
	doubt    error     // doubt says why the members are not confirmed, or is nil.
	current  bool      // current is set once a quorum has confirmed the members. Until then, they come from the file.
	replicas []replica // replicas lists the current members, without those that were removed.
}

func (s *snapshot) find(index int) *replica {
	for i := range s.replicas {
		if s.replicas[i].index == index {
			return &s.replicas[i]
		}
	}
	return &replica{index: index}
}

// state returns one word for a replica's condition, and the reason for it if there is one.
func (s *snapshot) state(r *replica) (state, reason string) {
	last := r.last()
	switch {
	case r.state != "":
		return r.state, r.problem
	case last.status == nil:
		return stateUnknown, ""
	case s.at.Sub(last.answered) > silentAfter+2*last.answered.Sub(last.asked):
		return stateUnreachable, "no answer in time"
	}
	state = strings.ToLower(strings.TrimPrefix(last.status.GetStatus().String(), "REPLICA_STATUS_"))
	return state, quote(last.status.GetStatusReason())
}

// status returns a replica's current status, or nil if it is not answering.
func (s *snapshot) status(index int) *pbftv1.GetStatusResponse {
	r := s.find(index)
	if state, _ := s.state(r); r.state != "" || state == stateUnreachable {
		return nil
	}
	return r.last().status
}

// inState returns the members that are in a state.
func (s *snapshot) inState(state string) (set agree.Set) {
	for i := range s.replicas {
		if now, _ := s.state(&s.replicas[i]); now == state {
			set = set.With(s.replicas[i].index)
		}
	}
	return set
}

// reached returns the highest value that f+1 of the answering voters have reached.
func (s *snapshot) reached(of func(*replica) (uint64, bool)) (uint64, bool) {
	return s.voters.Reached(func(i int) (uint64, bool) {
		if s.status(i) == nil {
			return 0, false
		}
		return of(s.find(i))
	})
}

func (s *snapshot) executed() (uint64, bool) {
	return s.reached(func(r *replica) (uint64, bool) { return r.last().status.GetLastExecuted(), true })
}

// agreed returns what at least f+1 of the answering voters say.
func agreed[S comparable](s *snapshot, statement func(*pbftv1.GetStatusResponse) S) (S, bool) {
	var t agree.Tally[S]
	for i := range s.voters.All() {
		if status := s.status(i); status != nil {
			t.Add(i, statement(status))
		}
	}
	return t.Agreed(s.voters)
}

// A position is a view, together with its epoch and its primary.
type position struct {
	Epoch   uint64 `json:"epoch"`
	View    uint64 `json:"view"`
	Primary int    `json:"primary"`
}

func positionOf(status *pbftv1.GetStatusResponse) position {
	return position{status.GetEpoch(), status.GetView(), int(status.GetPrimary())}
}

// lag returns the number of batches by which the replica was behind the frontier when it was polled.
func (x reading) lag() uint64 { return x.frontier - min(x.frontier, x.status.GetLastExecuted()) }

// window returns the first and the last of the recent readings, provided that the replica ran throughout.
func (r *replica) window() (first, last reading, ok bool) {
	if len(r.readings) < 2 {
		return first, last, false
	}
	first, last = r.readings[0], r.last()
	return first, last, last.status.GetPid() == first.status.GetPid() && last.answered.After(first.answered) &&
		last.status.GetExecutedRequests() >= first.status.GetExecutedRequests()
}

// throughput returns the rate at which a replica claims to execute requests. The unit is requests per 1,000 seconds, so
// that the integer keeps three decimal places.
func throughput(r *replica) (uint64, bool) {
	first, last, ok := r.window()
	if !ok {
		return 0, false
	}
	requests := float64(last.status.GetExecutedRequests() - first.status.GetExecutedRequests())
	return uint64(min(1e3*requests/last.answered.Sub(first.answered).Seconds(), 1e15)), true
}

// latency returns the mean time that a replica claims its recent batches took, in microseconds.
func latency(r *replica) (uint64, bool) {
	first, last, ok := r.window()
	a, b := first.report.trace, last.report.trace
	if !ok || a == nil || b.GetTimedBatches() <= a.GetTimedBatches() || b.GetTimedUs() < a.GetTimedUs() {
		return 0, false
	}
	return (b.GetTimedUs() - a.GetTimedUs()) / (b.GetTimedBatches() - a.GetTimedBatches()), true
}
