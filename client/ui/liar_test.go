//go:build !quick

package ui

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/internal/health"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// fourReplicas returns a snapshot in which all replicas agree, except for the changes that lie makes to the status of
// replica 3.
func fourReplicas(t *testing.T, lie func(*pbftv1.GetStatusResponse)) *snapshot {
	members, err := membership.FromFile(&config.Config{Nodes: make([]config.Node, 4)})
	if err != nil {
		t.Fatal(err)
	}
	id, _ := members.ID()
	polled := make(map[int]replica)
	for i := range 4 {
		var r replica
		for k := range 2 {
			status := &pbftv1.GetStatusResponse{
				Index: uint32(i), ClusterId: id[:],
				Status: pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL, View: 5, Primary: 1, LastExecuted: 200,
				MaxRulesVersion:  rules.Latest,
				ExecutedRequests: uint64(1000 + 10*k), Checkpoint: &pbftv1.CheckpointInfo{N: 128, Digest: []byte{1}},
			}
			if i == 3 {
				lie(status)
			}
			at := time.Unix(int64(k), 0)
			r.readings = append(r.readings, reading{asked: at, answered: at, status: status, frontier: 200})
		}
		polled[i] = r
	}
	return newSnapshot(&clusterview.View{Known: members, Addrs: []string{"a", "b", "c", "d"}}, polled, false)
}

func TestOneReplicaCannotChangeTheFiguresAndIsNamed(t *testing.T) {
	type status = pbftv1.GetStatusResponse
	for want, lie := range map[string]func(*status){
		"is in view 7 with replica 3":                    func(s *status) { s.View, s.Primary = 7, 3 },
		"claims to have executed batch 184467440737":     func(s *status) { s.LastExecuted = math.MaxUint64 },
		"is behind: it has executed up to batch 50":      func(s *status) { s.LastExecuted = 50 },
		"reports a state at checkpoint 128 that differs": func(s *status) { s.Checkpoint.Digest = []byte{2} },
		"reports a status that this client does not":     func(s *status) { s.Status = 99 },
		`says that it is not ready. a\nb\u202e`: func(s *status) {
			s.StatusReason, s.ExecutedRequests = "a\nb\u202e"+strings.Repeat("x", 1e5), s.ExecutedRequests*1e9
		},
		"says that it has received false or contradictory messages from replica 1": func(s *status) {
			s.Peers = []*pbftv1.PeerInfo{{Index: 1, Connected: true, Equivocations: 1}, {Index: 1 << 31}}
		},
	} {
		s := fourReplicas(t, lie)
		o := summarise(s)
		rate, _ := s.reached(throughput)
		if *o.Position != (health.Position{View: 5, Primary: 1}) || *o.Executed != 200 || rate != 10000 {
			t.Errorf("%s: the page shows %+v, batch %d and the rate %d, want the correct replicas' figures",
				want, *o.Position, *o.Executed, rate)
		}
		if len(o.Problems) != 1 || !strings.HasPrefix(o.Problems[0].Text+" "+o.Problems[0].Quote, "Replica 3 at d "+want) ||
			len(o.Problems[0].Quote) > 2*maxQuoted || o.Verdict.Level != levelWarning {
			t.Errorf("the verdict is %q and the problems are %.200q, want %q", o.Verdict, o.Problems, want)
		}
	}
}

// epochStart is the time at which the batch in honestReports is proposed.
const epochStart = 1_700_000_000e6

