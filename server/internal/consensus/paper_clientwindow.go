package consensus

import "github.com/pbft-go/pbft/internal/protocol/request"

// A clientWindow is a copy of a client's entry in the client table. A request number is closed once it has been
// executed or has fallen below the window. The zero value stands for a client that is not in the table.
type clientWindow struct {
	known bool     // known reports whether the client is in the table.
	low   uint64   // low is the start of the window. All lower numbers are closed.
	bits  []uint64 // bits has bit x mod W set for each executed number x in [low, low+W).
}

// set copies the client's entry. There must be W bits.
func (w *clientWindow) set(low uint64, bits []uint64) {
	w.known = true
	w.low = low
	w.bits = append(w.bits[:0], bits...)
}

// closed reports whether a request number has been executed or lies below the window.
func (w *clientWindow) closed(number uint64) bool {
	if !w.known {
		return false
	}
	if number < w.low {
		return true
	}

	// The bits form a ring, so a number above the window would read the bit of a lower one.
	size := 64 * uint64(len(w.bits))
	if number >= w.low+size {
		return false
	}

	x := number % size
	return w.bits[x/64]&(1<<(x%64)) != 0
}

// A groupID identifies a group within a batch.
type groupID struct {
	client    string
	number    uint64 // number is its first open number.
	signature string
}

// advances reports whether g has an open request, and is not a copy of an earlier group in the batch that is being
// counted. Neither the order of the groups nor their overlap must matter, because clients choose their numbers.
func (p *pending) advances(c *client, g *request.GroupView) bool {
	var req request.Request
	for cur := g.Cursor(); cur.Next(&req); {
		if c.closed(req.Number) {
			continue
		}

		// The window does not reflect the batch yet, so a group that the batch repeats would look open each time.
		id := groupID{client: c.id, number: req.Number, signature: string(g.Signature)}
		repeated := p.counted[id]
		p.counted[id] = true
		return !repeated
	}
	return false
}
