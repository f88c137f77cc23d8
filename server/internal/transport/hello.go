package transport

import (
	"bytes"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/wire"
)

const (
	// maxHello is the maximum size of the first frame, in bytes. It is small because the sender has not been identified
	// yet. The proof of an epoch takes up to 80 KiB, mostly for the old and new settings.
	maxHello = 96 << 10
	// maxNamed bounds how many differing configuration values are reported.
	maxNamed = 16
)

// newHello returns this replica's hello for the peer at index to.
func newHello(o *Options, to int) *pbftv1.Hello {
	digest := o.Config.Digest()
	h := &pbftv1.Hello{
		Version:      message.Version,
		ClusterId:    o.Config.ClusterID[:],
		Index:        uint32(o.Index),
		To:           uint32(to),
		ConfigDigest: digest[:],

		// Release 0.11 sends the corresponding messages only if these are set.
		Vouches: true,
		Refills: true,
		Signs:   true,
		Mirrors: true,
		Dates:   true,

		Searches: true,
	}

	for _, v := range o.Config.Agreed() {
		h.Values = append(h.Values, &pbftv1.ConfigValue{Name: v.Name, Value: v.Value})
	}
	return h
}

// helloFrame encodes a frame that holds a hello. The encoding is the same for the requests and responses of both
// streams.
func helloFrame(h *pbftv1.Hello) ([]byte, error) {
	b, err := proto.Marshal(&pbftv1.ConnectRequest{Frame: &pbftv1.PeerFrame{Hello: h}})
	if err != nil {
		return nil, fmt.Errorf("transport: encoding the hello: %w", err)
	}
	if len(b) > maxHello {
		return nil, fmt.Errorf("transport: encoding the hello: its size is %d bytes, which exceeds the limit of %d",
			len(b), maxHello)
	}
	return b, nil
}

// sayHello sends the peer this replica's hello for epoch e.
func (p *peer) sayHello(s stream, e *epoch) error { return sayHello(s, e, int(p.index)) }

func sayHello(s stream, e *epoch, to int) error {
	return s.SendMsg(&wire.Segments{Parts: [][]byte{e.hellos[to]}})
}

// readHello reads the first frame of a stream.
func readHello(s stream) (*pbftv1.Hello, error) {
	var raw wire.Raw
	if err := s.RecvMsg(&raw); err != nil {
		return nil, err
	}
	return parseHello(raw.Data)
}

func parseHello(b []byte) (*pbftv1.Hello, error) {
	if len(b) > maxHello {
		return nil, status.Errorf(codes.InvalidArgument, "the first frame has %d bytes, but a hello has at most %d",
			len(b), maxHello)
	}

	m := &pbftv1.ConnectRequest{}
	if err := proto.Unmarshal(b, m); err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "first frame: %v", err)
	}

	h := m.GetFrame().GetHello()
	if h == nil || len(m.GetFrame().GetMessages()) > 0 {
		return nil, status.Error(codes.InvalidArgument, "the first frame must hold a hello and nothing else")
	}
	return h, nil
}

// checkIdentity checks that a hello comes from a member of this cluster, and is meant for this replica.
func (t *Transport) checkIdentity(h *pbftv1.Hello) error {
	members := t.o.Verifier.Members
	switch i := h.GetIndex(); {
	case h.GetVersion() != message.Version:
		return status.Errorf(codes.FailedPrecondition, "the peer uses protocol version %d, but this replica uses version %d",
			h.GetVersion(), message.Version)
	case !bytes.Equal(h.GetClusterId(), t.o.Config.ClusterID[:]):
		return status.Errorf(codes.PermissionDenied,
			"replica %d has cluster_id %.64x, but replica %d has %s: cluster_id or the node lists differ; "+
				"if the cluster was restored, see \"If you missed a recovery\" in docs/recovery.md",
			i, h.GetClusterId(), t.self, crypto.Digest(t.o.Config.ClusterID).Hex())
	case h.GetTo() != uint32(t.self):
		return status.Errorf(codes.PermissionDenied,
			"the peer wants replica %d, but this is replica %d: their hosts or peer ports are mixed up", h.GetTo(), t.self)
	case i >= uint32(len(members)) || i == uint32(t.self):
		return status.Errorf(codes.PermissionDenied,
			"the peer claims index %d, but a peer of replica %d must have a different index below %d", i, t.self, len(members))
	case t.peers[i] == nil:
		return status.Errorf(codes.PermissionDenied, "replica %d was removed from the cluster: stop it", i)
	}
	return nil
}

