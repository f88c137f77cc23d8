package replies

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

var noRights = OfRefusal(cluster, 1, "no rights")

// Replicas 0 and 1 have refused, so the proof depends on replica 2. The request began at time 10.
func TestARefusalProvesNothingIfAReportOfTheExecutionMayHavePrecededIt(t *testing.T) {
	const begun = 10
	for _, c := range []struct {
		name                         string
		reopened                     int64
		refuses, reports, unexecuted bool
		want                         bool
	}{
		{name: "a refusal", refuses: true, want: true},
		{name: "no refusal"},
		{name: "a refusal after a result", refuses: true, reports: true},
		{name: "a refusal on a new stream", refuses: true, reopened: begun + 1},
		{name: "the same, and NOT_EXECUTED", refuses: true, reopened: begun + 1, unexecuted: true, want: true},
	} {
		var l Ledger
		var r Request
		for i := range 2 {
			r.Refuse(l.from(i), noRights)
			r.Prove(i, &Blocks{}, begun, 0)
		}

		if c.reports {
			r.Add(four, l.from(2), OfResult(cluster, session, new(resultAt(5))))
		}
		if c.unexecuted {
			r.NoteUnexecuted(2)
		}
		if c.refuses {
			r.Refuse(l.from(2), noRights)
		}

		r.Prove(2, &Blocks{}, begun, c.reopened)
		if got := r.NeverExecuted(four); got != c.want {
			t.Errorf("%s: NeverExecuted = %t, want %t", c.name, got, c.want)
		}
	}
}

func TestInconclusiveRefusalsEndARequestOnlyIfTheyOutlastTheGrace(t *testing.T) {
	for _, c := range []struct {
		name    string
		working quorum.Set
		proved  bool
	}{
		{name: "a working replica has not refused", working: quorum.SetOf(0, 1, 2, 3), proved: true},
		{name: "the refusals prove nothing", working: quorum.SetOf(0, 1, 2)},
	} {
		var l Ledger
		var r Request
		isHopelessAt := func(now int64) bool {
			for i := range 3 {
				r.Refuse(Sender{Replica: i, At: now, Ledger: &l}, noRights)
				if c.proved {
					r.Prove(i, &Blocks{}, 0, 0)
				}
			}
			return r.Hopeless(four, c.working, now)
		}

		// The grace begins only when a quorum has refused.
		const first = 5 * RefusalGrace
		if r.Hopeless(four, c.working, 1) || isHopelessAt(first) || isHopelessAt(first+RefusalGrace-1) {
			t.Errorf("%s: the request has ended before the grace", c.name)
		}
		if !isHopelessAt(first + RefusalGrace) {
			t.Errorf("%s: the request has not ended after the grace", c.name)
		}
	}
}

func TestOnlyAnotherResultOfTheSameBatchIsOutvoted(t *testing.T) {
	truth := resultAt(5)
	lie := request.Result{N: 5, Number: 5, Status: request.StatusOK, Value: []byte("lie")}
	later := request.Result{N: 6, Number: 5, Status: request.StatusOK}
	expired := request.Result{N: 5, Number: 5, Status: request.StatusExpired}

	for _, c := range []struct {
		name       string
		one, other request.Result
		want       quorum.Set
	}{
		{name: "another value", one: lie, other: truth, want: quorum.SetOf(0)},
		{name: "another batch", one: later, other: truth},
		{name: "a replica that has forgotten the result", one: expired, other: truth},
		{name: "a replica that still has it", one: truth, other: expired},
	} {
		var l Ledger
		var r Request
		r.Add(four, l.from(0), OfResult(cluster, session, &c.one))
		r.Add(four, l.from(1), OfResult(cluster, session, &c.other))

		won, confirmed := r.Add(four, l.from(2), OfResult(cluster, session, &c.other))
		if !confirmed || won.Outvoted != c.want {
			t.Errorf("%s: the outvoted replicas are %b (confirmed: %t), want %b", c.name, won.Outvoted, confirmed, c.want)
		}
	}
}
