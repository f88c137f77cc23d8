package replica

import (
	"sync"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// notedFloorsPerAsker is the number of places for one replica's questions. A question's id selects its place, and it
// replaces whatever was there. A read whose floor has been lost takes a newer one, which can only cost time.
const notedFloorsPerAsker = 4096

// notedFloors remembers the read floors of recent questions, so that a further attempt at a signed read need not chase
// a floor that has risen in the meantime (extensions.md section 10). It is safe for concurrent use.
type notedFloors struct {
	mu      sync.Mutex
	byAsker [protocol.MaxReplicas]*[notedFloorsPerAsker]notedFloor
}

type notedFloor struct {
	id    uint64
	nonce [16]byte
	floor consensus.ReadFloor
}

// floorFor returns the floor for a question that arrives while the floor is now.
//
// Any floor will do that was noted after the read began. The nonce proves that, since nobody could know it earlier. The
// ids only keep a caller that reuses a nonce from getting old values from a correct replica.
func (f *notedFloors) floorFor(asker int, q *message.FetchSignature, now consensus.ReadFloor) consensus.ReadFloor {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byAsker[asker] == nil {
		f.byAsker[asker] = new([notedFloorsPerAsker]notedFloor)
	}
	places := f.byAsker[asker]

	floor := now
	earlier := &places[(q.ID-1)%notedFloorsPerAsker]
	sameRead := earlier.id == q.ID-1 && earlier.nonce == q.Nonce
	if sameRead && earlier.floor.OK && now.OK && earlier.floor.Epoch == now.Epoch {
		floor = earlier.floor
	}

	places[q.ID%notedFloorsPerAsker] = notedFloor{id: q.ID, nonce: q.Nonce, floor: floor}
	return floor
}
