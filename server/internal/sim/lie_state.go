package sim

import (
	"bytes"
	"math/bits"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// falseState sends wrong, truncated, late and missing parts of states, parts of another
// cluster's state, and parts that nobody asked for. (B31)
type falseState struct{ Honest }

// Send tampers with only one kind of part for each state. Otherwise an early wrong part would keep the
// receiver from ever asking for the later kinds.
func (f *falseState) Send(l *Liar, to int, m message.Message) []Outgoing {
	var x message.Message
	var kind, n uint64
	switch m := m.(type) {
	case *message.Manifest:
		kind = 0
		n = m.State.N
		x = l.falseManifest(m)
	case *message.Nodes:
		kind = 1
		n = m.N
		x = l.falseNodes(m)
	case *message.Piece:
		kind = 2
		n = m.N
		x = l.falsePiece(m)
	default:
		return []Outgoing{{to, m}}
	}

	if (n/l.Plan.Interval+l.Plan.Seed)%3 == kind {
		switch k := l.Rand.IntN(6); {
		case k == 1:
			l.countLie("B31 part of a state missing")
			return nil
		case k == 2:
			l.countLie("B31 part of a state late")
			l.w.after(between(l.Rand, 10, 300)*tick, func() { l.Send(to, m) })
			return nil
		case k > 2:
			l.countLie("B31 part of a state wrong")
			return []Outgoing{{to, x}}
		}
	}
	return []Outgoing{{to, m}}
}

// falseManifest changes the manifest of a state, or its number.
func (l *Liar) falseManifest(m *message.Manifest) *message.Manifest {
	x := *m
	s := &x.State
	switch l.Rand.IntN(5) {
	case 0:
		s.AppRoot = l.invented(s.N)
	case 1: // Claim a different configuration.
		s.ConfigDigest = l.invented(s.N)
		s.Epoch = 7
	case 2:
		s.HistorySize++
	case 3:
		s.N += l.Plan.Interval
	case 4:
		s.N = 0
	}
	return &x
}

func (l *Liar) falseNodes(m *message.Nodes) *message.Nodes {
	x := *m
	x.Digests = slices.Clone(m.Digests)
	switch k := len(x.Digests); {
	case len(x.Same) > 0 && l.Rand.IntN(2) == 0:
		l.falseSame(&x)
	// Send the parents of the nodes, which hash to the same root.
	case x.Component == message.Clients && k > 2 && l.Rand.IntN(2) == 0:
		x.Digests = x.Digests[:0]
		for pair := range slices.Chunk(m.Digests, 2) {
			x.Digests = append(x.Digests, clusterID.MerkleRoot(slices.Clone(pair)))
		}
	case k == 0 || l.Rand.IntN(5) == 0: // Send more digests than the client table can have.
		x.Digests = append(x.Digests, make([]crypto.Digest, message.MaxNodes-k)...)
	case l.Rand.IntN(4) == 0:
		x.Digests = x.Digests[:l.Rand.IntN(k)]
	case l.Rand.IntN(3) == 0:
		x.First += 1 + l.Rand.Uint32N(4096)
	default:
		x.Digests[l.Rand.IntN(k)] = l.invented(m.N)
	}
	return &x
}

// falseSame corrupts the bitmap of the digests that are omitted because the receiver already has them.
func (l *Liar) falseSame(m *message.Nodes) {
	k := len(m.Same)
	m.Same = slices.Clone(m.Same)
	switch l.Rand.IntN(4) {
	case 0: // Omit one digest too many or too few.
		m.Same[l.Rand.IntN(k)] ^= 1 << l.Rand.IntN(8)
	case 1: // Omit all digests.
		m.Same = bytes.Repeat([]byte{0xff}, k)
		m.Digests = nil
	case 2:
		m.Same = m.Same[:l.Rand.IntN(k)]
	case 3: // Refer to other nodes.
		m.Indexes = make([]uint32, k/2)
		for i := range m.Indexes {
			m.Indexes[i] = m.First + l.Rand.Uint32N(4096)
		}
	}
}

func (l *Liar) falsePiece(m *message.Piece) *message.Piece {
	x := *m
	k := len(m.Data)
	half := l.Rand.IntN(k + 1)
	switch l.Rand.IntN(9) {
	case 0: // Truncate the data.
		x.Data = m.Data[:half]
	case 1: // Truncate the data, and adjust the size to match.
		x.Data = m.Data[:half]
		x.Size = m.Offset + uint64(half)
	case 2: // Claim a size that is smaller than the data.
		x.Size = m.Offset + uint64(half)
	case 3:
		x.Size = ^uint64(0)
	case 4:
		x.Index += l.Rand.Uint32N(4096)
	case 5:
		x.Difference = !m.Difference
	case 6, 7: // Change a value.
		x.Data = slices.Clone(m.Data)
		if k > 0 {
			x.Data[k-1] ^= 0x40
		}
	default:
		x.Data = append(slices.Clone(m.Data), 0)
		x.Data[l.Rand.IntN(k+1)] ^= 0x40
		x.Size = max(m.Size, m.Offset+uint64(len(x.Data)))
	}
	return &x
}

func (f *falseState) Tick(l *Liar) {
	l.pause(1, 2*l.timeout())
	to := l.Rand.IntN(l.N)
	n := l.h.core.Certificate().N()
	n += l.Rand.Uint64N(2) * l.Plan.Interval
	l.countLie("B31 unsolicited part of a state")
	switch l.Rand.IntN(3) {
	case 0:
		l.Send(to, &message.Manifest{State: message.State{N: n}})
	case 1:
		digests := make([]crypto.Digest, 16)
		l.Send(to, &message.Nodes{N: n, Component: l.component(), First: l.Rand.Uint32N(4096), Digests: digests})
	case 2:
		l.Send(to, &message.Piece{N: n, Component: l.component(), Index: l.Rand.Uint32N(1 << 16), Size: 1, Data: []byte{1}})
	}
}

// endlessState sends either a piece that never ends or only a few leaves at a time, depending on the seed.
// Each part arrives shortly before the receiver would ask another replica. (B31)
type endlessState struct {
	Honest
	endless map[int]uint64 // endless holds the checkpoint of the endless piece for each receiver.
}

// partTime is just under the 100 ticks for which a replica initially waits for an answer.
const partTime = 90 * tick

// Send delays pieces and leaves.
func (e *endlessState) Send(l *Liar, to int, m message.Message) []Outgoing {
	switch x := m.(type) {
	case *message.Piece:
		if l.Plan.Seed%2 == 0 {
			l.countLie("B31 piece that never ends")
			if e.endless[to] != x.N { // One endless piece per receiver is enough.
				e.endless[to] = x.N
				endless := *x
				endless.Offset = 0
				endless.Size = 200 << 20
				endless.Data = make([]byte, message.MaxFragment)
				e.sendParts(l, to, &endless)
			}
			return nil
		}
	case *message.Nodes:
		if few := firstNode(x); l.Plan.Seed%2 == 1 && few != nil {
			l.countLie("B31 few leaves at a time")
			l.w.after(partTime, func() { l.Send(to, few) })
			return nil
		}
	}
	return []Outgoing{{to, m}}
}

// These constants describe the Merkle tree over the application's buckets.
const (
	fanout    = 16 // fanout is the number of children of a node.
	leafLevel = 3  // leafLevel is the level of the nodes whose children are buckets.
)

// firstNode returns the part of an answer that concerns its first node. It returns nil unless the answer
// covers several nodes of the application's tree at leafLevel.
func firstNode(m *message.Nodes) *message.Nodes {
	if m.Component != message.Application || m.Level != leafLevel || (len(m.Digests) <= fanout && len(m.Same) <= 2) {
		return nil
	}
	few := *m
	few.Indexes = nil
	few.Digests = m.Digests[:min(fanout, len(m.Digests))]
	if len(m.Same) > 0 {
		few.Same = m.Same[:2]
		few.Digests = m.Digests[:fanout-bits.OnesCount8(few.Same[0])-bits.OnesCount8(few.Same[1])]
	}
	return &few
}

// sendParts sends a part of an endless piece, and schedules the next one.
func (e *endlessState) sendParts(l *Liar, to int, m *message.Piece) {
	if e.endless[to] != m.N {
		return
	}
	l.Send(to, m)
	next := *m
	next.Offset += uint64(len(m.Data))
	l.w.after(partTime, func() { e.sendParts(l, to, &next) })
}
