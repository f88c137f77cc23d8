package epochproof

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// An Anchor is the set of replicas that a party trusts, as of an epoch.
type Anchor struct {
	Cluster crypto.ClusterID
	Epoch   uint64
	Keys    []crypto.PublicKey // Keys holds the replicas' keys by index; a removed replica has none.
	Voters  []int              // Voters lists the indexes of the replicas that vote.
	Quorum  int                // Quorum is the number of voters that must agree before the party believes them.

	// Settle parses the settings of an epoch. Only the Keys and ConfigDigest of its result are used.
	Settle func(settings []byte) (message.Params, error)

	// Check verifies a signature. If it is nil, crypto.Verify is used.
	Check func(key crypto.PublicKey, c crypto.ClusterID, tag crypto.Tag, signed, sig []byte) error
}

// minVoters is the number of voters in the smallest cluster that tolerates a fault.
const minVoters = 4

// NewAnchor returns the anchor of a party that has nothing but a configuration file. It takes the cluster ID,
// the epoch, the keys and the Settle function from p.
//
// A file does not say whether one of its replicas has only just been added and cannot vote yet, so the quorum
// is computed for one replica fewer. That is still more than f+1.
func NewAnchor(p *message.Params) Anchor {
	a := Anchor{Cluster: p.Cluster, Epoch: p.Epoch, Keys: p.Keys, Settle: p.Settle}
	a.Voters = VotersOf(p.Keys, nil)
	n := len(a.Voters)
	a.Quorum = protocol.Quorum(min(n, max(n-1, minVoters)))
	return a
}

// VotersOf returns the replicas that have a key and a vote in an epoch. The epoch is nil if it began with a file.
func VotersOf(keys []crypto.PublicKey, e *message.Epoch) (voters []int) {
	for i, key := range keys {
		if key != nil && e.Incarnation(i).Number > 0 {
			voters = append(voters, i)
		}
	}
	return voters
}

// Voter returns the index of the voter with the given key, or -1 if there is none.
func (a Anchor) Voter(key crypto.PublicKey) int {
	for _, i := range a.Voters {
		if bytes.Equal(a.Keys[i], key) {
			return i
		}
	}
	return -1
}

// ErrUntrusted is the error for a proof that the anchor's replicas have not signed.
var ErrUntrusted = errors.New("it is not signed by a quorum of the trusted replicas")

// Next verifies the proof of a later epoch, and returns the anchor of that epoch.
//
// The anchor's keys must be those of the epoch that the proof ends or of the one that it begins, and a quorum
// of the anchor's voters must have signed the proof. Signatures alone would not be enough: a party with a new
// file does not know its epoch, so an old proof could lead it back to keys that have been retired.
func (a Anchor) Next(m *message.EpochStart) (Anchor, error) {
	if m.Number() <= a.Epoch {
		return a, fmt.Errorf("epoch %d does not follow epoch %d", m.Number(), a.Epoch)
	}
	return a.advance(m, func(before, next *Anchor) bool {
		return a.signers(m, before) >= a.Quorum && (sameKeys(a.Keys, before.Keys) || sameKeys(a.Keys, next.Keys))
	})
}

// Vouched reports whether a proof begins an epoch with exactly the anchor's keys, and f+1 of its voters have signed.
// That is all that a current file can verify of the change which has retired one of the signers' keys. It is no reason
// to trust any further keys, because f+1 keys of an outdated file may have been retired and stolen.
func Vouched(a Anchor, m *message.EpochStart) bool {
	_, err := a.advance(m, func(before, next *Anchor) bool {
		enough := a.signers(m, before) >= protocol.WeakQuorum(len(a.Voters))
		return enough && m.Number() > a.Epoch && sameKeys(a.Keys, next.Keys)
	})
	return err == nil
}

// signers returns how many of a's voters a proof lists as signers. before is the anchor of the epoch that the proof
// ends. signers does not check that the votes are distinct and valid; advance does that.
func (a Anchor) signers(m *message.EpochStart, before *Anchor) (n int) {
	for _, v := range m.Certificate.Votes {
		if i := int(v.Replica); i < len(before.Keys) && a.Voter(before.Keys[i]) == i {
			n++
		}
	}
	return n
}

// Enter returns the anchor of an epoch that the caller already believes in, because its proof comes from the
// caller's own disk or because enough replicas vouch for it. Enter checks only that the proof is internally
// consistent, which anybody can achieve with keys of their own.
func (a Anchor) Enter(m *message.EpochStart) (Anchor, error) {
	return a.advance(m, func(_, _ *Anchor) bool { return true })
}

// Follow moves the anchor along a chain from any source, as far as it can be verified. It
// returns the proofs that it accepted, and skips the others.
func (a Anchor) Follow(c Chain) (Anchor, Chain) {
	a, accepted, _ := FollowSome(a, c, len(c))
	return a, accepted
}

