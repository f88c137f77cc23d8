package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// Violation describes how a run broke one of the rules in testing.md.
type Violation struct {
	Invariant string // Invariant is the rule's number, such as I1 or L11.
	Text      string
	At        int64 // At is the time of the violation, in microseconds since the start.
}

func (v Violation) String() string { return fmt.Sprintf("%s at %s: %s", v.Invariant, us(v.At), v.Text) }

// checker tests the behaviour of correct replicas and clients against the invariants. It keeps its own
// account of what they send, persist and execute, and judges them mainly by that account instead of by their
// internal state. Hosts and clients call it synchronously as things happen.
type checker struct {
	w          *world
	ignore     []string
	violations []Violation

	faulty   uint64             // faulty has a bit for each replica that lies or has lost data.
	votes    map[uint64]votesAt // votes holds the votes of correct replicas, by sequence number.
	replicas []replicaState

	history         history
	expiries        expiries
	committed       map[uint64]crypto.Digest // committed holds the committed batches' digests, by sequence number.
	states          map[uint64]crypto.Digest // states holds correct replicas' state digests, by sequence number.
	certifiedStates map[uint64]crypto.Digest // certifiedStates holds the certified digests, by sequence number.

	// boundaries holds the last sequence number of each epoch whose end some replica has ordered.
	boundaries []uint64
	// newViews caches the decision that the checker derived for each new view. It is nil for an invalid new view.
	newViews map[*message.NewView]*decision
	// answeredUpTo is the highest position in the history from which a client has accepted an answer.
	answeredUpTo uint64
	// maxClock is the latest time that a correct replica's clock has shown, in microseconds since 1970.
	maxClock   int64
	iterations int
}

func newChecker(w *world, ignore []string) *checker {
	k := &checker{
		w: w, ignore: ignore, votes: map[uint64]votesAt{}, replicas: make([]replicaState, w.plan.slots()),
		history: newHistory(w), newViews: map[*message.NewView]*decision{},
		committed: map[uint64]crypto.Digest{}, states: map[uint64]crypto.Digest{},
		certifiedStates: map[uint64]crypto.Digest{},
	}
	for _, l := range w.plan.Liars {
		k.faulty |= 1 << l.Replica
	}
	return k
}

// maxViolations is the number of violations after which a run ends. Later ones mostly follow from the first.
// Only the tests' flag -violations changes it.
var maxViolations = 4

// fail records a violation.
func (k *checker) fail(invariant, format string, args ...any) {
	v := Violation{Invariant: invariant, Text: fmt.Sprintf(format, args...), At: k.w.now}
	k.w.trace.line(k.w, "VIOLATION %s: %s", v.Invariant, v.Text)
	if slices.ContainsFunc(k.ignore, func(s string) bool { return strings.Contains(v.String(), s) }) {
		k.w.cover.add("ignored violations of " + invariant)
		return
	}
	k.violations = append(k.violations, v)
	if len(k.violations) >= maxViolations {
		k.w.done = true
	}
}

// replicaState is what the checker knows about one replica. If the replica has a disk, this knowledge carries
// over its restarts.
type replicaState struct {
	durableState
	// epoch is the replica's current epoch, and boundary is the last sequence number of the previous one.
	epoch, boundary uint64
	// sentViewChange is the highest view for which the replica has sent a view change.
	sentViewChange uint64
	// currentView is the replica's view at the end of its last iteration.
	currentView uint64
	// nonce identifies the incarnation as which the replica last rejoined.
	nonce uint64
	// status is the last Status that the replica sent.
	status message.Status
	// executed is the sequence number of the last batch that the replica executed.
	executed uint64
	// complete means that the replica executed every batch itself, and skipped none by installing a state.
	complete bool
	// notDurable holds the records that the replica has written but that are not durable yet.
	notDurable []recordBatch
	// proposed holds the digests that the replica proposed, by view and sequence number.
	proposed map[[2]uint64]crypto.Digest
	// newViews holds the new views that the replica recorded, by view. One iteration can record several.
	newViews map[uint64]*message.NewView
	// sawVotesOf has a bit for each peer from which the replica has received a vote.
	sawVotesOf uint64
	// voteSeenBy has a bit for each correct peer that remembered a vote from the replica when it lost its data.
	voteSeenBy uint64
	// certified is the sequence number of the replica's newest certificate.
	certified uint64
	// released is the sequence number up to which the replica's log has been deleted.
	released uint64
	// barred means that the replica must not vote, and has no earlier vote still waiting to be sent.
	barred bool
	// barredAtStart means that the replica was already barred when it last started.
	barredAtStart bool
}

