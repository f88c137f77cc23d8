package offline

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// maxRounds is the number of exchanges of votes that any recovery may take, however badly it has begun.
const maxRounds = 6

// A rescue is the three correct operators' way out of a world. The liar sends one misleading vote, and no other.
type rescue struct {
	*model
	world
	liar     *Vote
	sources  [correct]int // sources holds the host whose data each has last voted for.
	rollback bool         // rollback is set if the operators have agreed to vote for one.
}

// liars returns the votes with which the liar tries to keep the others from finishing.
func liars() []*Vote {
	claim := func(epoch uint64) *Vote {
		return &Vote{Replica: correct, Epoch: epoch, State: "lie", Own: true, Executed: 99, Log: &Tail{Committed: 99}}
	}
	return []*Vote{nil, claim(MaxJump - 1), claim(forgedEpoch)}
}

// run follows the advice, and reports whether all three hosts have finished with one state.
func (r *rescue) run() bool {
	for round := range maxRounds + 1 {
		if s := r.hosts[0].config; s.epoch > 0 && len(r.members(s)) == correct && r.survivors() != nil {
			return true
		}
		if round == maxRounds {
			break
		}

		for i := range r.hosts {
			if !r.hosts[i].pending.exists() {
				r.voteAsTheManualSays(i)
			}
		}
		if ruling, refused := r.finishAll(); refused {
			r.tell(func() string { return fmt.Sprintf("the advice is %+v", ruling) })
			r.obey(ruling)
		}
		r.liar = nil // It has not done its part, so its vote is left out.
	}
	return false
}

func (r *rescue) tell(how func() string) { r.story = append(r.story, how) }

func (r *rescue) survivors() (hosts []int) {
	for i, h := range r.hosts {
		if h.disk.exists {
			hosts = append(hosts, i)
		}
	}
	return hosts
}

// voteAsTheManualSays votes for the host's own data, or else for the first survivor's copy that the command accepts.
func (r *rescue) voteAsTheManualSays(i int) {
	r.rollback = r.rollback || len(r.survivors()) < correct
	for _, lender := range append([]int{i}, r.survivors()...) {
		if r.hosts[lender].disk.exists && r.vote(i, lender, 0, false) {
			return
		}
	}
}

func (r *rescue) vote(i, lender int, epoch uint64, acceptLoss bool) bool {
	from := input{disk: r.hosts[lender].disk, lent: lender != i}
	r.sources[i] = lender
	return r.seal(&r.hosts[i], sealRequest{
		from: from, interval: usualInterval, epoch: epoch, acceptLoss: acceptLoss, rollback: r.rollback,
	})
}

// finishAll lets each host finish if it can, and returns the first refusal.
func (r *rescue) finishAll() (refusal Ruling, refused bool) {
	var votes, won []*Vote
	var agreed outset
	for i, h := range r.hosts {
		if h.pending.exists() {
			votes = append(votes, h.pending.vote(i))
			agreed = h.pending.state
		}
	}
	if len(votes) == correct && votes[0].State == votes[1].State && votes[1].State == votes[2].State {
		won = slices.Clone(votes)
	}
	if r.liar != nil {
		votes = append(votes, r.liar)
	}

	for i := range r.hosts {
		h := &r.hosts[i]
		if !h.pending.exists() {
			continue
		}

		ruling := r.decide(h, i, finishRequest{votes: votes, won: won, state: agreed})
		if won != nil && !h.mayEnter(agreed) { // The command says that everybody must vote again.
			ruling = Ruling{Remedy: Agree}
		}
		if ruling.Remedy == Finish {
			h.install(agreed, ruling.Keep)
		} else if !refused {
			refusal = ruling
			refused = true
		}
	}
	return refusal, refused
}

func (r *rescue) obey(advice Ruling) {
	switch advice.Remedy {
	case Raise, Agree, RollBack:
		wantsRollback := func(h host) bool { return h.pending.exists() && h.pending.state.rollsBack() }
		r.rollback = advice.Remedy == RollBack || slices.ContainsFunc(r.hosts[:], wantsRollback)
		for i, h := range r.hosts {
			repeats := advice.Remedy != Raise || h.pending.state.epoch < advice.Epoch
			if repeats && (!r.hosts[r.sources[i]].disk.exists || !r.vote(i, r.sources[i], advice.Epoch, h.waived.exists)) {
				r.hosts[i].pending = ballot{}
			}
		}
	case Restart:
		if !r.restart(advice.Epoch) {
			r.borrow(advice)
		}
	case Borrow, Collect: // A vote is missing only if its host has refused every copy.
		r.borrow(advice)
	}
}

// restart runs the cluster and votes again, if the three hosts can run without the liar.
func (r *rescue) restart(epoch uint64) bool {
	hosts := r.members(r.hosts[0].config)
	if len(hosts) < correct || len(r.survivors()) < correct {
		return false
	}

	r.rollback = false
	log := r.changeView(hosts)[0]
	log.committed = len(log.batches)
	for _, i := range hosts {
		r.adopt(i, log)
		r.vote(i, i, epoch, false)
	}
	return true
}

// borrow votes for the lender's data. If a host refuses it, the operators try the other survivors', and settle for the
// data that needs --accept-loss on the fewest hosts.
func (r *rescue) borrow(advice Ruling) {
	lenders := r.survivors()
	if v := advice.Lender; v != nil && v.Replica == correct {
		return
	} else if v != nil && r.hosts[v.Replica].disk.exists {
		lenders = append([]int{v.Replica}, lenders...)
	}

	r.rollback = true
	refusals := func(lender int) (count int) {
		trial := *r
		for i := range correct {
			if !trial.vote(i, lender, advice.Epoch, false) {
				count++
			}
		}
		return count
	}
	lender := slices.MinFunc(lenders, func(a, b int) int { return refusals(a) - refusals(b) })
	for i := range correct {
		if !r.vote(i, lender, advice.Epoch, false) {
			r.tell(func() string { return fmt.Sprintf("host %d accepts a loss for the data of host %d", i, lender) })
			r.vote(i, lender, advice.Epoch, true)
		}
	}
}

// checkAdvice reports a world from which the advice does not lead out, or only by losing an answered request.
func (m *model) checkAdvice(w *world) {
	story := m.story
	for _, liar := range liars() {
		r := rescue{model: m, world: *w, liar: liar, sources: [correct]int{0, 1, 2}}
		if r.survivors() == nil {
			return // That takes a restore, or the data that finish has kept.
		}

		m.story = slices.Clone(story)
		if !r.run() {
			m.report(deadEnd)
		}
		if !r.lostDisk && r.losesWrite(&r.hosts[0], true) {
			m.report(lostWrite)
		}
		if r.hosts[0].voted.Epoch > 100*MaxJump {
			m.report(epochsUsedUp)
		}
	}
	m.story = story
}

func TestTheAdviceLeadsToARunningCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("the model has no concurrency, and is slow under the race detector")
	}
	fromEachStop(t, longtest.Pick(2, len(stops)), func(m *model, w world) {
		// The rescue is itself a second attempt, so it begins after the first one and its mishaps.
		m.search(w, m.steps()[:3], func(w world, taken int) {
			if taken == 3 {
				m.checkAdvice(&w)
			}
		})
	})
}
