package transport

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A replica that was removed or given a new key may still be unaware of the change after all the others have entered
// the next epoch. The others accept its connection just long enough to send their hello, which carries the proof of
// that epoch.

// Departed describes a replica that was removed, or a key that a replica no longer has.
type Departed struct {
	Index int
	Key   crypto.PublicKey
}

// hasDeparted reports whether a key belongs to a departed replica, and returns that replica's index.
func (t *Transport) hasDeparted(key crypto.PublicKey) (index int, ok bool) {
	if t.ownerOf(key) != t.noOwner() {
		return 0, false // In this transport's epoch the key belongs to a member, even if the keeper knows a later epoch.
	}

	for i := range t.o.Departed {
		if d := &t.o.Departed[i]; key.Equal(d.Key) {
			return d.Index, true
		}
	}
	return t.o.Cluster.Cluster().FormerIndex(crypto.FormatPublicKey(key))
}

// refuseDeparted sends a departed caller the hello of the current epoch, and returns the error with which to refuse it.
// It returns nil for any other caller.
func (t *Transport) refuseDeparted(s stream, e *epoch, h *pbftv1.Hello) error {
	key, err := callerKey(s.Context())
	if err != nil {
		return nil //nolint:nilerr // checkChannel reports the error
	}

	i, ok := t.hasDeparted(key)
	if !ok || h.GetIndex() != uint32(i) || i >= len(e.hellos) {
		return nil
	}

	_ = sayHello(s, e, i) // The caller is refused whether or not the hello reaches it.
	return status.Errorf(codes.Unavailable, "replica %d was removed or got a new key in epoch %d or earlier",
		i, epochNumber(e.start))
}

// Leave closes all links when this replica has no part in the epoch that start begins, because it was removed, replaced
// or moved. The transport keeps offering the proof to its peers: this replica may be the only one that has it, and
// without this replica the others may not form a quorum of the old epoch.
func (t *Transport) Leave(start *message.EpochStart) error {
	t.leaving.Store(true)
	return t.SetEpoch(start)
}

// HandedOver reports whether f+1 voters know about the epoch that was passed to Leave. At least one of them is correct,
// and will inform the others.
func (t *Transport) HandedOver() bool { return t.o.Cluster.Spread(epochNumber(t.epoch.Load().start)) }
