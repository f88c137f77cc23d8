package message

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
)

// CheckpointDigest returns the digest of a state. It covers the roots of the state's components and the values that the
// next batch depends on.
func CheckpointDigest(c crypto.ClusterID, s *State) crypto.Digest {
	return c.Hash(crypto.TagCheckpoint, s.Append(nil))
}

// Append appends the state's canonical encoding to b.
func (s *State) Append(b []byte) []byte {
	b = crypto.AppendU64(b, s.Epoch)
	b = crypto.AppendU64(b, s.N)
	b = append(b, s.AppRoot[:]...)
	b = append(b, s.ClientsRoot[:]...)
	b = append(b, s.HistoryRoot[:]...)
	b = crypto.AppendU64(b, s.HistorySize)
	b = crypto.AppendU64(b, uint64(s.LastTimeUS))
	b = append(b, s.ConfigDigest[:]...)
	return append(b, s.NextConfigDigest[:]...)
}

// ReadState decodes a state that was encoded by [State.Append].
func ReadState(r *crypto.Reader) State {
	return State{
		Epoch:            r.U64(),
		N:                r.U64(),
		AppRoot:          r.Digest(),
		ClientsRoot:      r.Digest(),
		HistoryRoot:      r.Digest(),
		HistorySize:      r.U64(),
		LastTimeUS:       int64(r.U64()),
		ConfigDigest:     r.Digest(),
		NextConfigDigest: r.Digest(),
	}
}

// State is the preimage of a checkpoint digest.
type State struct {
	Epoch, N                          uint64
	AppRoot, ClientsRoot, HistoryRoot crypto.Digest
	HistorySize                       uint64
	LastTimeUS                        int64
	ConfigDigest                      crypto.Digest
	NextConfigDigest                  crypto.Digest // NextConfigDigest is zero unless a new epoch has been ordered.
}

// AppendSigned appends the bytes that the vote's signature covers.
func (m *Checkpoint) AppendSigned(b []byte) []byte {
	b = appendEnvelope(b, m.Epoch, m.Replica, m.Incarnation)
	b = crypto.AppendU64(b, m.N)
	b = append(b, m.Digest[:]...)
	return crypto.AppendU64(b, m.Boundary)
}

// ReadCheckpoint decodes the signed bytes of a checkpoint vote and the signature that follows them.
func ReadCheckpoint(r *crypto.Reader) (m Checkpoint, err error) {
	if v := r.U16(); v != Version && r.Err() == nil {
		return m, fmt.Errorf("the message has version %d, but this release supports version %d", v, Version)
	}

	m.Epoch = r.U64()
	m.Replica = ReplicaID(r.U16())
	m.Incarnation = r.U32()
	m.N = r.U64()
	m.Digest = r.Digest()
	m.Boundary = r.U64()

	// The signature has no length prefix, and is as long as two digests, so it is read as such.
	for i := 0; i < len(m.Signature); i += len(crypto.Digest{}) {
		half := r.Digest()
		copy(m.Signature[i:], half[:])
	}
	return m, r.Err()
}

// AppendSigned appends the bytes that the view change's signature covers.
func (m *ViewChange) AppendSigned(b []byte) []byte {
	b = appendEnvelope(b, m.Epoch, m.Replica, m.Incarnation)
	b = crypto.AppendU64(b, m.NewView)
	b = crypto.AppendU64(b, m.H)

	b = crypto.AppendU32(b, uint32(len(m.Certificate.Votes)))
	for i := range m.Certificate.Votes {
		v := &m.Certificate.Votes[i]
		b = v.AppendSigned(b)
		b = append(b, v.Signature[:]...)
	}

	b = appendPQ(b, m.P)
	return appendPQ(b, m.Q)
}

// Digest identifies the content of a view change, without its signature.
func (m *ViewChange) Digest(c crypto.ClusterID) crypto.Digest {
	return c.Hash(crypto.TagViewChange, m.AppendSigned(nil))
}

func appendPQ(b []byte, set []PQ) []byte {
	b = crypto.AppendU32(b, uint32(len(set)))
	for i := range set {
		b = crypto.AppendU64(b, set[i].N)
		b = append(b, set[i].Digest[:]...)
		b = crypto.AppendU64(b, set[i].View)
	}
	return b
}

// AppendSigned appends the bytes that the new view's signature covers.
func (m *NewView) AppendSigned(b []byte) []byte {
	b = appendEnvelope(b, m.Epoch, m.Replica, m.Incarnation)
	b = crypto.AppendU64(b, m.View)

	b = crypto.AppendU32(b, uint32(len(m.ViewChanges)))
	for _, r := range m.ViewChanges {
		b = crypto.AppendU16(b, uint16(r.Replica))
		b = append(b, r.Digest[:]...)
	}

	return append(b, m.DecisionDigest[:]...)
}

// appendEnvelope appends the fields with which every signed message begins.
func appendEnvelope(b []byte, epoch uint64, from ReplicaID, incarnation uint32) []byte {
	b = crypto.AppendU16(b, Version)
	b = crypto.AppendU64(b, epoch)
	b = crypto.AppendU16(b, uint16(from))
	return crypto.AppendU32(b, incarnation)
}

// Member holds what is needed to verify a replica's signatures.
type Member struct {
	Key         crypto.PublicKey
	Incarnation uint32
	Mute        bool // Mute is set if the replica has no vote.
}

