package clienttable

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// clientState is the replicated state of one client. It covers a window of W request numbers: all numbers below low
// are closed, and the pages hold the outcomes of the executed numbers in [low, low+W).
type clientState struct {
	name  string
	low   uint64
	lastN uint64 // the last batch that executed one of the client's requests
	pages pageRing
	grant *request.Grant // the name's grant, possibly revoked, or nil; replaced but never modified
	leaf  crypto.Digest  // the digest of the fields above, as last computed
}

// A Client is an entry of the client table: a client's replicated state, plus local bookkeeping.
type Client struct {
	clientState
	w        uint64   // the size of the window, W
	high     uint64   // one more than the highest executed number
	bytes    int      // the total size of the results that are kept
	keptFrom uint64   // no results are kept in the pages below this index
	bits     []uint64 // has bit x mod W set for each executed number x in the window, mirroring the pages

	leafIndex int          // the index of the client's leaf in Table.tree
	unhashed  *clientState // the state, current or copied, that the digest in progress has yet to hash, or nil
	clean     bool         // whether leaf is up to date
	changed   bool         // whether the client is in Table.changed
	saved     bool         // whether the current state is on disk or in the save in progress

	id     uint64 // the client's id on disk, or 0 if it has none yet
	onDisk uint64 // the value of low on disk, plus one; 0 if the client is not on disk

	version  uint64 // the table's version when the client was last copied or was created
	age      uint64 // the value of lastN by which ageHeap orders the client; may be out of date
	reported uint64 // the last batch whose output included the client's window
	usedUS   int64  // the agreed time of the last batch that opened the client since it was loaded
	evicted  bool
	granted  bool // whether the client's name has or had a grant
}

// appendHead appends the fields that begin a client's digest, its piece in a transfer, and its value on disk.
func (c *clientState) appendHead(b []byte) []byte {
	b = crypto.AppendString(b, c.name)
	b = crypto.AppendU64(b, c.low)
	return crypto.AppendU64(b, c.lastN)
}

func newClient(name string, w uint64) *Client {
	state := clientState{name: name, pages: make(pageRing, w/PageSize+1)}
	return &Client{clientState: state, w: w, bits: make([]uint64, w/PageSize)}
}

// Name returns the client's id.
func (c *Client) Name() string { return c.name }

// Leaf returns the digest of a client that has just been decoded or loaded.
func (c *Client) Leaf() crypto.Digest { return c.leaf }

// writablePage returns the page for number x, ready to be modified. x must be in the window. If the page's slot in
// the ring holds an older page, that page is below the window and is reused.
func (c *Client) writablePage(x uint64) *page {
	index := x / PageSize
	slot := &c.pages[index%uint64(len(c.pages))]
	switch {
	case *slot == nil:
		*slot = &page{version: c.version}
	case (*slot).version != c.version:
		// A copy of the client shares the page, so it must not be modified. Only the struct is copied here. The
		// replies and results stay shared until a change would overwrite them.
		own := **slot
		own.version = c.version
		own.shared = uint8(len(own.replies))
		own.bufShared = true
		*slot = &own
	}

	p := *slot
	p.index = index
	p.clean = false
	p.saved = false
	return p
}

// bitsOf returns the word of c.bits for the page with the given index.
func (c *Client) bitsOf(index uint64) *uint64 { return &c.bits[index%uint64(len(c.bits))] }

// executed reports whether x is in the window and has been executed.
func (c *Client) executed(x uint64) bool {
	return x >= c.low && x < c.low+c.w && *c.bitsOf(x / PageSize)&(1<<(x%PageSize)) != 0
}

// reply returns the outcome of an executed number.
func (c *Client) reply(x uint64) *reply { return c.pages.find(x / PageSize).reply(x % PageSize) }

// Admit applies rules 1 to 3 of protocol.md section 4.7 to request number x in the given session. It reports
// whether x should be executed in batch n, and writes the outcome to r, which must be zero.
func (c *Client) Admit(x, session, n uint64, r *request.Result) (run bool) {
	switch {
	case x < c.low:
		// The table no longer knows whether x was executed, so executing it now might be the second time.
		r.Number = x
		r.Status = request.StatusExpired
		return false
	case c.executed(x):
		*r = c.outcome(x, session)
		return false
	case x >= c.low+c.w:
		// The window moves just far enough to hold x. The numbers that it leaves are closed, executed or not.
		c.slide(x - c.w + 1)
	}

	r.N = n
	r.Number = x
	r.Status = request.StatusOK
	return true
}

// outcome returns the outcome of executed number x, as seen by a request in the given session. It copies the value.
func (c *Client) outcome(x, session uint64) request.Result {
	stored := c.reply(x)
	if stored.session != session {
		// Another session has used the number, so the stored result belongs to a different request.
		return request.Result{N: stored.n, Number: x, Status: request.StatusRejected}
	}

	r := request.Result{N: stored.n, Number: x, Status: stored.status, Tombstone: stored.tombstone}
	value := c.pages.find(x / PageSize).value(x % PageSize)
	if stored.tombstone {
		copy(r.Digest[:], value)
		r.Size = binary.BigEndian.Uint64(value[len(r.Digest):])
	} else {
		r.Value = bytes.Clone(value)
	}
	return r
}

// slide closes all numbers below low.
func (c *Client) slide(low uint64) {
	// However far the window jumps, only the pages of the old window can hold anything.
	first := c.low / PageSize
	for i := first; i < first+uint64(len(c.pages)) && i*PageSize < low; i++ {
		below := min(low-i*PageSize, PageSize)
		if c.pages.find(i) != nil {
			c.bytes -= c.writablePage(i * PageSize).removeBelow(below)
		}

		gone := uint64(1)<<below - 1
		if i == first {
			// The bits wrap around, so the lower ones of this word belong to the window's last page.
			gone &^= 1<<(c.low%PageSize) - 1
		}
		*c.bitsOf(i) &^= gone
	}
	c.low = low
}

// addReply records the outcome of x in its page and in c.bits. x must be in the window.
func (c *Client) addReply(x uint64, r reply) {
	c.writablePage(x).mark(x%PageSize, r)
	*c.bitsOf(x / PageSize) |= 1 << (x % PageSize)
	c.high = max(c.high, x+1)
}

// MarkExecuted records that batch n executes x, before the result is known, so that a duplicate in the same batch is
// not executed again. index is the request's position in the batch.
func (c *Client) MarkExecuted(x, n, session uint64, status request.Status, index int) {
	c.addReply(x, reply{n: n, session: session, status: status, at: uint32(index)})
	c.lastN = n
	c.clean = false
	c.saved = false
}

// IndexInBatch returns the index that was passed to MarkExecuted for x. It is valid until the result of x is stored.
func (c *Client) IndexInBatch(x uint64) int { return int(c.reply(x).at) }

// lowestKept returns the page and the position in it of the lowest number whose result is kept. There must be one.
func (c *Client) lowestKept() (p *page, i uint64) {
	for c.keptFrom = max(c.keptFrom, c.low/PageSize); ; c.keptFrom++ {
		if p := c.pages.find(c.keptFrom); p != nil && p.kept != 0 {
			return c.writablePage(c.keptFrom * PageSize), uint64(bits.TrailingZeros64(p.kept))
		}
	}
}