// checkCaller identifies the peer that dialled.
func (t *Transport) checkCaller(h *pbftv1.Hello) (*peer, error) {
	if err := t.checkIdentity(h); err != nil {
		return nil, err
	}
	if h.GetIndex() < uint32(t.self) {
		return nil, status.Errorf(codes.PermissionDenied,
			"replica %d dialled replica %d, but the replica with the larger index must dial", h.GetIndex(), t.self)
	}
	return t.peers[h.GetIndex()], nil
}

// checkAnswer checks the hello of a peer that this replica dialled.
func (t *Transport) checkAnswer(e *epoch, h *pbftv1.Hello, want message.ReplicaID) error {
	if err := t.checkIdentity(h); err != nil {
		return err
	}
	if h.GetIndex() != uint32(want) {
		return status.Errorf(codes.PermissionDenied,
			"replica %d answered instead of replica %d: their hosts or peer ports are mixed up", h.GetIndex(), want)
	}
	if err := t.checkRelease(h); err != nil {
		return err
	}
	return t.checkAgreement(e, h, want)
}

// checkAgreement checks that an identified peer has the same epoch and configuration. The epoch comes first, because
// correct replicas in different epochs may have different settings.
func (t *Transport) checkAgreement(e *epoch, h *pbftv1.Hello, from message.ReplicaID) error {
	if len(h.GetConfigDigest()) != len(t.digest) {
		return status.Errorf(codes.InvalidArgument, "config_digest has %d bytes instead of %d",
			len(h.GetConfigDigest()), len(t.digest))
	}

	// This precedes the epoch, because a replica cannot verify the proof of an epoch under other settings.
	if t.o.MayAdopt != nil && t.o.MayAdopt(int(from), crypto.Digest(h.GetConfigDigest())) {
		return status.Errorf(codes.Unavailable, "replica %d has no data, and will adopt the older rules of replica %d "+
			"once f+1 of its peers have them", t.self, from)
	}

	if err := t.checkEpoch(e, h, from); err != nil {
		return err
	}
	return t.checkConfig(e, h, from)
}

// checkConfig checks that the peer agrees on the configuration values that must be equal on all replicas.
func (t *Transport) checkConfig(e *epoch, h *pbftv1.Hello, from message.ReplicaID) error {
	d := crypto.Digest(h.GetConfigDigest())
	if d == t.digest {
		t.mismatch.agrees(from)
		t.peers[from].rebuilds.Store(h.GetRebuilds())
		t.peers[from].searches.Store(h.GetSearches())
		return nil
	}

	// A provisional hello may come from a file of any epoch, so it counts against this replica only if that file records
	// a later seal than ours.
	conclusive := !h.GetProvisional() || sealedEpoch(h) > t.o.Config.Epoch

	// Only voters count towards f+1, because any number of the other replicas may be faulty.
	differing := differences(t.o.Config.Agreed(), h.GetValues())
	if conclusive && e.isVoter(from) {
		t.mismatch.differs(from, Mismatch{Digest: d, Differing: differing, Epoch: sealedEpoch(h)}, e.weakQuorum)
	}
	return status.Errorf(codes.FailedPrecondition, "config_digest of replica %d is %s, but that of replica %d is %s: %v",
		from, d, t.self, t.digest, differing)
}
