package message

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// EpochStart proves that an epoch has begun: a quorum of the previous epoch has certified the state at the boundary,
// and that state names the new epoch. Anyone who knows the members of the previous epoch can verify the proof.
type EpochStart struct {
	// Before is the previous epoch, or nil if that epoch began with the configuration file.
	Before      *Epoch
	Epoch       Epoch
	State       State // State is the state at the boundary.
	Certificate Certificate
	// File holds the settings of the original configuration file, if this is the first epoch to change them. A member that
	// joins later needs them, because its own file is different.
	File []byte
}

// Number returns the number of the epoch that begins.
func (m *EpochStart) Number() uint64 { return m.Epoch.Number }

// NeedsFile reports whether the proof must include File, which is the case for the first epoch with settings of its
// own.
func (m *EpochStart) NeedsFile() bool { return m.Epoch.Settings != nil && m.Before.settings() == nil }

// Append appends the proof's canonical encoding to b. The log and messages to peers both use it.
func (m *EpochStart) Append(b []byte) []byte {
	b = m.appendContent(b)

	b = crypto.AppendU32(b, uint32(len(m.Certificate.Votes)))
	for i := range m.Certificate.Votes {
		v := &m.Certificate.Votes[i]
		b = v.AppendSigned(b)
		b = append(b, v.Signature[:]...)
	}

	if m.NeedsFile() {
		b = crypto.AppendBytes(b, m.File)
	}
	return b
}

// appendContent appends the part of the encoding that all proofs of one epoch have in common.
func (m *EpochStart) appendContent(b []byte) []byte {
	b = AppendEpoch(b, m.Before)
	b = m.Epoch.Append(b)
	return m.State.Append(b)
}

// Digest identifies what m proves. It leaves out the certificate, because two proofs of the same epoch may carry the
// votes of different replicas.
func (m *EpochStart) Digest(c crypto.ClusterID) crypto.Digest {
	return c.Hash(crypto.TagConfig, m.appendContent(nil))
}

// ReadEpochStart decodes a proof that was encoded by [EpochStart.Append].
func ReadEpochStart(r *crypto.Reader) (*EpochStart, error) {
	m := &EpochStart{}
	var err error
	if m.Before, err = ReadOptionalEpoch(r); err != nil {
		return nil, err
	}
	if m.Epoch, err = ReadEpoch(r); err != nil {
		return nil, err
	}
	m.State = ReadState(r)

	votes := r.U32()
	if r.Err() == nil && votes > protocol.MaxReplicas {
		return nil, fmt.Errorf("the certificate of epoch %d has %d votes, but there can be at most %d replicas",
			m.Epoch.Number, votes, protocol.MaxReplicas)
	}
	for i := uint32(0); i < votes && r.Err() == nil; i++ {
		v, err := ReadCheckpoint(r)
		if err != nil {
			return nil, err
		}
		m.Certificate.Votes = append(m.Certificate.Votes, v)
	}

	if m.NeedsFile() {
		m.File = append([]byte{}, r.Bytes()...)
	}
	if len(m.File) > request.MaxSettings {
		return nil, fmt.Errorf("epoch %d has settings of %d bytes, which exceeds the limit of %d",
			m.Epoch.Number, len(m.File), request.MaxSettings)
	}
	return m, r.Err()
}

// ErrUnknownSigners means that a proof was signed by members that the verifier does not know, because the members or
// their settings changed between the verifier's epoch and the one that signed the proof. Such a proof is valid if a
// correct replica vouches for its content.
var ErrUnknownSigners = errors.New("the members that certified it are not those that this replica knows")