// honestReports returns the traces of a batch whose messages each take 1 ms, as recorded by clocks with the given
// errors, and fetched over links that take up to 20 ms in each direction.
func honestReports(random *rand.Rand, skew [4]int64) map[int]report {
	reports := make(map[int]report)
	for i := range 4 {
		var events []*pbftv1.TraceEvent
		add := func(kind pbftv1.TraceKind, ms int64, sent bool, peer int) {
			at := epochStart + 1000*ms + skew[i]
			events = append(events, &pbftv1.TraceEvent{Kind: kind, TimeUs: at, Sent: sent, Peer: int64(peer)})
		}
		if i == 0 {
			add(kindPrePrepare, 0, true, -1)
		} else {
			add(kindPrePrepare, 1, false, 0)
		}
		for step, kind := range []pbftv1.TraceKind{kindPrepare, kindCommit} {
			add(kind, int64(1+step), true, -1)
			for peer := range 4 {
				add(kind, int64(2+step), false, peer)
			}
		}
		add(kindPrepared, 2, false, -1)
		add(kindCommitted, 3, false, -1)
		add(kindExecuted, 4, false, -1)
		reports[i] = report{
			least: -skew[i] - random.Int64N(20000), most: -skew[i] + random.Int64N(20000),
			trace: &pbftv1.GetTraceResponse{
				NowUs: epochStart + 1e6 + skew[i], Batch: &pbftv1.BatchTrace{N: 1, Requests: 1, Events: events},
			},
		}
	}
	return reports
}

