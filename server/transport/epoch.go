package transport

import (
	"errors"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// A link belongs to one epoch: replicas in different epochs have no link. When they try to connect, the
// one that is behind gets the proof that a later epoch began, and follows. So no message of one
// epoch is ever taken for one of another.
//
// If the members changed more than once meanwhile, the replica does not know those that signed the proof.
// Then it follows once f+1 of the members that it knows have shown the same one: one of them is correct.

// epoch is what the links of an epoch share. It never changes.
type epoch struct {
	start    *message.EpochStart // nil: it began with the configuration
	verifier *message.Verifier
	hellos   [][]byte // by peer, encoded
	weak     int      // f+1 of the replicas that vote
}

// votes reports whether a replica votes in the epoch: f of the others may be faulty, and any without a vote.
func (e *epoch) votes(i message.ReplicaID) bool { return !e.verifier.Members[i].Mute }

// number returns the number of an epoch that began while the cluster ran, 0 for any other.
func number(m *message.EpochStart) uint64 {
	if m == nil {
		return 0
	}
	return m.Number()
}

// newEpoch prepares the hellos of an epoch. start is nil, or was verified.
func (t *Transport) newEpoch(start *message.EpochStart) (*epoch, error) {
	e := &epoch{start: start, verifier: t.o.Verifier}
	if start != nil {
		var err error
		if e.verifier, err = t.o.Verifier.EpochStart(start); err != nil && !errors.Is(err, message.ErrStrangers) { // this replica trusts it already
			return nil, err
		}
	}
	members := 0
	for i := range e.verifier.Members {
		if e.votes(message.ReplicaID(i)) {
			members++
		}
	}
	e.weak = protocol.WeakQuorum(members)
	for i := range t.o.Config.Nodes {
		h := newHello(&t.o, i)
		h.Incarnation = e.verifier.Members[t.o.Index].Incarnation
		if start != nil {
			h.EpochStart = start.Append(nil)
		}
		frame, err := helloFrame(h)
		if err != nil {
			return nil, err
		}
		e.hellos = append(e.hellos, frame)
	}
	return e, nil
}

// errNewEpoch closes the links of an epoch that is over.
var errNewEpoch = status.Error(codes.Unavailable, "another epoch has begun: the replicas connect again")

// SetEpoch moves to an epoch that began. It closes all links, and does not wait for that.
func (t *Transport) SetEpoch(start *message.EpochStart) error {
	e, err := t.newEpoch(start)
	if err != nil {
		return err
	}
	t.epoch.Store(e)
	for _, p := range t.peers {
		if p != nil {
			p.disconnect(errNewEpoch)
		}
	}
	return nil
}

// checkEpoch compares the epoch in a peer's hello with that of the link. If the peer's is a later one,
// this replica follows.
func (t *Transport) checkEpoch(e *epoch, h *pbftv1.Hello, from message.ReplicaID) error {
	var theirs *message.EpochStart
	if b := h.GetEpochStart(); len(b) > 0 {
		r := crypto.NewReader(b)
		m, err := message.ReadEpochStart(&r)
		if err == nil {
			err = r.Done()
		}
		if err != nil {
			return status.Errorf(codes.InvalidArgument, "epoch_start of replica %d: %v", from, err)
		}
		theirs = m
	}
	t.peers[from].epoch.Store(number(theirs))
	switch own := number(e.start); {
	case t.leaving.Load():
		return status.Errorf(codes.Unavailable, "replica %d was removed from the cluster", t.self)
	case number(theirs) > own:
		_, err := e.verifier.EpochStart(theirs)
		if errors.Is(err, message.ErrStrangers) && e.votes(from) && t.witnesses.add(from, theirs.Digest(t.o.Config.ClusterID), e.weak) {
			err = nil
		}
		if err != nil {
			return status.Errorf(codes.PermissionDenied, "replica %d: %v", from, err)
		}
		t.h.EpochBegan(theirs)
		return status.Errorf(codes.Unavailable, "replica %d is in epoch %d, and replica %d follows from epoch %d", from, theirs.Number(), t.self, own)
	case number(theirs) < own:
		return status.Errorf(codes.Unavailable, "replica %d is in epoch %d, and this one in epoch %d: it must follow; a program of a version before epochs cannot", from, number(theirs), own)
	}
	if want := e.verifier.Members[from].Incarnation; h.GetIncarnation() != want {
		return status.Errorf(codes.PermissionDenied, "incarnation of replica %d is %d, configured is %d", from, h.GetIncarnation(), want)
	}
	return nil
}

// witnesses has the latest proof that each peer showed and whose signers this replica does not know.
type witnesses struct {
	mu     sync.Mutex
	proofs map[message.ReplicaID]crypto.Digest
}

// add notes a peer's proof, and reports whether as many peers as needed have shown it.
func (v *witnesses) add(from message.ReplicaID, proof crypto.Digest, need int) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.proofs[from] = proof
	equal := 0
	for _, p := range v.proofs { //maporder: they are counted
		if p == proof {
			equal++
		}
	}
	return equal >= need
}