// EpochStart verifies the proof that an epoch has begun, and returns the verifier for that epoch. If the error is
// [ErrUnknownSigners], it returns the verifier as well. v may belong to any earlier epoch.
func (v *Verifier) EpochStart(m *EpochStart) (*Verifier, error) {
	state := &m.State
	fail := func(format string, args ...any) (*Verifier, error) {
		return nil, fmt.Errorf("epoch %d: %w", m.Epoch.Number, fmt.Errorf(format, args...))
	}

	// Certificate accepts an empty certificate as that of checkpoint 0, so this case has to be ruled out here.
	if len(m.Certificate.Votes) == 0 {
		return fail("the certificate of its boundary is missing")
	}

	// v may be several epochs behind, so the signers are taken from the proof itself. Whether they can be trusted is
	// decided at the end.
	before, err := v.of(state.Epoch, m.Before, m.File)
	if err != nil {
		return fail("the epoch before it: %w", err)
	}
	next, err := before.of(m.Epoch.Number, &m.Epoch, nil)
	if err != nil {
		return fail("%w", err)
	}

	// The votes sign the digest of the state, which in turn holds the digests of both epochs. Every link of that chain
	// is checked, or a genuine certificate could be attached to an invented epoch.
	first := &m.Certificate.Votes[0]
	switch {
	case m.Epoch.Number != state.Epoch+1 || m.Epoch.Boundary != state.N || m.Epoch.Config != next.Config:
		return fail("it does not follow the state at %d of epoch %d", state.N, state.Epoch)
	case first.N != state.N || first.Boundary != state.N || first.Digest != CheckpointDigest(v.Cluster, state):
		return fail("its certificate is not for the boundary, batch %d", state.N)
	case state.ConfigDigest != m.Before.ConfigDigest(v.Cluster, before.Config) ||
		(m.Before != nil && m.Before.Config != before.Config):
		return fail("the state at %d does not have the configuration of the previous epoch", state.N)
	case state.NextConfigDigest != m.Epoch.ConfigDigest(v.Cluster, next.Config):
		return fail("the state at %d names a different next epoch", state.N)
	}
	if err := before.Certificate(&m.Certificate); err != nil {
		return fail("%w", err)
	}

	// Until the new epoch has a stable checkpoint of its own, its view changes carry a certificate from the old one.
	next.before = before
	next.first = *first

	// So far, the proof is merely consistent, which anybody could achieve with keys of their own. It convinces v only
	// if its signers had the settings and the voters that v knows.
	sameVote := func(a, b Member) bool { return a.Mute == b.Mute }
	if before.Config != v.Config || !slices.EqualFunc(before.Members, v.Members, sameVote) {
		return next, fmt.Errorf("epoch %d: %w", m.Epoch.Number, ErrUnknownSigners)
	}
	return next, nil
}

// of returns the verifier for another epoch. It takes the settings from e if e has any, otherwise from file if that is
// not nil, and otherwise from v.
func (v *Verifier) of(number uint64, e *Epoch, file []byte) (*Verifier, error) {
	other := *v
	other.Epoch = number
	other.before = nil
	other.first = Checkpoint{}

	settings := e.settings()
	if settings == nil {
		settings = file
	}
	if settings != nil {
		if v.Settle == nil {
			return nil, errors.New("this replica cannot change its settings")
		}
		p, err := v.Settle(settings)
		if err != nil {
			return nil, err
		}
		other.adopt(&p)
	}
	if e != nil && len(e.Replicas) != len(other.Members) {
		return nil, fmt.Errorf("it has %d replicas, but its settings list %d", len(e.Replicas), len(other.Members))
	}

	// The list may still be shared with v, which must not be modified, so the incarnations go into a new one.
	members := make([]Member, len(other.Members))
	voters := 0
	for i := range members {
		members[i] = Member{Key: other.Members[i].Key, Incarnation: e.Incarnation(i).Number}
		members[i].Mute = members[i].Incarnation == 0 || members[i].Key == nil
		if !members[i].Mute {
			voters++
		}
	}

	other.Members = members
	other.Quorum = protocol.Quorum(voters)
	return &other, nil
}

// adopt copies the agreed values and the members' keys from p.
func (v *Verifier) adopt(p *Params) {
	v.Config = p.ConfigDigest
	v.Window = p.Window
	v.PerNumber = protocol.M*p.N + 1 // Each replica may contribute M fresh digests to Q, and a new view the null batch.

	v.Members = make([]Member, p.N)
	for i := range v.Members {
		v.Members[i] = Member{Key: p.Keys[i], Incarnation: FirstIncarnation, Mute: p.Keys[i] == nil}
	}
}

// NewVerifier returns the verifier for the epoch that began with the configuration file.
func NewVerifier(p *Params) *Verifier {
	v := &Verifier{Cluster: p.Cluster, Epoch: p.Epoch, Quorum: protocol.Quorum(len(p.Members(nil))), Settle: p.Settle}
	v.adopt(p)
	return v
}
