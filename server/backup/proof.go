package backup

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A Proof describes what had to be trusted in order to accept a header.
type Proof struct {
	// Signers lists the replicas that signed the state, by their index at that time.
	Signers []int

	// Known is the number of signers whose keys are in the trusted configuration.
	Known int

	// Followed is the number of proofs that led from the trusted configuration to the signers.
	Followed int

	// Retired lists the replicas of the trusted configuration whose keys the backup shows to
	// have been replaced or removed.
	Retired []int

	// Partial is true if the keys in the trusted configuration differ from those of the signers' epoch, and no chain of
	// proofs connects the two. The state then rests on the Known signers alone.
	Partial bool

	// Unlisted holds the backup's administrators who are missing from the trusted configuration, and so may have been
	// removed since the backup was taken. It is empty if the backup shows that the configuration predates it.
	Unlisted []string

	// If the proof is partial, trusted holds the voters whose keys are in the trusted configuration, and needed is how
	// many of them must attest each batch of the history.
	trusted quorum.Set
	needed  int
}

// Verify checks that the header describes a state that the cluster has certified, given a
// configuration of that cluster. The state must have the signatures of a quorum of its own
// epoch, and one of the following must hold:
//
//   - The keys of that epoch are those of the configuration, or the header's chain leads to them from the
//     configuration's keys; and a quorum of those keys have signed.
//   - More than f of the signers have keys that are in the configuration. At least one of them is then correct, and a
//     correct replica signs only its true state. This is the most that a configuration can prove if it is newer than
//     the backup.
//
// The chain is never followed backwards, because a configuration with current keys would then trust retired ones. If
// the replicas have no keys, nothing is proved, since anyone can sign for any replica.
func (h *Header) Verify(trusted *config.Config) (*Proof, error) {
	if !trusted.Derived() && h.Cluster != trusted.ClusterID {
		return nil, fmt.Errorf("it belongs to cluster %s, but the configuration is for cluster %s: "+
			"use a configuration file of the cluster that was backed up",
			crypto.Digest(h.Cluster).Hex(), crypto.Digest(trusted.ClusterID).Hex())
	}
	keys, err := h.checkCertificate()
	if err != nil {
		return nil, err
	}
	file := *trusted
	// Ignore the epoch, because a file written after a seal may still have the keys from before it.
	file.ClusterID = h.Cluster
	file.Epoch = 0
	cluster, err := membership.FromFile(&file)
	if err != nil {
		return nil, err
	}
	first := cluster.Anchor()
	last, followed := first.Follow(h.Chain.Until(h.State.Epoch))
	p := &Proof{Known: h.signersAmong(first, keys)}
	for _, v := range h.Certificate.Votes {
		p.Signers = append(p.Signers, int(v.Replica))
	}
	switch {
	case sameKeys(last.Keys, keys) && h.signersAmong(last, keys) >= last.Quorum:
		if !sameKeys(first.Keys, keys) {
			p.Followed = len(followed)
		}
	case p.Known >= protocol.WeakQuorum(len(first.Voters)):
		p.Partial = !sameKeys(first.Keys, keys)
	default:
		return nil, h.errUntrusted(p.Known, protocol.WeakQuorum(len(first.Voters)))
	}
	if p.Partial {
		p.trusted = quorum.Everybody(len(keys)).Where(func(i int) bool { return first.Voter(keys[i]) >= 0 })
		p.needed = protocol.WeakQuorum(len(first.Voters))
	} else {
		p.Retired = h.retired(trusted)
	}
	if !h.passedThrough(trusted) {
		p.Unlisted = slices.DeleteFunc(h.Admins(), func(key string) bool { return slices.Contains(trusted.Admins, key) })
	}
	return p, nil
}

// minVoters is the minimum number of voters that must remain after a change.
const minVoters = 4

