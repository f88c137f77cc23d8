//go:build !quick

package ui

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// part returns the trace of a replica that asked for view 5 at the given second, and then entered it.
func part(second int64, cause string) *pbftv1.ViewChangeTrace {
	at := epochStart + second*1e6
	return &pbftv1.ViewChangeTrace{OldView: 4, NewView: 5, NewPrimary: 1, Events: []*pbftv1.TraceEvent{
		{Kind: kindAsked, TimeUs: at, Peer: -1, View: 5, Cause: cause},
		{Kind: kindInstalled, TimeUs: at + 2000, Peer: -1, View: 5},
	}}
}

// remembering returns a snapshot from the given second, in which the replicas report the given view changes.
func remembering(t *testing.T, second int64, parts ...*pbftv1.ViewChangeTrace) *snapshot {
	s := fourReplicas(t, func(*pbftv1.GetStatusResponse) {})
	s.at = time.Unix(second, 0)
	for i, p := range parts {
		s.polled[i].readings[1].report.trace = &pbftv1.GetTraceResponse{NowUs: maxTime, LastViewChange: p}
	}
	return s
}

func TestTheAccountOfAViewChangeIsNeverRewritten(t *testing.T) {
	var j journal
	start := remembering(t, 0)
	start.Position.View, start.Position.Primary = 4, 0
	tell := func(s *snapshot) string {
		j.update(s)
		text, _ := json.Marshal([]any{j.entries, j.account.diagram})
		return string(text)
	}
	j.update(start)
	timeout, late, older := part(0, "no_progress"), part(70, "abdication"), part(0, "starved")
	older.NewView = 1
	tell(remembering(t, 0, nil, timeout, timeout))
	tell(remembering(t, 1, nil, timeout, timeout, timeout))
	want := tell(remembering(t, 4, nil, timeout, nil, timeout))
	if !strings.Contains(j.entries[1].Text, "Replicas 1, 2 and 3 say that a request was waiting") {
		t.Fatalf("the entry is %q, want the reasons of all three backups", j.entries[1].Text)
	}
	for name, parts := range map[string][]*pbftv1.ViewChangeTrace{
		"the old primary returns":    {late, timeout, timeout, timeout},
		"two voters restart":         {late, timeout},
		"all restart":                {},
		"a voter changes its story":  {nil, timeout, timeout, part(0, "bad_proposal")},
		"an older change resurfaces": {older, nil, nil, older},
	} {
		if got := tell(remembering(t, 80, parts...)); got != want {
			t.Errorf("after %s, the account is\n%s, want\n%s", name, got, want)
		}
	}
}

func TestAPrimaryThatReturnsDoesNotVouchForItsReplacement(t *testing.T) {
	timeout := part(0, "no_progress")
	if d := findChange(remembering(t, 80, part(70, "abdication"), timeout), false).draw(); d != nil {
		t.Errorf("with one true trace, the page says %q, want no account", d.Summary)
	}
	d := findChange(remembering(t, 2, part(1, "abdication"), timeout, timeout), false).draw()
	if strings.Contains(d.Summary, "stepped down") {
		t.Errorf("after a quick restart, the page says %q, want only the reasons that came before the view", d.Summary)
	}
}

func TestOneReplicaCanNeitherInventACarriedBatchNorBrandThePrimary(t *testing.T) {
	carrying := func(proposed uint64) *pbftv1.ViewChangeTrace {
		p := part(0, "no_progress")
		p.UnfinishedBatch = 9
		p.Events = append(p.Events,
			&pbftv1.TraceEvent{Kind: kindPrePrepare, TimeUs: epochStart - 2e6, View: 4, Value: proposed},
			&pbftv1.TraceEvent{Kind: kindPrepared, TimeUs: epochStart - 1e6, Peer: -1, View: 4, Value: proposed},
			&pbftv1.TraceEvent{Kind: kindCommitted, TimeUs: epochStart + 3000, Peer: -1, View: 5, Value: 7})
		return p
	}
	for carried, other := range map[bool]*pbftv1.ViewChangeTrace{false: part(0, "no_progress"), true: carrying(7)} {
		d := findChange(remembering(t, 0, nil, other, carrying(7), carrying(8)), false).draw()
		text, _ := json.Marshal(d)
		if strings.Contains(d.Summary, "Batch 9") != carried || strings.Contains(string(text), `"false":true`) {
			t.Errorf("the diagram is %s, want no lie, and a carried batch: %v", text, carried)
		}
	}
}

func TestThePageExplainsADelayThatEnoughReplicasHaveTimed(t *testing.T) {
	joined := part(1, causeJoined)
	untraced := part(1, causeTooSlow)
	timed := part(1, causeTooSlow)
	timed.Events = append(timed.Events, &pbftv1.TraceEvent{Kind: kindRequest, TimeUs: epochStart + 750_000, Peer: -1})

	d := findChange(remembering(t, 2, joined, timed, joined, timed), false).draw()
	if p := d.Phases[0]; p.End-p.Start != 250_000 || !strings.Contains(p.Text, "Replicas 1 and 3 see neither") {
		t.Errorf("the first phase is %+v, want the 250 ms that replicas 1 and 3 have timed", p)
	}

	d = findChange(remembering(t, 2, joined, untraced, joined, untraced), false).draw()
	if p := d.Phases[0]; p.Name != "Witnesses" || p.End != p.Start {
		t.Errorf("without a request in the traces, the first phase is %+v, want witnesses and no duration", p)
	}

	d = findChange(remembering(t, 2, joined, timed, joined, joined), false).draw()
	if d.Phases[0].Name == "Witnesses" {
		t.Errorf("the page takes one replica's word for the delay: %+v", d.Phases)
	}
}

func TestThePageExplainsWhyAnIdleClusterReplacedItsPrimary(t *testing.T) {
	gone := part(1, "gone")
	lastHeard := &pbftv1.TraceEvent{Kind: kindLastHeard, TimeUs: epochStart + 750_000, View: 4}
	gone.Events = append([]*pbftv1.TraceEvent{lastHeard}, gone.Events...)

	page, _ := json.Marshal(findChange(remembering(t, 2, nil, gone, gone, gone), false).draw())
	for _, want := range []string{"say that the link to the primary broke", "without any request", "to connect again"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page does not say %q:\n%s", want, page)
		}
	}
}
