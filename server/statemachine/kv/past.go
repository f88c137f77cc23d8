package kv

import (
	"bytes"

	"github.com/pbft-go/pbft/server/statemachine"
)

// A client asks about an earlier batch only if a write has interfered with its read, which happens mostly with a few
// busy keys. So the store keeps recent values only for the keys that it has been asked about. The first such read of
// a key fails and has to be ordered, but later reads succeed. Writes cost next to nothing as long as nobody asks.

const (
	maxWatched    = 1024     // the maximum number of keys whose recent values are kept
	maxPastBytes  = 16 << 20 // the maximum total size of those values
	versionBytes  = 64       // the bytes charged for each kept value on top of its size
	recentBatches = 256      // values are kept for this many batches
	watchBatches  = 8192     // a key is no longer watched if nobody has asked about it for this many batches
)

// WithPast is a [KV] that can also answer reads as of a recent batch, so that reads of a key need not be ordered
// while the key is being written. This is the store that pbftd runs. It is a separate type because an application
// that embeds a KV and changes its behaviour must not inherit ReadAt. The zero value is ready to use.
type WithPast struct {
	KV
	past past
}

// Apply implements statemachine.StateMachine.
func (kv *WithPast) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	kv.past.begin(b.N)
	kv.apply(b, st, r, &kv.past)
}

// past holds the recent values of the watched keys. It is local to a replica, and affects no result of Apply.
type past struct {
	last    uint64 // last is the latest batch that may have changed the state.
	watched map[string]*watchedKey
	bytes   int
	sweptAt uint64
}

// A watchedKey holds the value that a key had at the end of each batch, starting with the batch numbered since.
type watchedKey struct {
	since, askedAt uint64
	earlier        []version // earlier is ordered by batch.
}

// A version is an earlier value of a key. until is the number of the batch that overwrote it.
type version struct {
	until  uint64
	value  []byte
	exists bool
}

// ReadAt implements statemachine.PastReader.
func (kv *WithPast) ReadAt(n uint64, op []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	var c command
	c.parse(op, statemachine.RulesVersionOf(st))
	if c.lists(st) { // Earlier sets of keys are not kept.
		return b, false
	}

	keys := [][]byte{c.key}
	if c.json != nil {
		keys = c.json.Keys()
	}

	// All keys are watched from now on, even if the first one already shows that this read must fail.
	known := true
	for _, key := range keys {
		watched := kv.past.watch(key)
		known = known && watched != nil && n >= watched.since
	}
	if !known {
		return b, false
	}
	return c.read(pastView{past: &kv.past, n: n, now: st}, b)
}

// A pastView shows the watched keys as they were at the end of batch n.
type pastView struct {
	past *past
	n    uint64
	now  statemachine.View
}

// Get implements statemachine.View. The first value that was overwritten after batch n is the one that the key had
// then. If there is none, the key has not changed since.
func (v pastView) Get(key []byte) ([]byte, bool) {
	for _, earlier := range v.past.watched[string(key)].earlier {
		if earlier.until > v.n {
			return earlier.value, earlier.exists
		}
	}
	return v.now.Get(key)
}

// Restored implements statemachine.Restorer.
func (kv *WithPast) Restored(n uint64, _ statemachine.State) error {
	kv.past = past{last: n, sweptAt: n}
	return nil
}

// watch starts or continues to keep the values of a key. It returns nil if too many keys are watched.
func (p *past) watch(key []byte) *watchedKey {
	watched := p.watched[string(key)]
	if watched == nil {
		if len(p.watched) == maxWatched || len(key) > MaxKey {
			return nil
		}
		if p.watched == nil {
			p.watched = make(map[string]*watchedKey)
		}
		watched = &watchedKey{since: p.last}
		p.watched[string(key)] = watched
	}

	watched.askedAt = p.last
	return watched
}

// remember saves the current value of a key, if it is watched, before the latest batch changes it. p may be nil.
func (p *past) remember(key []byte, st statemachine.View) {
	if p == nil || len(p.watched) == 0 {
		return
	}
	watched := p.watched[string(key)]
	if watched == nil {
		return
	}

	// Reads are answered as of the end of a batch, so one value per batch is enough.
	if count := len(watched.earlier); count > 0 && watched.earlier[count-1].until == p.last {
		return
	}

	value, exists := st.Get(key)
	if p.bytes+versionBytes+len(value) > maxPastBytes {
		// Merely skipping this value would make ReadAt answer with a later one, so the key's whole past is given up.
		p.forget(watched, p.last)
		return
	}

	watched.earlier = append(watched.earlier, version{until: p.last, value: bytes.Clone(value), exists: exists})
	p.bytes += versionBytes + len(value)
}

// forget drops the values that a key had before the end of batch n.
func (p *past) forget(w *watchedKey, n uint64) {
	for len(w.earlier) > 0 && w.earlier[0].until <= n {
		p.bytes -= versionBytes + len(w.earlier[0].value)
		w.earlier[0] = version{}
		w.earlier = w.earlier[1:]
	}
	w.since = max(w.since, n)
}

// begin records that batch n is about to be applied. It periodically drops old values and stops watching idle keys.
func (p *past) begin(n uint64) {
	p.last = n
	if n < p.sweptAt+recentBatches {
		return
	}

	p.sweptAt = n
	for key, w := range p.watched {
		if n < w.askedAt+watchBatches {
			p.forget(w, n-recentBatches)
			continue
		}
		p.forget(w, n)
		delete(p.watched, key)
	}
}