// checkCertificate checks that the header is internally consistent, and returns the keys of the state's epoch. This
// does not establish trust, because anyone can build a consistent header with their own keys.
func (h *Header) checkCertificate() ([]crypto.PublicKey, error) {
	agreed := config.DigestOf(h.Cluster, h.Agreed)
	if e := h.Epoch; e.ConfigDigest(h.Cluster, agreed) != h.State.ConfigDigest || (e != nil && e.Config != agreed) {
		return nil, errors.New("its settings do not match its state")
	}
	if h.Format >= 2 && h.Next.ConfigDigest(h.Cluster, crypto.Digest{}) != h.State.NextConfigDigest {
		return nil, errors.New("its next epoch does not match its state")
	}
	if votes := h.Certificate.Votes; len(votes) == 0 || votes[0].N != h.State.N ||
		votes[0].Digest != message.CheckpointDigest(h.Cluster, &h.State) {
		return nil, errors.New("no replica has signed its state")
	}
	keys, err := h.keys()
	if err != nil {
		return nil, err
	}
	own := epochproof.Anchor{
		Cluster: h.Cluster, Epoch: h.State.Epoch, Keys: keys, Voters: epochproof.VotersOf(keys, h.Epoch),
	}
	if least := min(minVoters, len(keys)); len(own.Voters) < least {
		return nil, fmt.Errorf("its epoch must have at least %d voters, got %d", least, len(own.Voters))
	}
	return keys, own.Verifier(h.Epoch).Certificate(&h.Certificate)
}

// keys returns the replicas' keys in the state's epoch, with nil for a removed replica.
func (h *Header) keys() ([]crypto.PublicKey, error) {
	n, err := strconv.Atoi(h.Setting("replicas"))
	if err != nil || n < 1 || n > config.MaxNodes {
		return nil, fmt.Errorf("its number of replicas must be between 1 and %d, got %q",
			config.MaxNodes, h.Setting("replicas"))
	}
	keys := make([]crypto.PublicKey, n)
	keyed := h.keyed()
	for i := range keys {
		switch line := h.Setting(keyName(i)); {
		case !keyed:
			keys[i] = crypto.DevelopmentSigner(h.Cluster, i).Public()
		case line != "":
			if keys[i], err = crypto.ParsePublicKey(line); err != nil {
				return nil, fmt.Errorf("the key of replica %d is %w", i, err)
			}
		}
	}
	return keys, nil
}

func sameKeys(a, b []crypto.PublicKey) bool {
	return slices.EqualFunc(a, b, func(x, y crypto.PublicKey) bool { return bytes.Equal(x, y) })
}

// signersAmong returns how many of an anchor's voters have signed the state. The certificate must
// have been checked against keys.
func (h *Header) signersAmong(a epochproof.Anchor, keys []crypto.PublicKey) int {
	signed := make(map[int]bool) // a forged header could list one key for several replicas
	for _, v := range h.Certificate.Votes {
		if i := a.Voter(keys[v.Replica]); i >= 0 {
			signed[i] = true
		}
	}
	return len(signed)
}

// retired returns the replicas of a configuration whose keys are not in the latest settings.
func (h *Header) retired(trusted *config.Config) (replicas []int) {
	latest := valuesWith(h.Latest(), isKey)
	for i, node := range trusted.Nodes {
		if node.Key != "" && !slices.Contains(latest, node.Key) {
			replicas = append(replicas, i)
		}
	}
	return replicas
}

// passedThrough reports whether the cluster had the agreed values of c at or before the time of the state.
func (h *Header) passedThrough(c *config.Config) bool {
	digest := config.DigestOf(h.Cluster, c.Agreed())
	return digest == config.DigestOf(h.Cluster, h.Agreed) ||
		slices.ContainsFunc(h.Chain, func(m *message.EpochStart) bool {
			return m.State.ConfigDigest == digest || (m.Before != nil && m.Before.Config == digest)
		})
}

// errUntrusted explains which configuration would prove the state.
func (h *Header) errUntrusted(known, needed int) error {
	if !h.keyed() {
		return errors.New("it comes from a cluster without keys, so the keys in the configuration cannot prove it: " +
			"use the configuration file that the cluster had then")
	}
	var b strings.Builder
	fmt.Fprintf(&b, "the configuration has the keys of %d of the replicas that signed it, and %d are needed. Use the "+
		"configuration file from the time of the backup (epoch %d, %s)",
		known, needed, h.State.Epoch, h.when())
	if len(h.Chain) > 0 && h.Chain.Complete() {
		b.WriteString(", or any earlier one since the cluster was created or last sealed")
	}
	b.WriteString(". That file also proves the later backups of a series. Former files are kept under names such as " +
		"pbft.yaml.old-1; pass one with -c to verify, or with --from to restore. " +
		"If there is no such file left, ask the operators of the replicas to confirm the following keys, " +
		"which are only what the backup claims, and put them into a copy of your file:")
	for _, v := range h.Agreed {
		if key, err := crypto.ParsePublicKey(v.Value); err == nil && isKey(v.Name) {
			fmt.Fprintf(&b, "\n  %s: %s", escape.Printable(v.Name), crypto.FormatPublicKey(key))
		}
	}
	return errors.New(b.String())
}
