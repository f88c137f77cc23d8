package consensus

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// withNumbers returns a small group of the client a.
func withNumbers(t *testing.T, numbers ...uint64) request.GroupView {
	g := request.Group{Client: "a", Session: 1, Signature: make([]byte, request.GroupSignatureSize)}
	g.Signature[0], g.Signature[request.GroupSignatureSize-1] = 1, byte(len(numbers))
	for _, number := range numbers {
		g.Requests = append(g.Requests, request.Request{
			Number: number, Kind: request.KindOperation, Op: []byte("op"), ClientTime: request.NoClientTime,
		})
	}

	view, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	return view
}

// weigh has the next batch, with one group, counted and removed as if execution had reported e for it.
func (l *lab) weigh(g request.GroupView, e Executed) {
	e.N = l.lastExec + 1
	b := message.NewBatch(l.c.id, message.Header{N: e.N, WallUS: l.c.wallUS}, []request.GroupView{g})
	l.slot(e.N).addBody(b)
	l.slot(e.N).committedDigest = b.Digest

	l.countService(&e)
	l.removeExecuted(b, e.Skipped)
	l.lastExec = e.N
}

var (
	asSkipped   = Executed{Skipped: []int{0}}
	asOverQuota = Executed{Skipped: []int{0}, OverQuota: []int{0}}
)

func TestSection8_5_AGroupThatIsBoundToExpireIsNotProposed(t *testing.T) {
	l := newOrderLab(t, 0, rules.Latest)
	l.queue("a", 2000, 10)
	l.wantOrder("a#2000")

	l.queue("a", 976, 20<<10)
	l.queue("a", 977, 20<<10)
	l.wantOrder("a#977")
}

func TestSection8_5_AGroupWhoseNumberAnotherHasTakenIsNotProposed(t *testing.T) {
	l := newOrderLab(t, 0, rules.Latest)
	l.queue("a", 5, 20<<10)
	l.pend.addGroup(l.pend.client([]byte("a")), withNumbers(t, 4, 5), []uint64{4}, -1)
	l.wantOrder("a#4")
}

// Several keys may use the administrators' id, and execution skips a high number of some of them.
func TestSection8_5_OneKeyCannotMakeTheGroupsOfAnotherLookFutile(t *testing.T) {
	l := newOrderLab(t, 0, rules.Latest)
	l.queue("a", 2000, 10)
	l.wantOrder("a#2000")

	l.pend.addGroup(l.pend.client([]byte("a")), signedBy(2, "a", 1, "op"), []uint64{1}, -1)
	l.wantOrder("a#1")
}

func TestSection8_5_AProposalThatWasSkippedOrDiscardedClosesNothing(t *testing.T) {
	for name, end := range map[string]func(*lab){
		"skipped":   func(l *lab) { l.weigh(ofSize("a", 2000, 10), asOverQuota) },
		"discarded": func(l *lab) { l.view += 4 },
	} {
		t.Run(name, func(t *testing.T) {
			l := newOrderLab(t, 0, rules.Latest)
			l.queue("a", 2000, 10)
			l.wantOrder("a#2000")
			l.queue("a", 2001, 10)
			end(l)

			l.queue("a", 1, 10)
			l.wantOrder("a#1 a#2001")
		})
	}
}

// The primary may have dropped them.
func TestSection8_5_ABackupDoesNotWaitForWhatAGroupWithoutARecordOutran(t *testing.T) {
	for name, e := range map[string]Executed{"beyond the quota": asOverQuota, "under a retired id": {}} {
		l := newOrderLab(t, 1, rules.Latest)
		l.hear(2, &message.Relay{Group: ofSize("a", 976, 10), Watch: true})
		l.hear(2, &message.Relay{Group: ofSize("a", 977, 10), Watch: true})

		l.weigh(signedBy(2, "a", 2000, "forged"), asSkipped)
		if l.pend.watched.Len() != 2 {
			t.Errorf("%s: a forgery has made the backup forget a request", name)
		}

		l.weigh(ofSize("a", 2000, 10), e)
		if l.pend.watched.Len() != 1 || l.pend.oldest().view.FirstNumber() != 977 {
			t.Errorf("%s: the backup waits for the wrong requests: it has %d, want only #977", name, l.pend.watched.Len())
		}
	}
}

func TestSection8_5_GroupsThatOverlapAreBothUseful(t *testing.T) {
	l := newOrderLab(t, 1, rules.Latest)
	c := l.pend.client([]byte("a"))
	for _, g := range []request.GroupView{withNumbers(t, 5), withNumbers(t, 5, 6)} {
		if !l.pend.advances(c, &g) {
			t.Errorf("the group of %d requests does not count as work", g.Count)
		}
	}
}

func TestSection8_5_ARevocationExcusesOnlyTheGroupsInFlight(t *testing.T) {
	l := newOrderLab(t, 1, rules.Latest)
	l.revoked.AddAll(1)
	l.revoked.Add(1, []string{"a"})

	inFlight := uint64(l.Replica.c.Pipeline)
	for _, c := range []struct {
		id      string
		batch   uint64
		excused bool
	}{{"a", 2, true}, {"a", 1 + inFlight, true}, {"a", 2 + inFlight, false}, {"b", 2, false}} {
		g := ofSize(c.id, 1, 10)
		if got := l.wasSkippedUnforeseen(&Executed{N: c.batch}, 0, &g); got != c.excused {
			t.Errorf("a skipped group of %s in batch %d counts as work: %t", c.id, c.batch, got)
		}
	}
}

// The primary makes the name sit out rounds, although it has no entry in the client table.
func TestSection8_5_ADebtOutlivesTheGroupThatCausedIt(t *testing.T) {
	l := newOrderLab(t, 1, rules.Latest)
	l.tick = 100
	l.weigh(signedBy(1, "a/1", 1, strings.Repeat("x", 40<<10)), asOverQuota)

	l.queue("a/2", 1, 10)
	if l.isOwedATurn(l.pend.clients["a/2"].pending.get(1)) {
		t.Error("the backup has forgotten the name's debt")
	}
}

// A liar can invent any number of owners for the groups that execution skips.
func TestSection8_5_AnOwnerWithoutClientsIsForgottenWithItsDebt(t *testing.T) {
	l := newOrderLab(t, 1, rules.Latest)
	l.tick = 100
	l.weigh(signedBy(1, "a/1", 1, strings.Repeat("x", 40<<10)), asOverQuota)

	l.truncate(l.h)
	if len(l.pend.owners) != 1 {
		t.Fatalf("the backup has %d owners while the debt lasts, want 1", len(l.pend.owners))
	}

	l.tick += fairFactor * l.timeout()
	l.truncate(l.h)
	if len(l.pend.owners) != 0 {
		t.Errorf("the backup has %d owners after the debt has lapsed, want none", len(l.pend.owners))
	}
}
