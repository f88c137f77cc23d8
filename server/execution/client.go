package execution

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
)

// clientState is the replicated state of one client, with its window of W numbers: all numbers
// below low are closed, and the pages have the outcomes of the executed ones in [low, low+W).
type clientState struct {
	name  string
	low   uint64
	lastN uint64 // sequence number of the last execution
	pages pageRing
	grant *request.Grant // that the name has, or had; never changed, only replaced
	leaf  crypto.Digest
}

// client is the entry of one client.
type client struct {
	clientState
	w        uint64   // W
	high     uint64   // one more than the highest executed number
	bytes    int      // of results kept
	keptFrom uint64   // no page below this one keeps a result
	bits     []uint64 // bit x mod W for each executed number x of the window: the pages' sets in one place

	leafIndex int          // in the tree
	unhashed  *clientState // its own or a copy, whose leaf the digest in progress needs; or nil
	clean     bool         // leaf is up to date
	changed   bool         // it is in clientTable.changed
	saved     bool         // the disk has it as it is, or the save in progress has it

	id     uint64 // on disk, 0: none
	onDisk uint64 // low as the disk has it, plus one; 0: the disk does not have it

	version  uint64 // the last one that has a copy of it
	age      uint64 // lastN as ageHeap knows it
	reported uint64 // the last batch whose output has its window
	evicted  bool
	granted  bool // its name has a grant, or had one
}

// appendHead appends what begins a client's digest, its piece, and its value on disk.
func (c *clientState) appendHead(b []byte) []byte {
	b = crypto.AppendString(b, c.name)
	return crypto.AppendU64(crypto.AppendU64(b, c.low), c.lastN)
}

func newClient(name string, w uint64) *client {
	state := clientState{name: name, pages: make(pageRing, w/pageSize+1)}
	return &client{clientState: state, w: w, bits: make([]uint64, w/pageSize)}
}

// writablePage returns the page of number x, which is in the window, for a change. The
// ring may have an older page in its place: that one is below the window.
func (c *client) writablePage(x uint64) *page {
	index := x / pageSize
	p := &c.pages[index%uint64(len(c.pages))]
	switch {
	case *p == nil:
		*p = &page{version: c.version}
	case (*p).version != c.version: // a copy of the client has it, and must stay as it is
		q := **p
		q.version, q.shared, q.bufShared = c.version, uint8(len(q.replies)), true
		*p = &q
	}
	(*p).index, (*p).clean, (*p).saved = index, false, false
	return *p
}

// bitsOf returns the word of bits for a page.
func (c *client) bitsOf(index uint64) *uint64 { return &c.bits[index%uint64(len(c.bits))] }

func (c *client) executed(x uint64) bool {
	return x >= c.low && x < c.low+c.w && *c.bitsOf(x / pageSize)&(1<<(x%pageSize)) != 0
}

// reply returns the outcome of an executed number.
func (c *client) reply(x uint64) *reply { return c.pages.find(x / pageSize).reply(x % pageSize) }

// admit applies rules 1 to 3 to number x under session: it reports whether x is to be
// executed, at n, and writes its outcome to r, which must be zero.
func (c *client) admit(x, session, n uint64, r *request.Result) (run bool) {
	switch {
	case x < c.low:
		r.Number, r.Status = x, request.StatusExpired
		return false
	case c.executed(x):
		*r = c.outcome(x, session)
		return false
	case x >= c.low+c.w:
		c.slide(x - c.w + 1)
	}
	r.N, r.Number, r.Status = n, x, request.StatusOK
	return true
}

// outcome returns the outcome of executed number x for a request under session. It copies the value.
func (c *client) outcome(x, session uint64) request.Result {
	s := c.reply(x)
	if s.session != session {
		return request.Result{N: s.n, Number: x, Status: request.StatusRejected}
	}
	r := request.Result{N: s.n, Number: x, Status: s.status, Tombstone: s.tombstone}
	value := c.pages.find(x / pageSize).value(x % pageSize)
	if s.tombstone {
		copy(r.Digest[:], value)
		r.Size = binary.BigEndian.Uint64(value[len(r.Digest):])
	} else {
		r.Value = bytes.Clone(value)
	}
	return r
}

// slide closes all numbers below low.
func (c *client) slide(low uint64) {
	for i := c.low / pageSize; i < c.low/pageSize+uint64(len(c.pages)) && i*pageSize < low; i++ {
		below := min(low-i*pageSize, pageSize)
		if c.pages.find(i) != nil {
			c.bytes -= c.writablePage(i * pageSize).removeBelow(below)
		}
		gone := uint64(1)<<below - 1
		if i == c.low/pageSize { // the lower bits of this word belong to the last page
			gone &^= 1<<(c.low%pageSize) - 1
		}
		*c.bitsOf(i) &^= gone
	}
	c.low = low
}

// addReply adds the outcome of x, which is in the window, to its page and to bits.
func (c *client) addReply(x uint64, r reply) {
	c.writablePage(x).mark(x%pageSize, r)
	*c.bitsOf(x / pageSize) |= 1 << (x % pageSize)
	c.high = max(c.high, x+1)
}

// markExecuted notes that x is executed at n before its result is known, so that a
// repetition in the same batch is not executed. index is that of the request in the batch.
func (c *client) markExecuted(x, n, session uint64, status request.Status, index int) {
	c.addReply(x, reply{n: n, session: session, status: status, at: uint32(index)})
	c.lastN, c.clean, c.saved = n, false, false
}

// lowestKept returns page and place of the lowest number whose result is kept. There is one.
func (c *client) lowestKept() (p *page, i uint64) {
	for c.keptFrom = max(c.keptFrom, c.low/pageSize); ; c.keptFrom++ {
		if p := c.pages.find(c.keptFrom); p != nil && p.kept != 0 {
			return c.writablePage(c.keptFrom * pageSize), uint64(bits.TrailingZeros64(p.kept))
		}
	}
}
