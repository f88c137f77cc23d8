package liar

import (
	"crypto/ed25519"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// The responses in this file are meant to cost a client memory or time. Their bulk is shared, and is added only while a
// message is being sent, so a test can measure the memory of a client in the liar's own process.

const (
	// paddingBytes is just below gRPC's default limit on messages, so that no call refuses the padding unread.
	paddingBytes = 4<<20 - 64<<10
	// junkBytes is just below the limit on a chain of proofs.
	junkBytes = 31 << 20
	// floodLength is the number of messages in a flood. Several fit into an allowance, so they reach several sessions.
	floodLength = 16

	// These fields hold proofs of epochs, as one string or as a list.
	chainField  = "chain"
	proofsField = "proofs"
)

// padding is a field that no message has.
var padding = protowire.AppendBytes(protowire.AppendTag(nil, 9999, protowire.BytesType), make([]byte, paddingBytes))

// spend reports whether the allowance has room for some bytes, and charges them to a tactic if so.
func (l *Liar) spend(t Tactic, bytes int) bool {
	if bytes > l.allowance {
		return false
	}
	l.allowance -= bytes
	l.told[t]++
	return true
}

// pad pads a message at a random depth, if the allowance lets it.
func (l *Liar) pad(t Tactic, m proto.Message) {
	if l.spend(t, paddingBytes) {
		pick(l, partsOf[proto.Message](m)...).ProtoReflect().SetUnknown(padding)
	}
}

// isPadded reports whether pad has padded a message.
func isPadded(m proto.Message) bool {
	return slices.ContainsFunc(partsOf[proto.Message](m), func(part proto.Message) bool {
		return len(part.ProtoReflect().GetUnknown()) > 0
	})
}

// split returns one message for each item in the lists of a message, so that each can carry padding of its own.
func split(m proto.Message) (parts []proto.Message) {
	rest := proto.Clone(m).ProtoReflect()
	fields := rest.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if !f.IsList() || f.Message() == nil {
			continue
		}

		items := rest.Get(f).List()
		for j := range items.Len() {
			part := rest.New()
			part.Mutable(f).List().Append(items.Get(j))
			parts = append(parts, part.Interface())
		}
		rest.Clear(f)
	}

	if proto.Size(rest.Interface()) > 0 {
		parts = slices.Insert(parts, 0, rest.Interface())
	}
	return parts
}

// flood returns padded copies of a message in which all counters lie far ahead, where nobody will confirm or refute
// them. Answers to reads would be wasted, since those that nobody has asked for are not kept.
func (l *Liar) flood(m proto.Message) (all []proto.Message) {
	if len(partsOf[*pbftv1.ReadAnswer](m)) > 0 {
		return nil
	}

	ahead := 1<<40 + l.random.Uint64N(1<<20)
	for i := uint64(0); i < floodLength && l.allowance >= paddingBytes; i++ {
		next := proto.Clone(m)
		for _, p := range placesIn(next) {
			if p.isSingle() && p.field.Kind() == protoreflect.Uint64Kind {
				p.in.Set(p.field, protoreflect.ValueOf(p.get().Uint()+ahead+i))
			}
		}

		l.pad(Flood, next)
		all = append(all, next)
	}
	return all
}

// A junkChain holds the same proofs in both of their encodings.
type junkChain struct {
	whole  []byte
	proofs [][]byte
}

// attachJunk puts a junk chain into a message that has room for one. If the message has an epoch, it may also claim the
// last one in the chain, so that every proof seems to be needed.
func (l *Liar) attachJunk(m proto.Message) {
	places := slices.DeleteFunc(placesIn(m), func(p place) bool {
		named := p.field.Name() == chainField || p.field.Name() == proofsField
		return !named || p.field.Kind() != protoreflect.BytesKind
	})
	if len(places) == 0 {
		return
	}

	junk := l.junk[(int(l.o.Seed%uint64(len(l.junk)))+l.told[Junk])%len(l.junk)]
	if !l.spend(Junk, len(junk.whole)) {
		return
	}

	p := pick(l, places...)
	if p.field.IsList() {
		list := p.in.Mutable(p.field).List()
		for _, proof := range junk.proofs {
			list.Append(protoreflect.ValueOf(proof))
		}
		return
	}

	p.in.Set(p.field, protoreflect.ValueOf(junk.whole))
	if epoch := p.in.Descriptor().Fields().ByName("epoch"); epoch != nil && l.oneIn(3) {
		p.in.Set(epoch, protoreflect.ValueOf(uint64(len(junk.proofs))))
	}
}

