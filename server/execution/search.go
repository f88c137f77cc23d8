package execution

import (
	"errors"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// Before a transfer fetches a state, it asks all sources for the one of the newest
// certificate. Under load that may be gone everywhere by then; each source answers with the
// state that it offers, and keeps that. If f+1 offer the same state, a correct replica had
// it, so it needs no certificate (docs/protocol.md section 9).

// search looks for a state that sources have.
type search struct {
	cert    *message.Certificate // the newest one known; see mayExceed
	since   uint64               // tick at which the search began
	roundAt uint64               // tick of the last round of queries, plus one; 0: none
	rounds  uint                 // so far
}

// offer is the state that a source has.
type offer struct {
	state       *message.State // nil: not known yet
	certified   bool           // by a certificate
	differences bool           // see message.Manifest
	askedAt     uint64         // tick of a query without an answer, plus one; 0: none
	retries     uint           // queries that were not answered in time
}

const (
	// roundTicks is the time from the first round of queries to the second, if the
	// answers do not agree. It doubles with each round, up to maxRoundDoublings times.
	roundTicks        = 10
	maxRoundDoublings = 3
	// preferSharedTicks is how long a transfer waits for a state that f+1 sources have,
	// before it takes a certified one that fewer have.
	preferSharedTicks = 200
)

// has reports whether the source has the state.
func (o *offer) has(s *message.State) bool { return s != nil && o.state != nil && *o.state == *s }

// askForOffers asks the sources that are not known to have the state, or all if none is chosen.
func (t *transfer) askForOffers(post Post) {
	q := &message.FetchManifest{N: t.cert.N(), Digest: t.cert.Votes[0].Digest}
	wait := uint64(roundTicks) << min(t.rounds, maxRoundDoublings)
	if t.state != nil {
		q = &message.FetchManifest{N: t.state.N, Digest: message.CheckpointDigest(t.e.cfg.Cluster, t.state)}
		wait = answerTicks
	}
	round := t.roundAt == 0 || t.e.tick-(t.roundAt-1) >= wait
	asked := false
	for i := range t.sources {
		s := &t.sources[i]
		switch {
		case s.banned || s.absent || s.has(t.state):
			continue
		case s.askedAt == 0 && !round, s.askedAt != 0 && t.e.tick-(s.askedAt-1) < answerTicks<<min(s.retries, maxDoublings):
			continue
		case s.askedAt != 0:
			s.retries++
		}
		s.askedAt, asked = t.e.tick+1, true
		post(message.ReplicaID(i), q)
	}
	if round && asked {
		t.roundAt, t.rounds = t.e.tick+1, t.rounds+1
	}
}

// onManifest takes the state that a source offers.
func (t *transfer) onManifest(from int, m *message.Manifest) {
	s, src := &m.State, &t.sources[from]
	if src.askedAt != 0 {
		src.noteRoundTrip(t.e.tick - (src.askedAt - 1))
	}
	src.askedAt = 0
	if src.banned || src.has(s) {
		return
	}
	certified := s.N == t.cert.N()
	if certified && message.CheckpointDigest(t.e.cfg.Cluster, s) != t.cert.Votes[0].Digest {
		t.ban(from, errors.New("its manifest does not hash to the certified digest"))
		return
	}
	withdrawn := src.has(t.state)
	src.state, src.certified, src.differences = s, certified, m.Differences
	if withdrawn { // else a faulty source could turn the others from one state to the next for ever
		src.banned = true
		t.reassign(from)
	}
	t.chooseState()
}

// chooseState starts to fetch the newest state that f+1 sources share. After a while it takes a
// certified one that fewer have, or a shared one above the certificate; it leaves that for a shared one, but never a shared one for another.
func (t *transfer) chooseState() {
	if t.state != nil && t.shared {
		return
	}
	var best *message.State
	bestShared := false
	for i := range t.sources {
		s := &t.sources[i]
		if s.banned || s.absent || s.state == nil || !t.canContinueFrom(s.state) {
			continue
		}
		shared := t.countSources(s.state) > protocol.MaxFaulty(t.members())
		if s.state.N > t.cert.N() && (!shared || !t.mayExceed(s.state)) {
			continue
		}
		if !shared && (t.state != nil || !s.certified || t.e.tick-t.since < preferSharedTicks) {
			continue
		}
		if best == nil || shared && !bestShared || shared == bestShared && s.state.N > best.N {
			best, bestShared = s.state, shared
		}
	}
	switch {
	case best == nil:
	case t.state != nil && *best == *t.state:
		t.shared = true
	default:
		t.start(best, bestShared)
	}
}

// canContinueFrom reports whether this replica could execute the batches that follow a state.
//
// A replica without a state may have a newer configuration file than the one that the cluster began
// with, and the states from before the first change do not carry their settings. So unless a state
// was made under this very file, it must not be older than the epoch that the certificate leads to.
func (t *transfer) canContinueFrom(s *message.State) bool {
	e, v := t.e, &t.cert.Votes[0]
	switch {
	case e.lastN > 0 || s.ConfigDigest == e.cfg.ConfigDigest:
		return s.N > e.reached()
	case v.Boundary == v.N:
		return s.N >= v.N
	default:
		return s.N > 0 && s.Epoch >= v.Epoch
	}
}

// mayExceed reports whether a state above the certificate will do. At the end of an epoch, replicas of earlier
// releases save their state before they vote for it. If all restart then, nobody has the certified state any more,
// and the votes for the later one may need this replica's.
func (t *transfer) mayExceed(s *message.State) bool {
	return t.e.saver != nil && t.e.tick-t.since >= preferSharedTicks &&
		s.Epoch == t.cert.Votes[0].Epoch && s.N <= t.cert.N()+t.e.cfg.Window
}

func (t *transfer) countSources(state *message.State) (count int) {
	for i := range t.sources {
		if s := &t.sources[i]; !s.banned && !s.absent && s.has(state) {
			count++
		}
	}
	return count
}

// members returns how many replicas vote.
func (t *transfer) members() int {
	n := 1 // a learner does not, but then one more has to agree at most
	for i := range t.sources {
		if !t.sources[i].absent {
			n++
		}
	}
	return n
}

// abandonState ends the fetch of a state that no source serves any more, and looks for
// another one. The staged state stays.
func (t *transfer) abandonState() {
	t.download = download{}
	t.search = search{cert: t.cert, since: t.e.tick}
	for i := range t.sources {
		s := &t.sources[i]
		s.fetches, s.bytes, s.offer = 0, 0, offer{retries: s.retries}
	}
}

// retrySources lets banned and late sources be asked again, from time to time, while no state is
// found. All at once, or one that never answers would keep out another that has the state by now.
// Banned ones too: a correct replica has the state, so the fault may have been the network's.
func (t *transfer) retrySources() {
	stuck := t.state != nil && len(t.fetches) == 0
	for i := range t.sources {
		stuck = stuck && !t.usable(i)
	}
	if stuck {
		t.abandonState()
	}
	if t.state != nil && len(t.fetches) == 0 && t.needsLeafSource() && !t.usable(t.leafSource) {
		t.restart() // as when it is no member any more
	}
	if t.state != nil || t.e.tick < t.retryAt {
		return
	}
	if slices.ContainsFunc(t.sources, func(s source) bool { return s.late >= maxLate }) {
		t.doublings = min(t.doublings+1, maxDoublings) // the network may be as slow as that
	}
	t.retryAt = t.e.tick + answerTicks
	for i := range t.sources {
		t.sources[i].banned, t.sources[i].late = false, 0
	}
}
