package statemachine

import "github.com/pbft-go/pbft/internal/protocol"

// PastReader is implemented by a [Reader] that can also answer as of an earlier batch.
//
// Replicas execute at slightly different times, so their answers to a read differ whenever a concurrent write affects
// it. A client then has to have the read ordered, unless it can ask all replicas about the same batch. With a
// PastReader, reads therefore need not be ordered even while writes continue. Clients can also read a large result in
// several pages, all as of one batch, and follow the application's state from batch to batch.
type PastReader interface {
	Reader
	// ReadAt appends to b the result that Read would have given for op at the end of batch n. The replica has executed
	// batch n, and st is the current state, which may reflect later batches. Apply is not called for a batch that has
	// neither operations nor timers, so n may be a number that the application has never seen.
	//
	// ReadAt reports false if it no longer knows the answer, or cannot answer op at all. How far back it can answer
	// may differ between replicas, but all replicas that report true must give the same bytes. If ReadAt reports
	// false and Apply has not been called since batch n, the replica calls Read instead.
	ReadAt(n uint64, op []byte, st View, b []byte) (result []byte, ok bool)
}

// Emitter is implemented by a State that records events. The State that a replica provides is an Emitter. A test
// can implement it to see which events an application emits.
type Emitter interface {
	// Emit records a copy of an event.
	Emit(topic string, data []byte)
}

// Emit publishes an event, which clients receive by following the application's events. The topic says what the event
// is about, such as "transfer". Emit copies data, and does nothing unless st is an [Emitter]. Only Apply may emit
// events. If a call to [Atomically] fails, the events that were emitted during that call are discarded.
//
// Events are not part of the state. Replicas keep them with the history of executed batches, and a client accepts
// an event only if f+1 replicas report it. Like results, events must therefore be deterministic. If a topic is
// longer than MaxTopic, followers receive its first MaxTopic bytes. If data is longer than MaxFollowed, they receive
// only its size and digest. Topics must be UTF-8; invalid bytes become U+FFFD.
func Emit(st State, topic string, data []byte) {
	if e, ok := find[Emitter](st); ok {
		e.Emit(topic, data)
	}
}

// Limits on what followers receive, in bytes.
const (
	MaxTopic    = 1024                 // the maximum length of an event's topic
	MaxFollowed = protocol.MaxFollowed // the size of the largest result or event that the history keeps in full
)
