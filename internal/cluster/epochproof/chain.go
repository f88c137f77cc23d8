// Package epochproof decides which epochs to believe.
//
// A party, such as a replica or a client, starts out trusting the replicas' keys in its configuration file or its data
// directory; these form its Anchor. Every later epoch begins with a proof signed by a quorum of the previous epoch. The
// proofs that changed members, keys or settings form a Chain, along which the party can advance its anchor no matter
// who delivers them. A Follower does this for a running replica, and Collect fetches a long chain in pages.
//
// The package is deterministic and does no I/O, so replicas, clients, the readers of
// backups and the simulator all use the same rules. epochs.md section 12.2 explains
// them.
package epochproof

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A Chain holds proofs that epochs began, sorted by epoch. It keeps those that changed the settings or the
// voters, and the latest one. An epoch in which a replica merely rejoined can be skipped, because the same keys
// verify the next proof, so a faulty replica cannot make a chain grow.
//
// A Chain and its proofs are never modified.
type Chain []*message.EpochStart

// Changes reports whether a proof begins an epoch whose settings or voters differ from those
// of the epoch before.
func Changes(m *message.EpochStart) bool { return !sameMembers(m.Before, &m.Epoch) }

// sameMembers reports whether two epochs have the same settings and voters. Nil stands for the first epoch of a
// cluster, whose voters cannot change until its settings do.
func sameMembers(a, b *message.Epoch) bool {
	if settingsOf(a) == nil || settingsOf(b) == nil {
		return settingsOf(a) == nil && settingsOf(b) == nil
	}
	return bytes.Equal(a.Settings, b.Settings) &&
		slices.EqualFunc(a.Replicas, b.Replicas, func(x, y message.Incarnation) bool {
			return (x.Number == 0) == (y.Number == 0)
		})
}

// settingsOf returns the settings of an epoch, or nil if they are still those that the
// cluster began with.
func settingsOf(e *message.Epoch) []byte {
	if e == nil {
		return nil
	}
	return e.Settings
}

// Latest returns the proof of the latest epoch, or nil if the chain is empty.
func (c Chain) Latest() *message.EpochStart {
	if len(c) == 0 {
		return nil
	}
	return c[len(c)-1]
}

// Has reports whether the chain has a proof for an epoch.
func (c Chain) Has(epoch uint64) bool {
	_, found := c.search(epoch)
	return found
}

func (c Chain) search(epoch uint64) (int, bool) {
	return slices.BinarySearchFunc(c, epoch, func(m *message.EpochStart, e uint64) int {
		return cmp.Compare(m.Number(), e)
	})
}

// With returns the chain with the proof m added. The caller must have verified m.
func (c Chain) With(m *message.EpochStart) Chain {
	i, found := c.search(m.Number())
	switch {
	case found || (i < len(c) && !Changes(m)):
		return c
	case i == len(c) && i > 0 && !Changes(c[i-1]):
		return append(slices.Clone(c[:i-1]), m)
	}
	return slices.Insert(slices.Clone(c), i, m)
}

// After returns the proofs of the epochs that follow the given one.
func (c Chain) After(epoch uint64) Chain {
	i, found := c.search(epoch)
	if found {
		i++
	}
	return c[i:]
}

// Until returns the proofs up to and including that of the given epoch.
func (c Chain) Until(epoch uint64) Chain { return slices.Clip(c[:len(c)-len(c.After(epoch))]) }

// Complete reports whether the chain leads from the cluster's first settings to its latest
// proof without a gap. A replica that joined later lacks the first proofs until its peers
// have supplied them.
func (c Chain) Complete() bool {
	var reached *message.Epoch
	for _, m := range c {
		if !sameMembers(reached, m.Before) {
			return false
		}
		reached = &m.Epoch
	}
	return true
}

// Append appends the encoding of the chain: the number of proofs, then each as a byte string.
func (c Chain) Append(b []byte) []byte {
	b = crypto.AppendU32(b, uint32(len(c)))
	for _, m := range c {
		b = crypto.AppendBytes(b, m.Append(nil))
	}
	return b
}

// ReadChain decodes what Chain.Append encoded. It does not verify the proofs.
func ReadChain(r *crypto.Reader) (Chain, error) {
	var encoded [][]byte
	for n := r.U32(); n > 0 && r.Err() == nil; n-- {
		encoded = append(encoded, r.Bytes())
	}
	if err := r.Err(); err != nil {
		return nil, fmt.Errorf("chain of proofs: %w", err)
	}
	return Parse(encoded)
}

// Parse decodes proofs, which must be sorted by epoch. It does not verify them.
func Parse(encoded [][]byte) (Chain, error) {
	var c Chain
	for _, b := range encoded {
		r := crypto.NewReader(b)
		m, err := message.ReadEpochStart(&r)
		if err == nil {
			err = r.Done()
		}
		if err != nil {
			return nil, fmt.Errorf("proof of an epoch: %w", err)
		}
		if last := c.Latest(); last != nil && m.Number() <= last.Number() {
			return nil, fmt.Errorf("proofs must be sorted by epoch, got epoch %d after epoch %d", m.Number(), last.Number())
		}
		c = append(c, m)
	}
	return c, nil
}
