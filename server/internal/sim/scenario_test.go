package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// In TestFPlusOneViewChangesMoveEverybody, the primary sends only its Status, and only to one backup. That backup
// receives no requests, so it has no grounds of its own. It must still ask for the next view, because f+1 others do.
func TestFPlusOneViewChangesMoveEverybody(t *testing.T) {
	t.Parallel()
	p := draw(1)
	plain(p)
	p.MaxTimeout = 400
	p.Liars = []LiarPlan{{Replica: 0}}
	w := newWorld(p, &Options{})
	w.net.changeCuts(+1, func(from, to int) bool { return from >= p.N && (to == 3 || to == 0) })
	w.net.drop = func(from, to int, m message.Message) bool {
		if _, status := m.(*message.Status); from == 0 {
			return !status || to != 3
		}
		_, relay := m.(*message.Relay)
		return relay && to == 3
	}
	w.run()
	if len(w.check.violations) > 0 {
		t.Error(w.check.violations)
	}
	if w.cover["view change: joined"] == 0 {
		t.Errorf("no replica joined a view change:\n%s", w.cover)
	}
}

// TestNoStaleReadWhileCommitsAreLost has replica 0 and a liar answer writes that the other two replicas have
// only prepared. Together with the liar, those two could form a quorum for the old value. That is also true
// in the next view, which begins with nothing prepared.
func TestNoStaleReadWhileCommitsAreLost(t *testing.T) {
	t.Parallel()
	p := draw(1)
	plain(p)
	p.Timeout, p.MaxTimeout, p.End, p.Liars = 20, 400, 2_000_000, []LiarPlan{{Replica: 3}}
	p.Clients[0].Pause = 10_000
	w := newWorld(p, &Options{})
	w.net.drop = func(_, to int, m message.Message) bool {
		if w.now < 200_000 || w.now >= p.End || to != 1 && to != 2 {
			return false
		}
		switch m := m.(type) {
		case *message.Commit, *message.Committed:
			return true
		case *message.Prepare:
			return m.View > 0
		}
		return false
	}
	w.run()
	if len(w.check.violations) > 0 {
		t.Error(w.check.violations)
	}
	if w.cover["reads refused"] == 0 || w.cover["new view"] == 0 {
		t.Errorf("no read was refused, or no view began:\n%s", w.cover)
	}
}
