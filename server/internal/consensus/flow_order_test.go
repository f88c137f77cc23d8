package consensus

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// newOrderLab returns a replica of a cluster whose clients sign.
func newOrderLab(t *testing.T, self int, version uint64) *lab {
	l := newLab(t, 4, self, func(c *Config) {
		roomy(c)
		c.Limits.Signed, c.Limits.MaxBatch, c.Limits.MaxBatchBytes = true, 5000, 1<<20
		c.WindowBytes, c.ClientWindow, c.RulesVersion = 1<<30, 1024, version
		c.Cheap = func([]byte) bool { return true }
	})
	l.flight.Limit = 4 << 20
	return l
}

func ofSize(id string, number uint64, size int) request.GroupView {
	return signedBy(1, id, number, strings.Repeat("x", size))
}

// queue adds a group to the queue, without giving the primary a chance to propose it.
func (l *lab) queue(id string, number uint64, size int) {
	l.pend.addGroup(l.pend.client([]byte(id)), ofSize(id, number, size), []uint64{number}, -1)
}

// refuse has a peer relay a small group for which the primary has no room.
func (l *lab) refuse(from int, id string, number uint64) {
	l.t.Helper()
	before := l.pend.requests
	l.peers[from].requests += l.Replica.c.MaxPending
	l.step(Input{Kind: InMessage, From: message.ReplicaID(from), Msg: &message.Relay{Group: ofSize(id, number, 10)}})
	l.peers[from].requests -= l.Replica.c.MaxPending
	if l.pend.requests != before {
		l.t.Fatalf("the primary had room for #%d", number)
	}
}

func (l *lab) wantOrder(want string) {
	l.t.Helper()
	var got []string
	for _, g := range l.selectGroups() {
		got = append(got, fmt.Sprintf("%s#%d", g.Client, g.FirstNumber()))
	}
	if !slices.Equal(got, strings.Fields(want)) {
		l.t.Errorf("the primary has the wrong order: got %v, want [%s]", got, want)
	}
}

func TestSection8_4_TheIDsOfANameShareOneQueue(t *testing.T) {
	l := newOrderLab(t, 0, rules.Latest)
	l.queue("a/1", 7, 10)
	l.queue("a/1", 8, 10)
	l.queue("a/2", 1, 20<<10)
	l.queue("a/1", 9, 10)
	l.queue("a/2", 2, 10)
	l.wantOrder("a/1#7 a/1#8 a/2#1 a/1#9 a/2#2")
}

func TestSection8_4_OnlySmallGroupsGoBeforeLaterNumbers(t *testing.T) {
	l := newOrderLab(t, 0, rules.Latest)
	l.queue("a/2", 50, 10)
	l.queue("a/1", 7, 10)
	l.queue("a/2", 51, 10)
	l.queue("a/1", 2, smallBytes)
	l.queue("a/1", 5, 10)
	l.queue("a/1", 4, 10)
	l.wantOrder("a/2#50 a/1#4 a/1#5 a/1#7 a/2#51 a/1#2")
}

func TestSection8_4_LowerNumbersGetOnlyALimitedLead(t *testing.T) {
	const size = smallBytes - 500
	l := newOrderLab(t, 0, rules.Latest)
	for _, number := range []uint64{100, 101, 1, 2, 3, 4, 5, 6, 7} {
		l.queue("a", number, size)
	}
	l.wantOrder("a#1 a#2 a#3 a#4 a#5 a#100 a#6 a#101 a#7")
}

// The backups allow for a pause, but for no longer. And a queue must move even if its turns are far apart.
func TestSection8_4_AfterAPauseBothKindsOfGroupGetOn(t *testing.T) {
	l := newOrderLab(t, 0, rules.Latest)
	l.Replica.c.Limits.MaxBatch = 1
	for _, number := range []uint64{100, 101, 102, 103} {
		l.queue("a", number, 10)
	}
	for number := range uint64(9) {
		l.queue("a", number, smallBytes-200)
	}

	for _, want := range []int{0, 1, 2, 3, 4, 100, 5, 101, 6, 102} {
		l.tick += leadPause
		l.wantOrder(fmt.Sprint("a#", want))
	}
}

func TestSection8_4_ThePrimaryKeepsTheLowestRefusedRelayOfEachPeer(t *testing.T) {
	l := newOrderLab(t, 0, rules.Latest)
	l.queue("a", 20, 10)
	for _, number := range []uint64{6, 5, 7} {
		l.refuse(1, "a", number)
	}
	l.refuse(2, "a", 9)
	l.refuse(3, "a", 5)
	l.wantOrder("a#5 a#9 a#20")

	l.queue("a", 21, 10)
	l.wantOrder("a#21")
}

// The lower number would be ordered without effect, and the peer would then wait in vain for the one that it displaced.
func TestSection8_4_ANumberThatIsBoundToExpireDisplacesNoOther(t *testing.T) {
	l := newOrderLab(t, 0, rules.Latest)
	l.queue("a", 1030, 10)
	l.wantOrder("a#1030")

	l.queue("a", 1031, 10)
	l.refuse(1, "a", 500)
	l.refuse(1, "a", 3)
	l.wantOrder("a#500 a#1031")
}

