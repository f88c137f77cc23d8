package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// earlyLiars sets up f liars in a cluster that commits early.
func earlyLiars(p *Plan, n int, name string) {
	planLiars(p, n, int(p.Seed%3), name)
	p.latestRules, p.Members = true, MembersPlan{}
}

func TestLiarsAboutTheEarlyCommit(t *testing.T) {
	longtest.Slow(t)
	runLies(t, []lieTest{
		{deniesPrepares, []string{"lie: B70 view change that denies Prepares", chosenFromQ}},
		{promotesRival, []string{"lie: B71 view change for a rival", chosenOverRival}},
		{abusesPatience, []string{
			"lie: B72 Prepare withheld", "lie: B72 Prepare taken back", "batches executed before a quorum was prepared",
			"committed by commits",
		}},
		{displacesNewView, []string{"lie: B73 displaced new view", "exhibit: new_view"}},
	}, *liarSeedsFlag, earlyLiars)
}

// ambushed returns a world in which replica 3 lays ambushes, and each log fits into one segment.
func ambushed(lie string, edit func(*Plan), steps ...step) *world {
	return changing(func(p *Plan) {
		onDisks(p)
		p.latestRules, p.Liars = true, []LiarPlan{{Replica: 3, Behaviours: []string{lie}}}
		p.End, p.Clients[0].Requests, p.Clients[0].Pause = 8*oneSecond, 200, 40*millisecond
		edit(p)
	}, steps...)
}

// The correct replicas restart as soon as the committer has committed, so only their disks can keep the rival out.
func TestAnEarlyCommitBeatsItsRivalAfterARestart(t *testing.T) {
	t.Parallel()
	w := ambushed(promotesRival, func(*Plan) {})
	var restarted setOf[*ambush]
	w.every(0, millisecond, func() {
		a := w.liars.ambush
		if a == nil || a.committer < 0 || w.now >= a.until {
			return
		}
		if _, ok := w.check.committed[a.target.n]; ok && restarted.add(a) {
			f := &Fault{Kind: Reboot, Nodes: []int{0, 1, 2}}
			w.beginFault(f)
			w.after(tick, func() { w.changeFault(f, -1) })
		}
	})
	judge(t, w.runAndReport(w.plan.Seed))
	wantCovered(t, w, chosenOverRival)
	if len(restarted) == 0 {
		t.Error("the replicas never restarted")
	}
}

// The two versions decide differently after an ambush. A replica that repeated a decision under the wrong one would
// reject its own log.
func TestALogThatSpansTheRiseToEarlyCommitsIsReplayed(t *testing.T) {
	t.Parallel()
	w := ambushed(deniesPrepares, func(p *Plan) {
		p.raisesRules = true
		p.Faults = []Fault{{Kind: Reboot, Nodes: []int{0, 1, 2}, At: 7 * oneSecond, Until: 7*oneSecond + tick}}
	}, newKey(1))
	judge(t, w.runAndReport(w.plan.Seed))
	wantCovered(t, w, "null batches chosen", chosenFromQ)
	if w.planOf(0).allowsEarlyCommit() {
		t.Error("the first epoch already allowed the early commit")
	}
}

// The second new view must arrive while the first is being synced, which happens only with some seeds.
func TestALiarCannotHaveTwoNewViewsRecordedForOneView(t *testing.T) {
	t.Parallel()
	o := options()
	o.Edit = func(p *Plan) {
		earlyLiars(p, 4, displacesNewView)
		p.Disk = 20 * millisecond
	}

	total := Coverage{}
	for seed := range uint64(12) {
		r := Run(seed, o)
		if len(r.Violations) > 0 {
			t.Fatal(r)
		}
		total.Add(r.Coverage)
	}
	if total["lie: B73 displaced new view"] == 0 {
		t.Error("the liar never tried to displace a new view")
	}
}