func TestWrongClocksAreAlignedSoThatEveryArrowPointsForwards(t *testing.T) {
	s, random := fourReplicas(t, func(*pbftv1.GetStatusResponse) {}), rand.New(rand.NewPCG(1, 2))
	for range 200 {
		skew := [4]int64{random.Int64N(20e3) - 10e3, random.Int64N(20e3) - 10e3, 3600e6, -5e6}
		d, err := requestDiagram(s, 1, honestReports(random, skew), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := measured(d), "map[commit:12 pre-prepare:3 prepare:12]"; got != want {
			t.Fatalf("with clocks that are off by %v, the measured arrows are %s, want %s", skew, got, want)
		}
		if notes := fmt.Sprint(d.Notes); !strings.Contains(notes, "The clock of replica 3 appears to be") {
			t.Fatalf("the notes do not mention the wrong clock: %s", notes)
		}
	}
}

func nonsense(random *rand.Rand) (events []*pbftv1.TraceEvent) {
	times := []int64{math.MinInt64, 0, 1, epochStart - 3600e6, epochStart, epochStart + 2500, math.MaxInt64}
	for range random.IntN(200) {
		events = append(events, &pbftv1.TraceEvent{
			Kind: pbftv1.TraceKind(random.IntN(16) - 2), TimeUs: times[random.IntN(len(times))], Sent: random.IntN(2) == 0,
			Peer: random.Int64N(10) - 4, View: random.Uint64N(3), Value: random.Uint64N(2), Cause: "<script>",
		})
	}
	return events
}

func TestAnInventedTraceCannotBreakADiagramOrMoveTheOthersFar(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for round := range 300 {
		s, liar := fourReplicas(t, func(*pbftv1.GetStatusResponse) {}), round%4
		reports := honestReports(random, [4]int64{})
		reports[liar].trace.Batch.Events = nonsense(random)
		for i, r := range reports {
			events := []*pbftv1.TraceEvent{
				{Kind: kindAsked, TimeUs: epochStart, Peer: -1, View: 1, Cause: "too_slow"},
				{Kind: kindInstalled, TimeUs: epochStart + 2000, Peer: -1, View: 1},
			}
			if i == liar {
				events = nonsense(random)
			}
			r.trace.LastViewChange = &pbftv1.ViewChangeTrace{NewView: 1, NewPrimary: 1, Events: events}
			s.polled[i].readings[1].report = r
		}
		batch, err := requestDiagram(s, 1, reports, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range []*diagram{batch, findChange(s, false).draw()} {
			for _, a := range d.Arrows {
				honest := a.From != liar && a.To != liar
				if a.End < a.Start || honest && a.End-a.Start > 1000+2*20000 {
					t.Fatalf("round %d: the arrow %+v points backwards or is too long", round, a)
				}
			}
			text, err := json.Marshal(d)
			if err != nil || strings.Contains(string(text), "script") {
				t.Fatalf("round %d: got error %v, want JSON without the liar's text: %s", round, err, text)
			}
		}
	}
}

func TestAReplicaThatKeepsChangingItsStoryCannotFillTheJournal(t *testing.T) {
	var j journal
	for i := range 4 * keptEntries {
		j.update(fourReplicas(t, func(s *pbftv1.GetStatusResponse) { s.Status = pbftv1.ReplicaStatus(4 + i%2) }))
	}
	if len(j.entries) != maxEntriesEach+1 || !strings.Contains(j.entries[0].Text, "started to watch") {
		t.Errorf("the journal is %v, want its first entry and maxEntriesEach more", j.entries)
	}
}

func TestTheJournalReportsOnlyChangesOfMembersThatHappenWhileItWatches(t *testing.T) {
	var j journal
	update := func(current bool, members ...int) string {
		s := fourReplicas(t, func(*pbftv1.GetStatusResponse) {})
		s.current = current
		for _, i := range members {
			s.Replicas = append(s.Replicas, health.Replica{Index: i, Err: errors.New("down")})
		}
		j.update(s)
		return fmt.Sprint(j.entries)
	}
	update(false, 4) // The file is out of date.
	if got := update(true, 5); strings.Contains(got, "member") || strings.Contains(got, "Replica 4") {
		t.Errorf("after the first answers, the journal is %s, want no change of members", got)
	}
	got := update(true, 6)
	if !strings.Contains(got, "Replica 6 has become a member") || !strings.Contains(got, "Replica 5 is no longer") {
		t.Errorf("after a change, the journal is %s, want replica 6 added and replica 5 removed", got)
	}
}

func TestAViewChangeIsNoLongerNewsInTheNextEpoch(t *testing.T) {
	var j journal
	for _, at := range []health.Position{{View: 5, Primary: 1}, {View: 6, Primary: 2}, {Epoch: 1, View: 401, Primary: 1}} {
		s := fourReplicas(t, func(*pbftv1.GetStatusResponse) {})
		s.Position = &at
		j.update(s)
		if news := slices.ContainsFunc(j.entries, func(e entry) bool { return e.ViewChange }); news != (at.View == 6) {
			t.Errorf("at %+v, the journal is %v, want a view change flagged only in view 6", at, j.entries)
		}
	}
}

func TestOnlyAnEpochThatFollowsAnOutageCountsAsASeal(t *testing.T) {
	var j journal
	for i, step := range []struct {
		epoch           uint64
		stopped, sealed bool
	}{{}, {epoch: 1}, {stopped: true}, {epoch: 2, sealed: true}, {epoch: 2}, {stopped: true}, {epoch: 2}, {epoch: 3}} {
		s := fourReplicas(t, func(*pbftv1.GetStatusResponse) {})
		s.Position = &health.Position{Epoch: step.epoch}
		if step.stopped {
			s.Position = nil
			for k := range s.Replicas {
				s.Replicas[k] = health.Replica{Index: k, Err: errors.New("down")}
			}
		}

		if j.update(s); j.sealed != step.sealed {
			t.Errorf("at step %d, the journal suspects a seal: %t, want %t", i, j.sealed, step.sealed)
		}
	}
}

func TestAReplicaAnswersAgainEvenIfItIsFirstSeenStarting(t *testing.T) {
	var j journal
	const starting, normal = pbftv1.ReplicaStatus_REPLICA_STATUS_STARTING, pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL
	for i, status := range []pbftv1.ReplicaStatus{normal, starting, normal} {
		s := fourReplicas(t, func(s *pbftv1.GetStatusResponse) { s.Status = status })
		if i == 0 {
			s = newSnapshot(s.view, map[int]replica{3: {err: errors.New("down")}}, false)
		}
		j.update(s)
	}
	if got := fmt.Sprint(j.entries); strings.Count(got, "Replica 3 answers again") != 1 {
		t.Errorf("the journal is %s, want one entry saying that replica 3 answers again", got)
	}
}