func TestSection8_4_ARevocationEndsAReminder(t *testing.T) {
	l := newOrderLab(t, 0, rules.Latest)
	l.queue("a", 20, 10)
	l.refuse(1, "a", 5)
	l.revoked.Add(1, []string{"a"})
	l.wantOrder("a#20")
}

// Otherwise a client could keep a correct primary busy with work that the backups do not accept as an excuse.
func TestSection8_2_WorkIsUsefulInAnyOrderButOnlyOnce(t *testing.T) {
	l := newOrderLab(t, 1, rules.Latest)
	c := l.pend.client([]byte("a"))
	for i, number := range []uint64{9, 8, 7, 9, 8} {
		g := ofSize("a", number, 10)
		if got := l.pend.advances(c, &g); got != (i < 3) {
			t.Errorf("group %d of the batch, with number %d, is useful: %t", i, number, got)
		}
	}
}

// A jumpLab is a backup that watches request 500 of the client a, at the request of another backup.
type jumpLab struct {
	*lab
	next uint64 // next is the next of the later numbers.
}

func newJumpLab(t *testing.T, version uint64, size int) *jumpLab {
	l := &jumpLab{lab: newOrderLab(t, 2, version), next: 501}
	l.alone = true
	l.order("a", 1)
	l.hear(1, &message.Relay{Group: ofSize("a", 500, size), Watch: true})
	return l
}

// order has a batch with one small group proposed and executed.
func (l *jumpLab) order(id string, number uint64) {
	header := message.Header{N: l.lastExec + 1, WallUS: l.c.wallUS}
	b := message.NewBatch(l.c.id, header, []request.GroupView{ofSize(id, number, 10)})
	l.hear(0, &message.PrePrepare{Batch: b})
	for _, from := range []int{0, 1, 3} {
		l.hear(from, &message.Prepare{N: header.N, Digest: b.Digest})
	}
	l.commit(header.N, b)
}

// accusesWithin calls act ten times a second, and reports whether the check of the order accuses the primary.
func (l *jumpLab) accusesWithin(tenths int, act func()) (accuses bool) {
	for range tenths {
		act()
		l.c.tick += 10
		l.tick = l.c.tick
		l.act(func(r *Replica) { r.checkOrder() })
		accuses = accuses || l.pace.jumps.broken
	}
	return accuses
}

func (l *jumpLab) jump() {
	l.order("a", l.next)
	l.next++
}

func TestSection8_4_LaterNumbersAreNoExcuse(t *testing.T) {
	l := newJumpLab(t, rules.StrictTurnsSince, 10)
	if l.accusesWithin(7, l.jump) {
		t.Error("the backup accuses the primary before its offer can have had an effect")
	}

	alongside := func() {
		l.jump()
		l.order("a/2", l.next)
	}
	if !l.accusesWithin(6, alongside) {
		t.Error("the backup does not accuse a primary that keeps ordering later numbers")
	}
}

// The primary may be dropping the backup's relays unread.
func TestSection8_4_AnOfferIsRepeatedAFewTimes(t *testing.T) {
	l := newJumpLab(t, rules.Latest, 10)
	l.jump()

	offers := 0
	for range 40 {
		l.tick += turnReviewTicks
		offers += linesWith(l.act(func(r *Replica) { r.checkOrder() }), "relay a#500")
	}
	if offers != 1+offerRepeats {
		t.Errorf("the backup has offered the group %d times, want %d", offers, 1+offerRepeats)
	}
}

func TestSection8_4_WhereLaterNumbersMayGoFirst(t *testing.T) {
	var lower uint64
	for _, c := range []struct {
		name    string
		version uint64
		size    int
		act     func(*jumpLab)
	}{
		{"under earlier rules", rules.StrictTurnsSince - 1, 10, (*jumpLab).jump},
		{"before a large group", rules.Latest, smallBytes, (*jumpLab).jump},
		{"under another id", rules.Latest, 10, func(l *jumpLab) { l.order("a/2", 501+l.lastExec) }},
		{"for a costly owner", rules.Latest, 10, func(l *jumpLab) {
			l.chargeCosts([]cputime.Cost{{Owner: "a", Requests: 1, Took: 400_000}})
			l.jump()
		}},
		{"while lower numbers are executed", rules.Latest, 10, func(l *jumpLab) {
			l.order("a", 2+l.lastExec)
			l.jump()
		}},
		{"while lower numbers arrive", rules.Latest, 10, func(l *jumpLab) {
			// Each has gone by the next review, but may have displaced the watched group at the primary.
			lower++
			l.hear(1, &message.Relay{Group: ofSize("a", 1+lower, 10), Watch: true})
			l.order("a", 1+lower+1024)
		}},
	} {
		if l := newJumpLab(t, c.version, c.size); l.accusesWithin(25, func() { c.act(l) }) {
			t.Errorf("the backup accuses a correct primary %s", c.name)
		}
	}
}
