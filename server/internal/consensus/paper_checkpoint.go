package consensus

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file implements garbage collection (OSDI '99 section 4.3): checkpoints, stable certificates and watermarks.

// checkpoints holds the votes for the checkpoints in the window, and the newest certificate.
type checkpoints struct {
	interval uint64      // interval is K, in batches.
	votes    []ckptVotes // votes holds checkpoint n at index (n/K) mod len(votes).
	// stable is the certificate of h, or of the checkpoint that will become h once its record is durable. It is
	// replaced but never modified.
	stable *message.Certificate
	// highestVote is the highest checkpoint that this replica has voted for. It is at least the h with which the
	// replica restarted or entered the epoch.
	highestVote uint64
	audit
}

// ckptVotes holds the votes for one checkpoint. Only each replica's first vote is kept.
type ckptVotes struct {
	n     uint64
	own   *message.Checkpoint   // own is this replica's signed vote, or nil.
	sent  bool                  // sent reports whether own has been recorded and queued for sending.
	votes []*message.Checkpoint // votes is indexed by replica. It includes own once that is durable.
	split bool                  // split reports whether EvSplit has been emitted.
}

func (k *checkpoints) init(c *Config) {
	k.interval = c.Interval
	k.stable = &message.Certificate{}
	k.votes = make([]ckptVotes, c.Window/c.Interval+1)
	for i := range k.votes {
		k.votes[i].votes = make([]*message.Checkpoint, c.N)
	}
}

// at returns the votes for the checkpoint at n, which is in the window.
func (k *checkpoints) at(n uint64) *ckptVotes {
	// The entries form a ring. Nothing frees them, so this one may still hold the votes for an earlier checkpoint.
	v := &k.votes[n/k.interval%uint64(len(k.votes))]
	if v.n != n {
		clear(v.votes)
		*v = ckptVotes{n: n, votes: v.votes}
	}
	return v
}

// onCheckpointReady checks this replica's state against the known certificates, and signs a vote for it.
func (r *Replica) onCheckpointReady(state *message.State) {
	digest := message.CheckpointDigest(r.c.Cluster, state)

	// The others may have certified this checkpoint already. If not, the digest is kept until their certificate
	// arrives. A replica whose state is in doubt does not vote for it.
	r.noteCertificate()
	r.ckpt.own = stateAt{n: state.N, digest: digest}
	r.compareWithCertificate(state.N, digest)
	if r.ckpt.diverged {
		return
	}

	// The proof of the next epoch needs the state at the boundary, even if it is too late to vote for that state.
	r.reachedBoundary(state)
	if !r.inWindow(state.N) {
		return // The checkpoint is already stable.
	}

	own := &message.Checkpoint{
		Epoch:       r.c.Epoch,
		Replica:     r.c.Self,
		Incarnation: r.c.Incarnation,
		N:           state.N,
		Digest:      digest,
	}

	// The state decides whether the vote names the boundary. This replica may know it from a later batch, but correct
	// replicas must all cast the same vote, or they could not form a certificate.
	if !state.NextConfigDigest.IsZero() {
		own.Boundary = r.epoch.boundary
	}
	own.Signature = r.sign(crypto.TagCheckpoint, own.AppendSigned(nil))

	// After a restart, batches are executed again, so the log may already hold a vote for this checkpoint. Sending a
	// different one would be equivocation.
	votes := r.ckpt.at(state.N)
	if votes.own != nil && votes.own.Digest != digest {
		r.halt(fmt.Sprintf("the state at %d, executed again, is %s, but this replica voted for %s: its server was "+
			"replaced, its disk is damaged, or the application is not deterministic. If the other replicas go on, start this "+
			"one with an empty data directory. If they say the same, start the previous server, or continue with the "+
			"corrected one through \"pbftd recover seal\" (docs/recovery.md)",
			votes.n, digest.Hex(), votes.own.Digest.Hex()))
		return
	}

	votes.own = own
	r.sendOwnCheckpoint(votes)
}

// sendOwnCheckpoint records and sends this replica's vote, unless it already has. A replica keeps voting on
// checkpoints during a view change, but stops once it has recorded the next epoch.
func (r *Replica) sendOwnCheckpoint(v *ckptVotes) {
	if v.own == nil || v.sent || r.ckpt.diverged || !r.takesPart() || r.epoch.start != nil {
		return
	}

	v.sent = true
	r.ckpt.highestVote = max(r.ckpt.highestVote, v.n)

	// The vote waits for its record. A replica that finds its signature on a vote that it has forgotten must conclude
	// that it has lost data (checkOwnSignature).
	k := r.record(Record{Kind: RecCheckpoint, N: v.n, Digest: v.own.Digest, Msg: v.own})
	r.whenDurable(k, countCheckpoint, v.n)
	r.post(Send{To: Everyone, Msg: v.own, After: k})
}

// sendOwnCheckpoints sends the votes that this replica signed before it was allowed to vote.
func (r *Replica) sendOwnCheckpoints() {
	for n := (r.h/r.c.Interval + 1) * r.c.Interval; r.inWindow(n); n += r.c.Interval {
		r.sendOwnCheckpoint(r.ckpt.at(n))
	}
}

// countOwnCheckpoint counts this replica's vote for checkpoint n, now that its record is durable.
func (r *Replica) countOwnCheckpoint(n uint64) {
	if n <= r.h {
		return // The others' votes made the checkpoint stable during the sync.
	}

	if v := r.ckpt.at(n); v.own != nil {
		v.votes[r.c.Self] = v.own
		r.tryCertificate(v)
	}
}

// onCheckpoint counts a checkpoint vote. The vote is signed, so any peer may deliver it.
func (r *Replica) onCheckpoint(from message.ReplicaID, m *message.Checkpoint) {
	switch {
	case m.Epoch != r.c.Epoch || !r.hasVote(m.Replica) || m.Replica == r.c.Self:
		r.reject(from, BadSignature, m.N)
		return
	case m.N%r.c.Interval != 0 || m.N == 0:
		r.reject(from, NotBoundary, m.N)
		return
	case m.N <= r.h:
		return // The checkpoint is already stable.
	}

	if m.Replica == from {
		r.notePeerVote(from, message.PQ{})
	}

	// The signer is far ahead, and keeping such votes would take unbounded memory. Its next Status will show that it
	// is ahead, and this replica will then get its certificate.
	if !r.inWindow(m.N) {
		return
	}

	// Only a replica's first vote counts. A repetition is normal, but a different vote is evidence against its signer.
	v := r.ckpt.at(m.N)
	if old := v.votes[m.Replica]; old != nil {
		if old.Digest != m.Digest || old.Boundary != m.Boundary {
			r.event(Event{Kind: EvEquivocation, Replica: m.Replica, N: m.N})
		}
		return
	}

	v.votes[m.Replica] = m
	r.tryCertificate(v)
}

// tryCertificate forms a certificate if a quorum of votes match. If there is no such quorum even though at most f
// votes are missing, it reports a split.
func (r *Replica) tryCertificate(v *ckptVotes) {
	equal, missing := v.mostEqual(len(r.members))
	switch {
	case len(equal) >= r.q:
		r.adoptCertificate(&message.Certificate{Votes: equal[:r.q]})
	case missing <= r.f && !v.split:
		// The missing voters may all be faulty, so the report cannot wait for them.
		v.split = true
		r.event(Event{Kind: EvSplit, N: v.n, Text: describeSplit(v)})
	}
}

// mostEqual returns the largest set of equal votes, and how many of the given number of voters have not voted.
// Replicas that were removed or have no vote do not count as missing, because no vote will come from them.
func (v *ckptVotes) mostEqual(voters int) (most []message.Checkpoint, missing int) {
	missing = voters
	for _, first := range v.votes {
		if first == nil {
			continue
		}
		missing--

		var equal []message.Checkpoint
		for _, m := range v.votes {
			if m != nil && m.Digest == first.Digest && m.Boundary == first.Boundary {
				equal = append(equal, *m)
			}
		}

		if len(equal) > len(most) {
			most = equal
		}
	}

	return most, missing
}

// splitAt returns the first checkpoint above the stable one that can no longer reach a quorum, whatever the missing
// votes say, or 0 if there is none. Up to f faulty replicas cannot cause this if all others have the same state.
func (r *Replica) splitAt() (n uint64) {
	for i := range r.ckpt.votes {
		v := &r.ckpt.votes[i]
		foundEarlier := n != 0 && v.n >= n
		if !v.split || v.n <= r.ckpt.stable.N() || foundEarlier {
			continue
		}

		// A split is reported while votes are still missing, and those may yet complete a quorum.
		if equal, missing := v.mostEqual(len(r.members)); len(equal)+missing < r.q {
			n = v.n
		}
	}
	return n
}

func describeSplit(v *ckptVotes) (s string) {
	for i, m := range v.votes {
		if m != nil {
			s += fmt.Sprintf(" %d:%s", i, m.Digest)
		}
	}
	return "votes by replica:" + s
}

// onStableCertificate adopts a certificate, which the transport has verified.
func (r *Replica) onStableCertificate(from message.ReplicaID, m *message.StableCertificate) {
	if n := m.Certificate.N(); n%r.c.Interval != 0 {
		r.reject(from, NotBoundary, n)
		return
	}

	r.adoptCertificate(&m.Certificate)
}

// adoptCertificate records a certificate if it is newer than the stable one. The low watermark follows once the record
// is durable, even if this replica lacks the state. In that case the replica catches up, and meanwhile votes above
// the watermark.
func (r *Replica) adoptCertificate(certificate *message.Certificate) {
	n := certificate.N()
	if n <= r.ckpt.stable.N() {
		return
	}

	// The boundary must be known before the window moves, or this replica could vote beyond the end of the epoch.
	r.ckpt.stable = certificate
	r.readBoundary(certificate)

	// A certificate is also evidence about this replica. It may bear its signature on a forgotten vote, or contradict a
	// state that it has reached.
	r.checkOwnSignature(certificate)
	r.noteCertificate()
	if r.inWindow(n) {
		if own := r.ckpt.at(n).own; own != nil {
			r.compareWithCertificate(n, own.Digest)
		}
	}

	// The log up to n is kept until the certificate is durable. Otherwise a crash could leave this replica with neither
	// its votes nor the proof that they are no longer needed.
	r.recordPeerVotes()
	k := r.record(Record{Kind: RecStable, N: n, Certificate: certificate})
	r.whenDurable(k, discardLog, n)
	r.event(Event{Kind: EvStable, N: n})

	r.tryNextEpoch()
}

// advanceWatermark sets h to n and discards the log up to n, which the certificate at n replaces.
func (r *Replica) advanceWatermark(n uint64) {
	if n <= r.h {
		return
	}

	r.truncate(n)

	// A certificate proves that all batches up to n are committed, even those that this replica has never seen.
	r.highest = max(r.highest, n)
	r.awaited = max(r.awaited, n)
	r.lastCommitted = max(r.lastCommitted, n)
	r.advanceCommitted()

	r.tryExecute()
	r.startCatchUp()
}

// Certificate returns the certificate of the newest stable checkpoint.
func (r *Replica) Certificate() *message.Certificate { return r.ckpt.stable }

// sendCertificate sends a peer the newest certificate, if there is one and the peer's budget allows it.
func (r *Replica) sendCertificate(to message.ReplicaID) {
	if len(r.ckpt.stable.Votes) > 0 {
		r.answer(to, 128*len(r.ckpt.stable.Votes), &message.StableCertificate{Certificate: *r.ckpt.stable})
	}
}

// resendCheckpoints resends this replica's checkpoint votes above the peer's low watermark h.
func (r *Replica) resendCheckpoints(to message.ReplicaID, h uint64) {
	// A faulty peer's h could otherwise make the sum below wrap around to a number that is not a checkpoint. Looking
	// that number up would erase the votes for the checkpoint that shares its entry.
	if h >= r.lastExec {
		return
	}

	first := max(h, r.h)/r.c.Interval*r.c.Interval + r.c.Interval
	for n := first; n <= r.lastExec && r.inWindow(n); n += r.c.Interval {
		// This replica's vote appears in the table only once it is durable, and so may be sent.
		if m := r.ckpt.at(n).votes[r.c.Self]; m != nil {
			r.answer(to, 128, m)
		}
	}
}

// exchangeCertificates sends the certificate to a peer whose h is lower, or asks for it if the peer's is higher. Its
// size grows with N, so the peers take turns in groups of about 13, or the traffic would grow with the cube of N.
// A Starting replica skips the turns, because a certificate may reveal forgotten votes before it votes again.
func (r *Replica) exchangeCertificates(with message.ReplicaID, h uint64) {
	p := &r.peers[with]
	p.turn++
	groups := (len(r.members) + 12) / 13
	hasTurn := (p.turn+int(with+r.c.Self))%groups == 0
	if !hasTurn && r.status != message.Starting {
		return
	}

	switch {
	case h < r.h && r.takesPart():
		r.sendCertificate(with)
	case h > r.h && p.fetches.Allow(r.tick, r.busyInterval()):
		r.send(int(with), &message.FetchCertificate{Epoch: r.c.Epoch})
	}
}

func (r *Replica) onFetchCertificate(from message.ReplicaID, m *message.FetchCertificate) {
	if m.Epoch != r.c.Epoch {
		r.reject(from, NotSupported, 0)
		return
	}

	if r.budget(from).Query() {
		r.sendCertificate(from)
	}
}
