package execution

import (
	"iter"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/feed"
)

// sealsKey is the key of the system entry that lists the seals. It is a part of the state, so that a replica also knows
// of the seals in which it took no part.
var sealsKey = []byte("B")

// ListSeal adds a seal to the state. It begins the given epoch, and last is the last batch of that epoch's first state.
func (e *Engine) ListSeal(epoch, last uint64) {
	earlier, _ := e.store.Mark(sealsKey)
	list := append([]byte(nil), earlier...)
	list = crypto.AppendU64(list, uint64(feed.EraOf(e.cfg.Cluster, epoch)))
	list = crypto.AppendU64(list, last)
	e.store.ForceMark(sealsKey, list)
}

// ListedSeals yields the era and the last batch of each seal that ListSeal has added, oldest first.
func (e *Engine) ListedSeals() iter.Seq2[feed.Era, uint64] {
	return func(yield func(feed.Era, uint64) bool) {
		list, _ := e.store.Mark(sealsKey)
		for in := crypto.NewReader(list); in.Len() > 0 && in.Err() == nil; {
			if !yield(feed.Era(in.U64()), in.U64()) {
				return
			}
		}
	}
}

// EventsFingerprint returns a checksum of the events of the batch that has just been executed. It is 0 if there are
// none, and under rules before rules.SealsSince.
func (e *Engine) EventsFingerprint() uint64 { return e.run.events.fingerprint }
