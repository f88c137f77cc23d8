package sim

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// checkpoint returns a replica's checkpoint vote. The vote is signed only if that replica is a liar.
func (l *Liar) checkpoint(replica int, n uint64, d crypto.Digest) message.Checkpoint {
	v := message.Checkpoint{Replica: message.ReplicaID(replica), N: n, Digest: d}
	if l.Plan.lies(replica) {
		l.Sign(&v)
	}
	return v
}

// forger sends invalid certificates. (B25)
type forger struct{ Honest }

func (f *forger) Tick(l *Liar) {
	l.pause(1, 2*l.timeout())
	if c, _ := l.falseCertificate(l.h.core.Certificate()); len(c.Votes) > 0 {
		l.countLie("B25 forged certificate")
		l.Send(l.Rand.IntN(l.N), &message.StableCertificate{Certificate: c})
	}
}

// forgeCertificate replaces the certificate of a view change.
func forgeCertificate(l *Liar, m *message.ViewChange) {
	m.Certificate, m.H = l.falseCertificate(&m.Certificate)
	outside := func(e message.PQ) bool { return e.N <= m.H || e.N-m.H > l.Plan.Window }
	m.P = slices.DeleteFunc(m.P, outside)
	m.Q = slices.DeleteFunc(m.Q, outside)
}

// falseCertificate turns a valid certificate into an invalid one, and returns the sequence number to use it for.
func (l *Liar) falseCertificate(genuine *message.Certificate) (c message.Certificate, n uint64) {
	c.Votes = slices.Clone(genuine.Votes)
	kind := l.Rand.IntN(6)
	n = c.N()
	if n == 0 || kind == 0 { // Certify a state that nobody has. Only the liars' votes are signed.
		n += l.Plan.Interval
		c.Votes = nil
		for i := range l.Q {
			c.Votes = append(c.Votes, l.checkpoint(i, n, l.invented(n)))
		}
		return c, n
	}
	last := len(c.Votes) - 1
	switch kind {
	case 1: // Include too few votes.
		c.Votes = c.Votes[:l.Q-1]
	case 2: // Corrupt a signature.
		c.Votes[l.Rand.IntN(len(c.Votes))].Signature[0] ^= 1
	case 3: // Include a vote for another state.
		c.Votes[last] = l.checkpoint(int(c.Votes[last].Replica), n, l.invented(n))
	case 4: // Include one vote twice.
		c.Votes[last] = c.Votes[last-1]
	case 5: // Use the valid certificate for another sequence number.
		n += l.Plan.Interval
	}
	return c, n
}

// falseCheckpoints sends false checkpoint votes: for states that nobody has, for states that do not exist
// yet, at sequence numbers that have no checkpoint, and for two states at once. (B30)
type falseCheckpoints struct{ Honest }

// Send changes the liar's own votes, in a way that depends on the sequence number.
func (f *falseCheckpoints) Send(l *Liar, to int, m message.Message) []Outgoing {
	c, ok := m.(*message.Checkpoint)
	if !ok || int(c.Replica) != l.Index {
		return []Outgoing{{to, m}}
	}
	wrong := l.checkpoint(l.Index, c.N, l.invented(c.N))
	switch way := c.N / l.Plan.Interval % 4; {
	case way == 0: // All liars vote for the same wrong state.
		l.countLie("B30 vote for a state that nobody has")
		return []Outgoing{{to, &wrong}}
	case way == 1 && to%2 == 0: // Half of the replicas get a vote for another state.
		l.countLie("B30 second vote at a checkpoint")
		return []Outgoing{{to, &wrong}}
	case way == 2: // Everyone gets both votes, the wrong one first.
		l.countLie("B30 second vote at a checkpoint")
		return []Outgoing{{to, &wrong}, {to, m}}
	case way == 3:
		l.countLie("B30 vote with a boundary")
		x := *c
		x.Boundary = c.N + l.Plan.Window
		l.Sign(&x)
		m = &x
	}
	return []Outgoing{{to, m}}
}

// Tick votes for a checkpoint at a sequence number that has no state.
func (f *falseCheckpoints) Tick(l *Liar) {
	l.pause(1, 2*l.timeout())
	interval := l.Plan.Interval
	n := (l.h.core.Info().LastExecuted/interval + 1 + l.Rand.Uint64N(3)) * interval
	what := "B30 vote before there is a state"
	switch l.Rand.IntN(4) {
	case 0:
		n -= 1 + l.Rand.Uint64N(interval-1)
		what = "B30 vote where there is no checkpoint"
	case 1:
		n = pick(l.Rand, 0, n<<40, ^uint64(0), ^uint64(0)/interval*interval)
		what = "B30 vote for an impossible number"
	}
	l.countLie(what)
	v := l.checkpoint(l.Index, n, l.invented(n))
	l.Broadcast(&v)
}

// falseStatements makes all liars claim that batches are committed when they are not. (B32)
type falseStatements struct{ Honest }

// committed returns the entry that all liars claim is committed at n.
func (l *Liar) committed(n uint64) message.NDigest {
	if n%2 == 0 {
		return message.NDigest{N: n, Digest: l.w.nullDigest(n)} // A null batch could be executed without a body.
	}
	return message.NDigest{N: n, Digest: l.invented(n)}
}

func (*falseStatements) Send(l *Liar, to int, m message.Message) []Outgoing {
	if s, ok := m.(*message.Committed); ok {
		x := &message.Committed{}
		for _, e := range s.Entries {
			x.Entries = append(x.Entries, l.committed(e.N))
		}
		l.countLie("B32 false answer about what is committed")
		m = x
	}
	return []Outgoing{{to, m}}
}

// Tick claims that the next window of batches is committed.
func (f *falseStatements) Tick(l *Liar) {
	recruit(l, func() *falseStatements { return &falseStatements{} })
	l.pause(tick, l.timeout()/2)
	m := &message.Committed{}
	for i := range l.Plan.Window {
		m.Entries = append(m.Entries, l.committed(l.h.core.Info().LastCommitted+1+i))
	}
	l.countLie("B32 false statement about what is committed")
	l.Broadcast(m)
}