// FollowSome is like a.Follow, but pauses once it has skipped the given number of proofs, and returns the rest of the
// chain too. Anybody can make up proofs that have to be skipped, and each takes some parsing.
func FollowSome(a Anchor, c Chain, skips int) (_ Anchor, accepted, rest Chain) {
	for rest = c.After(a.Epoch); len(rest) > 0 && skips > 0; rest = rest[1:] {
		next, err := a.Next(rest[0])
		switch {
		case err == nil:
			a = next
			accepted = append(accepted, rest[0])
		case errors.Is(err, ErrUntrusted):
			skips--
		default:
			// Continuing would let a faulty source make us verify any number of signatures.
			return a, accepted, nil
		}
	}
	return a, accepted, rest
}

func sameKeys(a, b []crypto.PublicKey) bool {
	return slices.EqualFunc(a, b, func(x, y crypto.PublicKey) bool { return bytes.Equal(x, y) })
}

// advance checks a proof and returns the anchor of its epoch. It calls trusted before it
// verifies any signature, since that is by far the most expensive step.
func (a Anchor) advance(m *message.EpochStart, trusted func(before, next *Anchor) bool) (Anchor, error) {
	fail := func(err error) (Anchor, error) { return a, fmt.Errorf("proof of epoch %d: %w", m.Number(), err) }
	if err := a.checkDigests(m); err != nil {
		return fail(err)
	}
	before, err := a.at(m.State.Epoch, m.Before, m.File)
	if err != nil {
		return fail(fmt.Errorf("the epoch before it: %w", err))
	}
	next, err := a.at(m.Number(), &m.Epoch, nil)
	if err != nil {
		return fail(err)
	}
	if !trusted(&before, &next) {
		return fail(ErrUntrusted)
	}
	if err := before.Verifier(m.Before).Certificate(&m.Certificate); err != nil {
		return fail(err)
	}
	return next, nil
}

// checkDigests checks that the certified state commits to everything else in a proof.
func (a Anchor) checkDigests(m *message.EpochStart) error {
	s := &m.State
	votes := m.Certificate.Votes
	switch {
	case m.Number() != s.Epoch+1 || m.Epoch.Boundary != s.N:
		return fmt.Errorf("it does not follow the state after batch %d of epoch %d", s.N, s.Epoch)
	case len(votes) == 0 || votes[0].N != s.N || votes[0].Boundary != s.N ||
		votes[0].Digest != message.CheckpointDigest(a.Cluster, s):
		return errors.New("its certificate is not for its state")
	case s.NextConfigDigest != m.Epoch.ConfigDigest(a.Cluster, crypto.Digest{}):
		return errors.New("its state names a different next epoch")
	case s.ConfigDigest != m.Before.ConfigDigest(a.Cluster, s.ConfigDigest):
		return errors.New("its state belongs to a different epoch")
	case m.Epoch.Settings == nil && settingsOf(m.Before) != nil:
		return errors.New("it has no settings, although the previous epoch has some")
	case !m.NeedsFile():
		return nil
	}
	first := s.ConfigDigest
	if m.Before != nil {
		first = m.Before.Config
	}
	if p, err := a.Settle(m.File); err != nil || p.ConfigDigest != first {
		return errors.Join(errors.New("its original settings do not match the digest in its state"), err)
	}
	return nil
}

// at returns the anchor of the epoch with the given number. It uses the settings of e if there are any. Otherwise it
// uses first, which holds the cluster's original settings. If neither is available, the keys have never changed, so a's
// keys apply.
func (a Anchor) at(number uint64, e *message.Epoch, first []byte) (Anchor, error) {
	settings := settingsOf(e)
	if settings == nil {
		settings = first
	}
	if settings != nil {
		p, err := a.Settle(settings)
		if err != nil {
			return a, err
		}
		a.Keys = p.Keys
	}

	if e != nil && len(e.Replicas) != len(a.Keys) {
		return a, fmt.Errorf("it has %d replicas, but there are keys for %d", len(e.Replicas), len(a.Keys))
	}

	a.Epoch = number
	a.Voters = VotersOf(a.Keys, e)
	a.Quorum = protocol.Quorum(len(a.Voters))
	return a, nil
}

// Verifier returns a verifier for the checkpoint certificates of the anchor's epoch, which e describes. For the
// first epoch of a cluster, e is nil.
func (a Anchor) Verifier(e *message.Epoch) *message.Verifier {
	v := &message.Verifier{Cluster: a.Cluster, Epoch: a.Epoch, Quorum: protocol.Quorum(len(a.Voters)), Check: a.Check}
	for i, key := range a.Keys {
		v.Members = append(v.Members, message.Member{
			Key: key, Incarnation: e.Incarnation(i).Number, Mute: !slices.Contains(a.Voters, i),
		})
	}
	return v
}