// Verifier checks signed messages against the members of one epoch. Its methods never modify it: [Verifier.EpochStart]
// returns a new Verifier for the next epoch. It is therefore safe for concurrent use, provided that Settle and Check
// are.
type Verifier struct {
	Cluster crypto.ClusterID
	Epoch   uint64
	Members []Member
	Quorum  int

	Window    uint64 // Window is L: a view change may refer to this many sequence numbers above h.
	PerNumber int    // PerNumber is the maximum number of entries in Q for one sequence number.

	// Config is the digest of the agreed values from which the fields above are derived.
	Config crypto.Digest
	Settle func(settings []byte) (Params, error)

	// Check verifies a signature. If it is nil, crypto.Verify is used. A caller can set it in order to cache results.
	Check func(key crypto.PublicKey, c crypto.ClusterID, tag crypto.Tag, signed, sig []byte) error

	// before is the verifier of the previous epoch, whose members certified the state that this epoch began with. It is
	// nil if this epoch began with the configuration file.
	before *Verifier
	first  Checkpoint // first is one of the votes for that state.
}

// verify checks that a message was signed by a voter of this epoch, in its current incarnation.
func (v *Verifier) verify(tag crypto.Tag, from ReplicaID, epoch uint64, incarnation uint32, signed, sig []byte) error {
	// A replica keeps its key when it loses its disk, so a valid signature is not enough. It is the epoch and the
	// incarnation that void the messages that it has signed and then forgotten.
	switch {
	case epoch != v.Epoch:
		return fmt.Errorf("the message belongs to epoch %d, but this replica is in epoch %d", epoch, v.Epoch)
	case int(from) >= len(v.Members):
		return fmt.Errorf("there is no replica %d among the %d replicas", from, len(v.Members))
	case v.Members[from].Mute:
		return fmt.Errorf("replica %d has no vote in epoch %d", from, epoch)
	case incarnation != v.Members[from].Incarnation:
		return fmt.Errorf("replica %d has incarnation %d, but the epoch expects %d",
			from, incarnation, v.Members[from].Incarnation)
	}

	check := v.Check
	if check == nil {
		check = crypto.Verify
	}
	if err := check(v.Members[from].Key, v.Cluster, tag, signed, sig); err != nil {
		return fmt.Errorf("replica %d: %w", from, err)
	}
	return nil
}

// Checkpoint verifies one vote.
func (v *Verifier) Checkpoint(m *Checkpoint) error {
	signed := m.AppendSigned(nil)
	if err := v.verify(crypto.TagCheckpoint, m.Replica, m.Epoch, m.Incarnation, signed, m.Signature[:]); err != nil {
		return fmt.Errorf("checkpoint %d: %w", m.N, err)
	}
	return nil
}

// Certificate verifies that c holds a quorum of valid, matching votes from distinct members, sorted by member. The
// genesis certificate is always valid.
func (v *Verifier) Certificate(c *Certificate) error {
	if len(c.Votes) == 0 {
		return nil
	}

	// The state that this epoch began with was certified by the members of the previous one.
	if v.before != nil && c.N() == v.first.N {
		// The previous epoch's keys may have been retired by now, so they must not certify anything new.
		if got := &c.Votes[0]; got.Digest != v.first.Digest || got.Boundary != v.first.Boundary {
			return fmt.Errorf("certificate %d: it is not for the state that epoch %d began with", c.N(), v.Epoch)
		}

		before := *v.before
		before.Check = v.Check
		return before.Certificate(c)
	}

	if len(c.Votes) < v.Quorum || len(c.Votes) > len(v.Members) {
		return fmt.Errorf("certificate %d has %d votes, but needs between %d and %d",
			c.N(), len(c.Votes), v.Quorum, len(v.Members))
	}

	// The strict order ensures that no replica is counted twice towards the quorum.
	first := &c.Votes[0]
	for i := range c.Votes {
		m := &c.Votes[i]
		if i > 0 && m.Replica <= c.Votes[i-1].Replica {
			return fmt.Errorf("certificate %d: the vote of replica %d comes after that of replica %d, which is out of order",
				c.N(), m.Replica, c.Votes[i-1].Replica)
		}
		if m.N != first.N || m.Digest != first.Digest || m.Boundary != first.Boundary {
			return fmt.Errorf("certificate %d: replicas %d and %d do not agree", c.N(), first.Replica, m.Replica)
		}
	}

	// The signatures are checked last, because that is by far the most expensive step.
	for i := range c.Votes {
		if err := v.Checkpoint(&c.Votes[i]); err != nil {
			return fmt.Errorf("certificate: %w", err)
		}
	}
	return nil
}

// ViewChange verifies the signature, the sets and the certificate.
func (v *Verifier) ViewChange(m *ViewChange) error {
	// A new view begins at the highest h of its view changes, so an unproven h would let a liar skip committed batches.
	if m.Certificate.N() != m.H {
		return fmt.Errorf("view change of replica %d: the certificate proves checkpoint %d, but the low watermark is %d",
			m.Replica, m.Certificate.N(), m.H)
	}

	signed := m.AppendSigned(nil)
	if err := v.verify(crypto.TagViewChange, m.Replica, m.Epoch, m.Incarnation, signed, m.Signature[:]); err != nil {
		return fmt.Errorf("view change to %d: %w", m.NewView, err)
	}

	if err := m.CheckSets(v.Window, v.PerNumber); err != nil {
		return err
	}
	return v.Certificate(&m.Certificate)
}

// NewView verifies the signature and the order of the references.
func (v *Verifier) NewView(m *NewView) error {
	signed := m.AppendSigned(nil)
	if err := v.verify(crypto.TagNewView, m.Replica, m.Epoch, m.Incarnation, signed, m.Signature[:]); err != nil {
		return fmt.Errorf("new view %d: %w", m.View, err)
	}

	// The strict order keeps a faulty primary from making up a quorum by naming one replica several times.
	for i := 1; i < len(m.ViewChanges); i++ {
		if m.ViewChanges[i].Replica <= m.ViewChanges[i-1].Replica {
			return fmt.Errorf("new view %d: the references are not in ascending order", m.View)
		}
	}
	return nil
}