// recordBatch is a batch of records that is not durable yet.
type recordBatch struct {
	k       consensus.PersistID
	records []consensus.Record
}

// started records the start of a replica without data.
func (k *checker) started(h *host) {
	s := &k.replicas[h.id]
	*s = replicaState{
		durableState: newDurableState(), voteSeenBy: s.voteSeenBy, complete: true,
		proposed: map[[2]uint64]crypto.Digest{}, newViews: map[uint64]*message.NewView{},
	}
}

// lost records that a replica lost all its data.
func (k *checker) lost(h *host) {
	k.faulty |= 1 << h.id
	s := &k.replicas[h.id]
	s.voteSeenBy = 0
	for _, o := range k.w.hosts {
		if o != h && o.correct() && k.replicas[o.id].sawVotesOf&(1<<h.id) != 0 {
			s.voteSeenBy |= 1 << o.id
		}
	}
}

// correct reports whether a replica counts as correct in quorums.
func (k *checker) correct(replica int) bool { return k.faulty&(1<<replica) == 0 }

// refused is called when a replica receives an invalid message, which a correct replica never sends (I26).
func (k *checker) refused(h *host, from int, err error) {
	k.w.cover.add("invalid messages refused")
	if k.w.hosts[from].liar == nil {
		k.fail("I26", "replica %d sent a message that replica %d must refuse: %v", from, h.id, err)
	}
}

// stateRejected is called when a replica rejects a piece of a state. Only a liar can have sent such a piece (I26).
func (k *checker) stateRejected(h *host, err error) {
	k.w.cover.add("states refused")
	if h.liar == nil && len(k.w.plan.Liars) == 0 {
		k.fail("I26", "replica %d refuses a part of a correct replica's state: %v", h.id, err)
	}
}

// halted checks that no correct replica halts because of a contradiction (I17).
func (k *checker) halted(h *host, why string) {
	k.w.cover.add("halts")
	if h.liar == nil {
		k.fail("I17", "replica %d halted: %s", h.id, why)
	}
}

// checkUnchanged checks that no message was modified after it was sent (I26). This matters because all
// receivers share one copy.
func (k *checker) checkUnchanged() {
	v := k.w.verifier
	changed := 0
	for d, m := range v.changes { //maporder: the loop only counts
		if m.Digest(clusterID) != d {
			changed++
		}
	}
	for _, b := range v.batches { //maporder: the loop only counts
		if b == nil {
			continue
		}
		if again, err := message.ParseBatch(clusterID, v.limits, b.Header, b.Body); err != nil || again.Digest != b.Digest {
			changed++
		}
	}
	if changed > 0 {
		k.fail("I26", "%d messages changed after they were sent", changed)
	}
}

// afterIteration checks that a replica's view never decreases (I14), and periodically checks the core's own
// invariants (I15).
func (k *checker) afterIteration(h *host) {
	if h.liar != nil {
		return
	}

	s := &k.replicas[h.id]
	view := h.core.View()
	s.barred = s.mustNotVote
	if view < s.currentView {
		k.fail("I14", "replica %d went back from view %d to view %d", h.id, s.currentView, view)
	}

	k.iterations++
	if view > s.currentView || k.iterations%32 == 0 {
		if err := h.core.CheckInvariants(); err != nil {
			k.fail("I15", "replica %d: %v", h.id, err)
		}
	}

	s.currentView = max(s.currentView, view)
	k.maxClock = max(k.maxClock, h.clock())
}