// junkChains returns chains that are expensive in different ways: to decode, to check, or merely to walk through. None
// of them names an address.
func junkChains(cluster crypto.ClusterID) []junkChain {
	var names []setting
	for size := 4; size+10 <= request.MaxSettings; size += 10 {
		names = append(names, setting{name: string([]byte{'!' + byte(len(names)/90), '!' + byte(len(names)%90)})})
	}
	wordy := encodeSettings(names)

	strangers := []setting{{name: "replicas", value: fmt.Sprint(protocol.MaxReplicas)}}
	for i := range protocol.MaxReplicas {
		key := ed25519.NewKeyFromSeed(slices.Repeat([]byte{byte(i)}, ed25519.SeedSize)).Public().(ed25519.PublicKey)
		strangers = append(strangers, setting{name: fmt.Sprintf("nodes[%d].key", i), value: crypto.FormatPublicKey(key)})
	}
	crowded := encodeSettings(strangers)

	return []junkChain{
		chainOf(func(uint64) message.EpochStart {
			return message.EpochStart{Epoch: message.Epoch{Settings: wordy}, File: wordy}
		}),
		chainOf(func(epoch uint64) message.EpochStart { return consistentProof(cluster, epoch, crowded) }),
		chainOf(func(epoch uint64) message.EpochStart {
			return message.EpochStart{Epoch: message.Epoch{Number: epoch, Settings: wordy}, File: wordy}
		}),
		chainOf(func(epoch uint64) message.EpochStart { return message.EpochStart{Epoch: message.Epoch{Number: epoch}} }),
	}
}

// consistentProof returns a proof whose digests all fit together, but which is about other replicas.
func consistentProof(cluster crypto.ClusterID, epoch uint64, settings []byte) message.EpochStart {
	voters := slices.Repeat([]message.Incarnation{{Number: 1}}, protocol.MaxReplicas)
	proof := message.EpochStart{
		Before: &message.Epoch{Number: epoch - 1, Replicas: voters, Settings: settings},
		Epoch:  message.Epoch{Number: epoch, Replicas: voters, Settings: settings},
	}
	proof.State = message.State{
		Epoch:            epoch - 1,
		ConfigDigest:     proof.Before.ConfigDigest(cluster, crypto.Digest{}),
		NextConfigDigest: proof.Epoch.ConfigDigest(cluster, crypto.Digest{}),
	}

	digest := message.CheckpointDigest(cluster, &proof.State)
	for i := range voters {
		vote := message.Checkpoint{Epoch: epoch - 1, Replica: message.ReplicaID(i), Incarnation: 1, Digest: digest}
		proof.Certificate.Votes = append(proof.Certificate.Votes, vote)
	}
	return proof
}

func encodeSettings(settings []setting) []byte {
	b := crypto.AppendU32(nil, uint32(len(settings)))
	for _, s := range settings {
		b = crypto.AppendString(crypto.AppendString(b, s.name), s.value)
	}
	return b
}

// chainOf returns the longest chain that a client may accept, of the proofs for the epochs from 1 onwards. They must
// all have the same size.
func chainOf(proofFor func(epoch uint64) message.EpochStart) (c junkChain) {
	const maxProofs = 1 << 16
	first := proofFor(1)
	size := len(first.Append(nil))
	count := min(junkBytes/(4+size), maxProofs)

	c.whole = crypto.AppendU32(make([]byte, 0, 4+count*(4+size)), uint32(count))
	for i := range count {
		proof := proofFor(uint64(i + 1))
		c.whole = proof.Append(crypto.AppendU32(c.whole, uint32(size)))
		c.proofs = append(c.proofs, c.whole[len(c.whole)-size:])
	}
	return c
}
