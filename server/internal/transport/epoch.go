package transport

import (
	"errors"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A link belongs to one epoch, and replicas in different epochs cannot establish one. When they try, the replica that
// is behind receives the proof that a later epoch has begun, and follows. A message from one epoch can therefore never
// be mistaken for a message from another.
//
// A hello carries only the latest proof. If that is not enough, the two replicas exchange the earlier proofs as well
// (see proofs.go).

// An epoch holds what the links of one epoch share. It is never modified.
type epoch struct {
	start      *message.EpochStart // start is nil if the epoch began with the configuration file.
	verifier   *message.Verifier
	hellos     [][]byte // hellos holds the encoded hello for each peer.
	weakQuorum int      // weakQuorum is f+1 for the voters of the epoch.
}

// isVoter reports whether a replica votes in the epoch.
func (e *epoch) isVoter(i message.ReplicaID) bool { return !e.verifier.Members[i].Mute }

// epochNumber returns the number of the epoch that a proof begins, or 0 if there is no proof.
func epochNumber(m *message.EpochStart) uint64 {
	if m == nil {
		return 0
	}
	return m.Number()
}

// newEpoch prepares the hellos of an epoch. If start is not nil, the caller has verified it.
func (t *Transport) newEpoch(start *message.EpochStart) (*epoch, error) {
	e := &epoch{start: start, verifier: t.o.Verifier}
	if start != nil {
		err := t.o.Cluster.Add(start)
		if err != nil {
			return nil, err
		}

		// ErrUnknownSigners is no obstacle here, because this replica already trusts the proof.
		e.verifier, err = t.o.Verifier.EpochStart(start)
		if err != nil && !errors.Is(err, message.ErrUnknownSigners) {
			return nil, err
		}
	}

	voters := 0
	for i := range e.verifier.Members {
		if e.isVoter(message.ReplicaID(i)) {
			voters++
		}
	}
	e.weakQuorum = protocol.WeakQuorum(voters)

	for i := range t.o.Config.Nodes {
		h := newHello(&t.o, i)
		h.Incarnation = e.verifier.Members[t.o.Index].Incarnation
		h.Rebuilds = voters >= abridgeFrom
		h.Provisional = start == nil && t.o.Provisional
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
var errNewEpoch = status.Error(codes.Unavailable, "another epoch has begun, so the replicas are reconnecting")

// SetEpoch moves to a later epoch. It closes all links without waiting for them to end.
func (t *Transport) SetEpoch(start *message.EpochStart) error {
	e, err := t.newEpoch(start)
	if err != nil {
		return err
	}

	// The epoch is stored first, so that a link that the loop misses will notice it in link.start.
	t.epoch.Store(e)
	for _, p := range t.peers {
		if p != nil {
			p.disconnect(errNewEpoch)
		}
	}
	return nil
}

// sealedEpoch returns the epoch with which a peer's data began, according to the configuration values in its hello.
func sealedEpoch(h *pbftv1.Hello) uint64 {
	for _, v := range h.GetValues() {
		if v.GetName() == "epoch" {
			epoch, _ := strconv.ParseUint(v.GetValue(), 10, 64) // checkConfig refuses a peer that sends anything but a number.
			return epoch
		}
	}
	return 0
}

// proofInHello returns the proof of a peer's epoch, which is not verified yet. The chain is empty if there is none.
func proofInHello(h *pbftv1.Hello) (epochproof.Chain, error) {
	if len(h.GetEpochStart()) == 0 {
		return nil, nil
	}
	return epochproof.Parse([][]byte{h.GetEpochStart()})
}

// provenEpoch returns the latest epoch that the keeper knows. The transport may not have entered it yet.
func (t *Transport) provenEpoch() uint64 { return t.o.Cluster.Cluster().Epoch() }

// checkEpoch learns what it can from the epoch in a peer's hello, and returns an error unless the peer is the member
// that the link's epoch expects. If the peer proves a later epoch, the handler hears of it and follows.
func (t *Transport) checkEpoch(e *epoch, h *pbftv1.Hello, from message.ReplicaID) error {
	proofs, err := proofInHello(h)
	if err != nil {
		return status.Errorf(codes.InvalidArgument, "epoch_start of replica %d: %v", from, err)
	}

	own := epochNumber(e.start)
	theirs := epochNumber(proofs.Latest())
	t.peers[from].epoch.Store(theirs)

	// A peer whose data began with another seal has another history, so its proofs are of no use here. If it is
	// nevertheless in the same epoch, checkConfig reports the difference as one between the files.
	sealed := sealedEpoch(h)
	voters := t.seals.note(e, from, sealed)
	if sealed != t.o.Config.Epoch && theirs != own {
		return t.sealedElsewhere(e, from, sealed, voters)
	}

	// The keeper hears the proof first, because that may be all it needs to verify the peer's epoch.
	t.hear(t.o.Verifier.Members[from].Key, theirs, proofs)
	if err := t.requireSameEpoch(e, from, theirs); err != nil {
		return err
	}

	if want := e.verifier.Members[from].Incarnation; h.GetIncarnation() != want {
		return status.Errorf(codes.PermissionDenied, "replica %d has incarnation %d, but the epoch expects %d",
			from, h.GetIncarnation(), want)
	}
	return nil
}

// requireSameEpoch returns nil if a peer in the epoch numbered theirs may use a link of e. Otherwise its error says
// which of the two replicas has to catch up.
func (t *Transport) requireSameEpoch(e *epoch, from message.ReplicaID, theirs uint64) error {
	own := epochNumber(e.start)
	unproven := theirs > t.provenEpoch()
	joining := e.start == nil && t.o.Provisional

	switch {
	case t.leaving.Load():
		return status.Errorf(codes.Unavailable, "replica %d has left the cluster", t.self)
	case unproven && joining:
		// Every replica that joins a running cluster starts out this way, so use a code that is not logged as a warning.
		return status.Errorf(codes.Unavailable, "replica %d is in epoch %d, and replica %d is still fetching the proofs "+
			"of the epochs before", from, theirs, t.self)
	case unproven:
		return status.Errorf(codes.PermissionDenied, "replica %d claims to be in epoch %d, "+
			"which replica %d cannot verify from epoch %d without the proofs in between", from, theirs, t.self, own)
	case theirs > own:
		return status.Errorf(codes.Unavailable, "replica %d is in epoch %d, and replica %d is catching up from epoch %d",
			from, theirs, t.self, own)
	case theirs < own:
		return status.Errorf(codes.Unavailable, "replica %d is in epoch %d, and has yet to catch up with epoch %d",
			from, theirs, own)
	}
	return nil
}
