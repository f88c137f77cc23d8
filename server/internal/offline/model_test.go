package offline

import (
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// The model tries every course of this story: a cluster stops, some hosts vote, some finish, something happens, some
// hosts vote again, and some finish with the votes of either attempt. The liar signs whatever completes a quorum, and
// lends copies that it has truncated or forged. model_advice_test.go checks that the advice then leads out.

// A flaw breaks a part of a rule, by withholding something from the real code.
type flaw int

const (
	forgetsVotes     flaw = 1 << iota // Rule 1: a host keeps no record of its votes.
	finishesBelow                     // Rule 1: it finishes below its highest vote.
	neverSkips                        // Rule 1: it ignores the epochs that the old cluster may reach.
	ignoresOwnLog                     // Rule 2: it does not compare the state with its own log.
	forgetsLog                        // Rule 2: it forgets that log when it finishes.
	believesCopies                    // Rule 2: it believes the commits, the view and the epoch in a copy.
	keepsLentHistory                  // Rule 3: it installs the history in a copy.
	believesOwners                    // Rule 3: it takes a copy with its own index for its own data.
	trustsCopies                      // Rule 4: it votes for a copy without a rollback.
	losesQuietly                      // Rule 4: it finishes with a loss although the seal is no rollback.

	release07 = forgetsVotes | neverSkips | forgetsLog | believesCopies | keepsLentHistory | believesOwners
)

// These are the faults that the model looks for.
const (
	twoFirstStates = "an epoch has two certified first states"
	overtaken      = "abandoned votes certify a batch ahead of a running cluster"
	lostWrite      = "an answered write is lost"
	lostQuietly    = "an answered write is lost without a rollback"
	forgedHistory  = "a correct host vouches for a forged history"
	epochsUsedUp   = "the liar has used up the epochs"
	deadEnd        = "the advice does not lead to a running cluster"
)

type model struct {
	flaws         flaw
	detectsCopies bool
	acceptsLoss   bool     // acceptsLoss is set if the operators add --accept-loss, as in model_rollback_test.go.
	wanted        []string // The search ends once it has found all of these faults, or any fault if there are none.

	story  []func() string
	faults map[string]string // faults holds the first story that leads to each fault.
	worlds int
}

func newModel(t *testing.T, flaws flaw, wanted ...string) *model {
	// The liar's copy always claims to be the borrower's own data.
	lent := Sealing{SealOptions: SealOptions{Dir: t.TempDir(), Index: 1}, Live: t.TempDir()}
	return &model{
		flaws:         flaws,
		detectsCopies: lent.isCopy(lent.Index) && flaws&believesOwners == 0,
		wanted:        wanted,
		faults:        map[string]string{},
	}
}

func (m *model) done() bool {
	missing := func(fault string) bool { return m.faults[fault] == "" }
	return len(m.faults) > 0 && !slices.ContainsFunc(m.wanted, missing)
}

func (m *model) report(fault string) {
	if m.faults[fault] != "" {
		return
	}
	for _, step := range m.story {
		m.faults[fault] += "\n  " + step()
	}
}

// A step calls next with each world that can follow w, and a function that describes how.
type step func(w world, next func(world, func() string))

// search runs the steps from a world, and calls visit after every step with the number of those taken.
func (m *model) search(start world, steps []step, visit func(w world, taken int)) {
	seen := make([]map[world]bool, len(steps))
	var descend func(w world, depth int)
	descend = func(w world, depth int) {
		if depth == len(steps) || m.done() {
			return
		}

		// Remembering the last steps for longer would take much memory, and save little. A world at the very end takes
		// less time to check than to look up.
		last := depth == len(steps)-1
		if seen[depth] == nil || depth == len(steps)-2 {
			seen[depth] = map[world]bool{}
		}

		steps[depth](w, func(after world, how func() string) {
			if m.done() || (!last && seen[depth][after]) {
				return
			}
			if !last {
				seen[depth][after] = true
			}
			m.worlds++

			m.story = append(m.story, how)
			m.check(&after)
			visit(after, depth+1)
			descend(after, depth+1)
			m.story = m.story[:len(m.story)-1]
		})
	}

	m.story = []func() string{func() string { return "the cluster stops with the logs " + describeLogs(&start) }}
	descend(start, 0)
}

func (m *model) steps() []step {
	return []step{m.attempt(0), m.finishes, m.mishaps, m.attempt(1), m.finishes}
}

// stops lists the logs with which the three hosts can stop. Their primary, the liar, may have proposed rival batches.
// A capital letter is a batch that the host knows to be committed.
var stops = strings.Fields("aa- aab Aa- a-- AA- ab- Aab AAb AAA AAa Aaa aaa ---")

func stoppedWith(logs string) (w world) {
	for i, letter := range logs {
		d := disk{exists: true, batches: strings.Trim(strings.ToLower(string(letter)), "-")}
		if letter == 'A' {
			d.committed = 1
		}
		w.adopt(i, d)
	}
	return w
}

// fromEachStop runs a search with the real rules from some of the stops, each in a subtest, and expects no fault.
func fromEachStop(t *testing.T, count int, search func(m *model, w world)) {
	for _, logs := range stops[:count] {
		t.Run(logs, func(t *testing.T) {
			m := newModel(t, 0)
			search(m, stoppedWith(logs))

			t.Logf("checked %d worlds", m.worlds)
			for fault, story := range m.faults {
				t.Errorf("%s:%s", fault, story)
			}
		})
	}
}

func describeLogs(w *world) string {
	var logs []string
	for _, h := range w.hosts {
		logs = append(logs, describeDisk(h.disk))
	}
	return strings.Join(logs, ", ")
}

func describeDisk(d disk) string {
	if !d.exists {
		return "(none)"
	}
	return fmt.Sprintf("(epoch %d, view %d: %s|%s)", d.epoch, d.view, d.batches[:d.committed], d.batches[d.committed:])
}

// subsets returns the sets of correct hosts that have at least a number of members.
func subsets(least int) (all [][]int) {
	for _, set := range [][]int{{0}, {1}, {2}, {0, 1}, {0, 2}, {1, 2}, {0, 1, 2}} {
		if len(set) >= least {
			all = append(all, set)
		}
	}
	return all
}

// forgeries returns the copies that the liar can make of a log that it has seen. All of them have an altered history.
func forgeries(d disk) (copies []input) {
	d.altered = true
	for _, end := range []string{d.batches[d.began:], "", "x"} {
		c := input{disk: d, lent: true}
		c.batches = d.batches[:d.began] + end
		c.committed = min(c.committed, len(c.batches))
		c.forgedView = !strings.HasPrefix(c.batches, d.batches[:d.selected])
		if c.batches != d.batches {
			c.boundary = 0
		}
		copies = append(copies, c)

		c.committed = len(c.batches)
		c.view = 9
		c.forgedView = true
		copies = append(copies, c)
	}

	late := input{disk: d, lent: true, forgedEpoch: true}
	late.epoch = forgedEpoch
	return append(copies, late)
}

// attempt returns the step in which some hosts vote for one log: their own if they have it, and otherwise a copy.
func (m *model) attempt(number int) step {
	return func(w world, next func(world, func() string)) {
		next(w, func() string { return "nobody votes" })

		sources := map[input]bool{}
		var ordered []input
		for _, h := range w.hosts {
			for _, s := range append(forgeries(h.disk), input{disk: h.disk}) {
				if s.exists && !sources[s] {
					sources[s] = true
					ordered = append(ordered, s)
				}
			}
		}

		for _, from := range ordered {
			for _, r := range m.requests() {
				r.from = from
				m.voteTogether(w, number, r, next)
			}
		}
	}
}

// requests returns the flags with which the hosts may vote.
func (m *model) requests() []sealRequest {
	usual := []sealRequest{{interval: usualInterval}, {interval: usualInterval, rollback: true}}
	if m.acceptsLoss {
		return usual
	}
	return append(usual, sealRequest{interval: raisedInterval}, sealRequest{interval: raisedInterval, rollback: true})
}

// voteTogether lets each set of hosts vote, without --epoch, with the one that makes their votes match, and at first
// with an arbitrary one.
func (m *model) voteTogether(w world, number int, r sealRequest, next func(world, func() string)) {
	cast := func(i int, epoch uint64) (host, bool) {
		h := w.hosts[i]
		own := r
		own.epoch = epoch
		own.from.lent = r.from.lent || r.from.disk != h.disk
		own.acceptLoss = m.acceptsLoss && own.from.lent
		return h, m.seal(&h, own)
	}

	var plain [correct]host
	var willing [correct]bool
	for i := range correct {
		plain[i], willing[i] = cast(i, 0)
	}

	for _, voters := range subsets(1) {
		// A vote that nobody shares changes only its host's record, so one source is enough for it.
		alone := len(voters) == 1 && (r.from.lent || r.from.disk != w.hosts[voters[0]].disk)
		if alone || slices.ContainsFunc(voters, func(i int) bool { return !willing[i] }) {
			continue
		}

		// Unless a loss may be accepted, the hosts ask for a rollback just if one of them needs a copy.
		borrows := slices.ContainsFunc(voters, func(i int) bool { return !plain[i].pending.own })
		if !m.acceptsLoss && r.rollback != borrows {
			continue
		}

		var highest uint64
		for _, i := range voters {
			highest = max(highest, plain[i].voted.Epoch)
		}
		epochs := []uint64{0, highest}
		if number == 0 && !m.acceptsLoss && !r.from.lent && r.interval == usualInterval {
			epochs = append(epochs, arbitraryEpoch)
		}

		for _, epoch := range epochs {
			after := w
			for _, i := range voters {
				after.hosts[i] = plain[i]
				if plain[i].voted.Epoch < epoch {
					after.hosts[i], _ = cast(i, epoch)
				}
				after.cast[i][number] = after.hosts[i].pending
			}
			next(after, func() string {
				return fmt.Sprintf("hosts %v vote for %s (from the liar: %t) with interval %d, --epoch %d and --rollback %t",
					voters, describeDisk(r.from.disk), r.from.altered, r.interval, epoch, r.rollback)
			})
		}
	}
}

// certified returns the states that the liar can complete a quorum for.
func (w *world) certified() (states []outset) {
	for i := range w.cast {
		for _, b := range w.cast[i] {
			seconds := func(other [2]ballot) bool { return other[0].state == b.state || other[1].state == b.state }
			if b.exists() && !slices.Contains(states, b.state) && slices.ContainsFunc(w.cast[i+1:], seconds) {
				states = append(states, b.state)
			}
		}
	}
	return states
}

// votesFor returns the last vote for a state of each correct host that has cast one.
func (w *world) votesFor(s outset) (votes []*Vote) {
	for i, ballots := range w.cast {
		for _, b := range slices.Backward(ballots[:]) {
			if b.state == s {
				votes = append(votes, b.vote(i))
				break
			}
		}
	}
	return votes
}

// finishes is the step in which each host finishes with any certified state that it accepts, or does not finish. It is
// shown only the votes for that state, because others can only add objections.
func (m *model) finishes(w world, next func(world, func() string)) {
	states := w.certified()
	var votes [][]*Vote
	for _, s := range states {
		votes = append(votes, w.votesFor(s))
	}

	var options [correct][]host
	for i, h := range w.hosts {
		options[i] = []host{h}
		for k, s := range states {
			// According to the liar, the state has everything, and supersedes everything.
			liar := *votes[k][0]
			liar.Replica = correct
			liar.Own = true
			liar.Executed = 99
			liar.Log = &Tail{Epoch: h.disk.epoch, View: 9, Committed: 99}
			won := append(slices.Clone(votes[k]), &liar)

			asked := h
			if m.flaws&finishesBelow != 0 {
				asked.voted.Epoch = 0
			}
			r := finishRequest{votes: won, won: won, state: s, fetch: true}
			if m.acceptsLoss && !w.planLoss(i, &r) {
				continue
			}
			if ruling := m.decide(&asked, i, r); ruling.Remedy == Finish && h.mayEnter(s) {
				finished := h
				finished.install(s, ruling.Keep)
				options[i] = append(options[i], finished)
			}
		}
	}

	for _, first := range options[0] {
		for _, second := range options[1] {
			for _, third := range options[2] {
				after := w
				after.hosts = [correct]host{first, second, third}
				next(after, func() string {
					return fmt.Sprintf("the hosts have finished with %v, %v and %v", first.config, second.config, third.config)
				})
			}
		}
	}
}

// mishaps is the step between the attempts. Disks are lost, or hosts that share a configuration run with the liar.
func (m *model) mishaps(w world, next func(world, func() string)) {
	loseDisks(w, next)
	runAgain(w, next)
}

func loseDisks(w world, next func(world, func() string)) {
	next(w, func() string { return "no disk is lost" })

	for _, hosts := range subsets(1)[:6] {
		after := w
		after.lostDisk = true
		for _, i := range hosts {
			h := &after.hosts[i]
			h.disk = disk{}
			h.pending = ballot{}
			h.holds = ""
			h.forgot = true
		}
		next(after, func() string { return fmt.Sprintf("hosts %v lose their disks", hosts) })
	}
}

func runAgain(w world, next func(world, func() string)) {
	next(w, func() string { return "the cluster does not run" })

	for _, hosts := range subsets(needed) {
		if slices.ContainsFunc(hosts, func(i int) bool { return w.hosts[i].config != w.hosts[hosts[0]].config }) {
			continue
		}
		for _, log := range w.changeView(hosts) {
			for _, logs := range continuations(log) {
				after := w
				after.ranUnder = log.base.epoch
				for k, i := range hosts {
					after.adopt(i, logs[k])
				}
				next(after, func() string { return fmt.Sprintf("hosts %v run, and stop with %s", hosts, describeLogs(&after)) })
			}
		}
	}
}

// continuations returns the logs with which three hosts can stop again, after they have begun a view with d.
func continuations(d disk) [][correct]disk {
	proposed := d
	proposed.batches += "w"
	committed := proposed
	committed.committed = len(committed.batches)

	// The batch can be a change, which ends the epoch after a window of two intervals.
	interval := int(d.interval())
	ending := committed
	ending.boundary = (ending.committed+interval-1)/interval*interval + 2*interval
	ending.batches += strings.Repeat(string(null), ending.boundary-ending.committed)
	ending.committed = ending.boundary

	changed := ending
	changed.epoch++
	changed.view = 0
	changed.selected = 0
	changed.began = ending.boundary
	changed.boundary = 0

	return [][correct]disk{
		{d, d, d},
		{proposed, d, d},
		{proposed, proposed, d},
		{committed, proposed, d},
		{committed, committed, committed},
		{ending, ending, ending},
		{changed, ending, ending},
		{changed, changed, changed},
	}
}

// check reports the violations of safety in a world.
func (m *model) check(w *world) {
	states := w.certified()
	for i, s := range states {
		if slices.ContainsFunc(states[:i], func(other outset) bool { return other.epoch == s.epoch }) {
			m.report(twoFirstStates)
		}
	}

	for i := range w.hosts {
		h := &w.hosts[i]
		if h.disk.altered {
			m.report(forgedHistory)
		}
		if h.voted.Epoch > 100*MaxJump {
			m.report(epochsUsedUp)
		}

		members := w.members(h.config)
		runs := len(members) >= needed
		if runs && slices.ContainsFunc(states, func(s outset) bool { return w.overtakes(s, members) }) {
			m.report(overtaken)
		}
		if !m.acceptsLoss && w.losesWrite(h, runs) {
			m.report(lostWrite)
		}
		if m.acceptsLoss && runs && w.losesQuietly(h.config) {
			m.report(lostQuietly)
		}
	}
}

// losesWrite reports whether a host has finished without an answered request that it held. Unless a disk is lost, a
// state that can run must even have all answered requests, which also rules out that two successors both answer.
func (w *world) losesWrite(h *host, runs bool) bool {
	has := h.config.batches
	for _, i := range w.members(h.config) {
		has += w.hosts[i].disk.batches
	}

	for _, request := range w.answered {
		if strings.ContainsRune(has, request) {
			continue
		}
		if strings.ContainsRune(h.holds, request) || (runs && !w.lostDisk) {
			return true
		}
	}
	return false
}

// overtakes reports whether some hosts can enter the epoch of a certified state by themselves, before its last batch.
func (w *world) overtakes(s outset, members []int) bool {
	base := w.hosts[members[0]].config
	furthest := disk{base: base, epoch: base.epoch, committed: len(base.batches), began: len(base.batches)}
	for _, i := range members {
		if d := w.hosts[i].disk; d.epoch > furthest.epoch || (d.epoch == furthest.epoch && d.committed > furthest.committed) {
			furthest = d
		}
	}

	switch {
	case s.epoch <= base.epoch || s.epoch < furthest.epoch:
		return false
	case s.epoch == furthest.epoch:
		return len(s.batches) > furthest.began
	}

	// An epoch that has been ordered keeps its settings. Any later one may have the smallest interval and window.
	interval := int(furthest.interval())
	epoch := furthest.epoch + 1
	entry := furthest.boundary
	if entry == 0 {
		entry = (furthest.committed+interval)/interval*interval + 2*interval
	} else if s.epoch > epoch {
		epoch++
		entry += 3 * interval
	}
	return uint64(len(s.batches)) > uint64(entry)+(s.epoch-epoch)*3
}

// The gate runs this test in its step "mutations", both with the real rules and with broken ones.
func TestTheRulesOfASealAreSafe(t *testing.T) {
	longtest.Slow(t)
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // The search allocates a lot, but retains little.
	fromEachStop(t, longtest.Pick(1, len(stops)), func(m *model, w world) {
		m.search(w, m.steps(), func(world, int) {})
	})
}

func TestTheModelFindsTheFaultsOfBrokenRules(t *testing.T) {
	longtest.Slow(t)
	for name, test := range map[string]struct {
		flaws flaw
		want  []string
	}{
		"release 0.7": {release07, []string{twoFirstStates, overtaken, lostWrite, forgedHistory, epochsUsedUp}},

		"1: no record of votes":      {forgetsVotes, []string{twoFirstStates}},
		"1: finishing below a vote":  {finishesBelow, []string{overtaken}},
		"1: no epochs skipped":       {neverSkips, []string{overtaken}},
		"2: own log ignored":         {ignoresOwnLog, []string{lostWrite}},
		"2: own log forgotten":       {forgetsLog, []string{lostWrite}},
		"2: a copy's word believed":  {believesCopies, []string{lostWrite, epochsUsedUp}},
		"3: a copy's history kept":   {keepsLentHistory, []string{forgedHistory}},
		"3: a copy's owner believed": {believesOwners, []string{forgedHistory}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, test.flaws, test.want...)
			m.search(stoppedWith(stops[0]), m.steps(), func(world, int) {})
			if !m.done() {
				t.Fatalf("the model has found %q, want %q", slices.Sorted(maps.Keys(m.faults)), test.want)
			}
			for _, fault := range test.want {
				t.Logf("%s:%s", fault, m.faults[fault])
			}
		})
	}
}
