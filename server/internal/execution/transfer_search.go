package execution

import (
	"errors"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// Before a transfer fetches anything, it asks all sources for the state of the newest certificate. Under load, that
// state may already be gone everywhere. Each source then answers with the state that it offers instead, and retains
// it. If f+1 sources offer the same state, at least one correct replica has reached it, so it needs no certificate
// (storage.md section 9).

// search tracks the search for a state that the sources can supply.
type search struct {
	cert    *message.Certificate // the newest known certificate; see also mayExceed
	since   uint64               // the tick at which the search began
	roundAt uint64               // the tick of the last round of queries, plus one; 0 before the first
	rounds  uint                 // the number of rounds so far
}

// offer describes the state that a source offers.
type offer struct {
	state     *message.State // nil if the source has not answered yet
	certified bool           // whether a certificate proves the state
	askedAt   uint64         // the tick of the unanswered query, plus one; 0 if there is none
	retries   uint           // the number of queries that have timed out
}

const (
	// roundTicks is the basic interval between rounds of queries while the answers disagree. The interval doubles with
	// each round, up to maxRoundDoublings times.
	roundTicks        = 10
	maxRoundDoublings = 3
	// preferSharedTicks is how long a transfer waits for a state that f+1 sources have, before it settles for a
	// certified state that fewer have.
	preferSharedTicks = 200
)

// has reports whether the source has the state.
func (o *offer) has(s *message.State) bool { return s != nil && o.state != nil && *o.state == *s }

// askForOffers queries the sources that are not known to have the chosen state, or all sources if no state has been
// chosen yet.
func (t *transfer) askForOffers(post Post) {
	question := &message.FetchManifest{N: t.cert.N(), Digest: t.cert.Votes[0].Digest}
	wait := uint64(roundTicks) << min(t.rounds, maxRoundDoublings)
	if t.state != nil {
		question = &message.FetchManifest{N: t.state.N, Digest: message.CheckpointDigest(t.e.cfg.Cluster, t.state)}
		wait = answerTicks
	}

	roundDue := t.roundAt == 0 || t.e.tick-(t.roundAt-1) >= wait
	asked := false
	for i := range t.sources {
		src := &t.sources[i]
		if src.banned || src.absent || src.has(t.state) {
			continue
		}

		// A source that has answered is asked again in the next round. One that has not is asked when its query times
		// out, which takes longer each time.
		if src.askedAt != 0 {
			if t.e.tick-(src.askedAt-1) < answerTicks<<min(src.retries, maxDoublings) {
				continue
			}
			src.retries++
		} else if !roundDue {
			continue
		}

		src.askedAt = t.e.tick + 1
		asked = true
		post(message.ReplicaID(i), question)
	}

	if roundDue && asked {
		t.roundAt = t.e.tick + 1
		t.rounds++
	}
}

// onManifest handles a source's offer.
func (t *transfer) onManifest(from int, m *message.Manifest) {
	offered := &m.State
	src := &t.sources[from]
	if src.askedAt != 0 {
		src.noteRoundTrip(t.e.tick - (src.askedAt - 1))
	}
	src.askedAt = 0
	if src.banned || src.has(offered) {
		return
	}

	// Only an offer at the certificate's number can be checked. Any other counts once f+1 sources agree on it.
	certified := offered.N == t.cert.N()
	if certified && message.CheckpointDigest(t.e.cfg.Cluster, offered) != t.cert.Votes[0].Digest {
		t.ban(from, errors.New("its manifest does not hash to the certified digest"))
		return
	}

	withdrawn := src.has(t.state)
	src.state = offered
	src.certified = certified

	// A source that takes back the chosen state is banned, or a faulty one could keep switching the transfer between
	// states for ever.
	if withdrawn {
		src.banned = true
		t.reassign(from)
	}

	t.chooseState()
}

// chooseState starts fetching the newest state that f+1 sources share. After preferSharedTicks, it also accepts a
// certified state that fewer sources have, or a shared state that is newer than the certificate. It abandons an
// unshared state in favour of a shared one, but never abandons a shared state for another.
func (t *transfer) chooseState() {
	if t.state != nil && t.shared {
		return
	}

	var best *message.State
	bestShared := false
	for i := range t.sources {
		src := &t.sources[i]
		if src.banned || src.absent || src.state == nil || !t.canContinueFrom(src.state) {
			continue
		}

		// Among f+1 sources there is a correct one, which both vouches for the state and serves it.
		shared := t.countSources(src.state) > protocol.MaxFaulty(t.members())
		if src.state.N > t.cert.N() && (!shared || !t.mayExceed(src.state)) {
			continue
		}

		// A certified state is right, but its few sources may all be faulty and withhold it, so it is the last resort.
		if !shared && (t.state != nil || !src.certified || t.e.tick-t.since < preferSharedTicks) {
			continue
		}

		if best == nil || (shared && !bestShared) || (shared == bestShared && src.state.N > best.N) {
			best = src.state
			bestShared = shared
		}
	}

	switch {
	case best == nil:
	case t.state != nil && *best == *t.state:
		// The state that is being fetched has gained enough sources, so there is no need to start again.
		t.shared = true
	default:
		t.start(best, bestShared)
	}
}

// canContinueFrom reports whether this replica could execute the batches that follow a state.
//
// A replica that has no state may have a newer configuration file than the cluster began with, and states from before
// the first change do not carry their settings. Such a replica therefore accepts a state only if it was produced
// under the replica's own file, or is no older than the epoch that the certificate leads to.
func (t *transfer) canContinueFrom(s *message.State) bool {
	e := t.e
	v := &t.cert.Votes[0]
	switch {
	case e.lastN > 0 || s.ConfigDigest == e.cfg.ConfigDigest:
		return s.N > e.reached()
	case v.Boundary == v.N:
		// The certificate ends its epoch, so the epoch that it leads to begins with the certified state.
		return s.N >= v.N
	default:
		return s.N > 0 && s.Epoch >= v.Epoch
	}
}

// mayExceed reports whether a state that is newer than the certificate is acceptable. Old data may hold a state from
// the end of an epoch that was saved before its replica voted for it. If all replicas restart with such data, none of
// them has the certified state any more, and certifying the later state may require this replica's vote.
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

// members returns the number of voting replicas.
func (t *transfer) members() int {
	n := 1 // Count this replica. If it is only a learner, at worst one more source has to agree.
	for i := range t.sources {
		if !t.sources[i].absent {
			n++
		}
	}
	return n
}

// abandonState gives up on a state that no source serves any more, and starts a new search. The staged pieces are
// kept.
func (t *transfer) abandonState() {
	t.download = download{}
	t.search = search{cert: t.cert, since: t.e.tick}

	for i := range t.sources {
		s := &t.sources[i]
		s.fetches = 0
		s.bytes = 0
		s.offer = offer{retries: s.retries}
	}
}

// retrySources recovers a transfer that has run out of usable sources. While no state is chosen, it periodically
// gives the banned and late sources another chance. It readmits them all at once, because otherwise a source that
// never answers could keep out another that now has the state. Banned sources are included because some correct
// replica has the state, so the fault may have been the network's.
func (t *transfer) retrySources() {
	stuck := t.state != nil && len(t.fetches) == 0
	for i := range t.sources {
		stuck = stuck && !t.usable(i)
	}
	if stuck {
		t.abandonState()
	}

	if t.state != nil && len(t.fetches) == 0 && t.needsLeafSource() && !t.usable(t.leafSource) {
		t.restart() // This happens, for example, when the source of the leaves is no longer a member.
	}

	if t.state != nil || t.e.tick < t.retryAt {
		return
	}
	if slices.ContainsFunc(t.sources, func(s source) bool { return s.late >= maxLate }) {
		t.doublings = min(t.doublings+1, maxDoublings) // The network may really be this slow.
	}

	t.retryAt = t.e.tick + answerTicks
	for i := range t.sources {
		t.sources[i].banned = false
		t.sources[i].late = 0
	}
}
