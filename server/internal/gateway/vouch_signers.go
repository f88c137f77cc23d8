package gateway

import (
	"cmp"
	"slices"
	"sync"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// Pages and the proofs of writes need only f+1 signatures, so a replica asks only its quickest peers at first. This
// file chooses them (docs/internals/answers.md).

// signerTerms are the terms on which peers are chosen for one kind of question.
type signerTerms struct {
	// A peer's delay is what it takes beyond workFactor times this replica's own time for the answer, plus grace.
	workFactor time.Duration
	grace      time.Duration

	// slack is added to twice the usual time before the other peers are asked too, since no machine is quite steady.
	slack time.Duration
	// probeEvery is the interval at which a question goes to all peers, to measure those that are not being chosen.
	probeEvery time.Duration
}

var (
	// A write waits for its proof, so every delay counts.
	writeTerms = signerTerms{workFactor: 1, slack: 2 * time.Millisecond, probeEvery: 250 * time.Millisecond}

	// A page takes its signers' time away from the writers. Those that have signed the last one already watch its prefix
	// and keep the recent past, so they are not replaced for a small gain.
	pageTerms = signerTerms{
		workFactor: 2, grace: 10 * time.Millisecond, slack: 100 * time.Millisecond, probeEvery: time.Minute,
	}
)

// rankingFor returns the ranking from which the signers of a question are chosen, or nil if all peers are asked.
func (g *signing) rankingFor(q *message.FetchSignature) *signerRanking {
	switch subject := pbftv1.Subject(q.Subject); {
	case subject == pbftv1.Subject_SUBJECT_RECEIPT, subject == pbftv1.Subject_SUBJECT_OUTCOME,
		subject == pbftv1.Subject_SUBJECT_GROUP:
		return g.writeSigners
	case subject == pbftv1.Subject_SUBJECT_STATE, subject == pbftv1.Subject_SUBJECT_WRITES,
		signedanswer.Feeds[subject] != 0 && q.Batch > 0:
		return g.pageSigners
	}
	return nil
}

// A signerRanking orders the peers by their usual delays. It is safe for concurrent use.
//
// Each peer has a delay of its own, which no other peer can influence. One that dawdles therefore raises only its own,
// and loses its place as soon as that exceeds the next peer's.
type signerRanking struct {
	signerTerms

	mu        sync.Mutex
	usual     [protocol.MaxReplicas]time.Duration
	nextProbe map[int32]time.Time // nextProbe has an entry for each subject that has been probed.
}

func newSignerRanking(terms signerTerms) *signerRanking {
	return &signerRanking{signerTerms: terms, nextProbe: map[int32]time.Time{}}
}

// recentDelays is roughly how many measurements make up a peer's usual delay.
const recentDelays = 4

// order returns the members, quickest first. Among equals, those that follow self come first, which spreads the work.
func (r *signerRanking) order(members []int, self int) []int {
	distance := func(peer int) int { return (peer - self + protocol.MaxReplicas) % protocol.MaxReplicas }
	order := slices.Clone(members)

	r.mu.Lock()
	defer r.mu.Unlock()
	slices.SortFunc(order, func(a, b int) int {
		return cmp.Or(cmp.Compare(r.usual[a], r.usual[b]), distance(a)-distance(b))
	})
	return order
}

// takeProbe reports whether the question that is being asked now should go to all peers. Each subject has its
// own probes. Otherwise outcomes could take them all, and no false receipt of a spared peer would be seen.
func (r *signerRanking) takeProbe(subject int32, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if now.Before(r.nextProbe[subject]) {
		return false
	}
	r.nextProbe[subject] = now.Add(r.probeEvery)
	return true
}

// limit returns how long the chosen peers may take for an answer that has taken this replica the time work.
func (r *signerRanking) limit(chosen quorum.Set, work time.Duration) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()

	var slowest time.Duration
	for peer := range chosen.All() {
		slowest = max(slowest, r.usual[peer])
	}
	return 2*(work+slowest) + r.slack
}

// measure records how long a peer took to sign an answer that has taken this replica the time work.
//
// An early signature has had a head start, so it counts only if it is late all the same. Otherwise the chosen peers
// could never be overtaken, and would be given too little time for other questions.
func (r *signerRanking) measure(peer int, took, work time.Duration, early bool) {
	delay := max(took-r.workFactor*work-r.grace, 0)

	r.mu.Lock()
	defer r.mu.Unlock()
	if !early || delay > r.usual[peer] {
		r.usual[peer] = ((recentDelays-1)*r.usual[peer] + delay) / recentDelays
	}
}

// demote puts peers behind those that have signed in their place, which took the given time in all.
func (r *signerRanking) demote(peers quorum.Set, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for peer := range peers.All() {
		r.usual[peer] = max(r.usual[peer], took+r.slack)
	}
}
