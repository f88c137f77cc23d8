package consensus

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/message"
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
	sent  bool                  // sent reports whether own has been recorded and sent.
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
	v := &k.votes[n/k.interval%uint64(len(k.votes))]
	if v.n != n {
		clear(v.votes)
		*v = ckptVotes{n: n, votes: v.votes}
	}
	return v
}

// onCheckpointReady checks this replica's state s against the known certificates, and signs a vote for it.
func (r *Replica) onCheckpointReady(s *message.State) {
	digest := message.CheckpointDigest(r.c.Cluster, s)
	r.noteCertificate()
	r.ckpt.own = stateAt{n: s.N, digest: digest}
	r.compareWithCertificate(s.N, digest)
	if r.ckpt.diverged {
		return
	}
	r.reachedBoundary(s)
	if !r.inWindow(s.N) {
		return // The checkpoint is already stable.
	}
	m := &message.Checkpoint{
		Epoch: r.c.Epoch, Replica: r.c.Self, Incarnation: r.c.Incarnation,
		N: s.N, Digest: digest,
	}
	if !s.NextConfigDigest.IsZero() {
		m.Boundary = r.epoch.boundary
	}
	m.Signature = r.sign(crypto.TagCheckpoint, m.AppendSigned(nil))
	v := r.ckpt.at(s.N)
	if v.own != nil && v.own.Digest != digest { // The batches were executed again after a restart.
		r.halt(fmt.Sprintf("the state at %d, executed again, is %s, but this replica voted for %s: its program was "+
			"replaced, its disk is damaged, or the application is not deterministic. If the other replicas go on, start this "+
			"one with an empty data directory. If they say the same, start the previous program, or continue with the "+
			"corrected one through \"pbftd recover seal\" (docs/recovery.md)",
			v.n, digest.Hex(), v.own.Digest.Hex()))
		return
	}
	v.own = m
	r.sendOwnCheckpoint(v)
}

// sendOwnCheckpoint records and sends this replica's vote, unless it already has. A replica keeps voting on
// checkpoints during a view change, but stops once it has recorded the next epoch.
func (r *Replica) sendOwnCheckpoint(v *ckptVotes) {
	if v.own == nil || v.sent || r.ckpt.diverged || !r.takesPart() || r.epoch.start != nil {
		return
	}
	v.sent = true
	r.ckpt.highestVote = max(r.ckpt.highestVote, v.n)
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
		return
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
	if !r.inWindow(m.N) {
		// The sender is far ahead. Its next Status will show that, and this replica will then get its certificate.
		return
	}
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
		if !v.split || v.n <= r.ckpt.stable.N() || (n != 0 && v.n >= n) {
			continue
		}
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

// adoptCertificate records c if it is newer than the stable certificate. The low watermark follows once the record
// is durable, even if this replica lacks the state. In that case the replica catches up, and meanwhile votes above
// the watermark.
func (r *Replica) adoptCertificate(c *message.Certificate) {
	n := c.N()
	if n <= r.ckpt.stable.N() {
		return
	}
	r.ckpt.stable = c
	r.readBoundary(c)
	r.checkOwnSignature(c)
	r.noteCertificate()
	if r.inWindow(n) {
		if own := r.ckpt.at(n).own; own != nil {
			r.compareWithCertificate(n, own.Digest)
		}
	}
	r.recordPeerVotes()
	k := r.record(Record{Kind: RecStable, N: n, Certificate: c})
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
	r.highest = max(r.highest, n)
	r.awaited = max(r.awaited, n)
	r.lastCommitted = max(r.lastCommitted, n)
	r.advanceCommitted()
	r.tryExecute()
	r.startCatchUp()
}

// Certificate returns the certificate of the newest stable checkpoint.
func (r *Replica) Certificate() *message.Certificate { return r.ckpt.stable }

// sendCertificate sends the newest certificate to a peer whose h is lower.
func (r *Replica) sendCertificate(to message.ReplicaID) {
	if len(r.ckpt.stable.Votes) > 0 {
		r.answer(to, 128*len(r.ckpt.stable.Votes), &message.StableCertificate{Certificate: *r.ckpt.stable})
	}
}

// resendCheckpoints resends this replica's checkpoint votes above the peer's low watermark h.
func (r *Replica) resendCheckpoints(to message.ReplicaID, h uint64) {
	for n := max(h, r.h)/r.c.Interval*r.c.Interval + r.c.Interval; n <= r.lastExec && r.inWindow(n); n += r.c.Interval {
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
	switch {
	case (p.turn+int(with+r.c.Self))%((len(r.members)+12)/13) != 0 && r.status != message.Starting:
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
