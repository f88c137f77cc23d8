package epochproof

import (
	"errors"
	"fmt"
)

const (
	// PageBytes is the maximum total size of the proofs in one message, unless a single proof is larger. A proof
	// takes about 3 KiB with four replicas, and up to 80 KiB with 64.
	PageBytes = 256 << 10

	// MaxChainBytes bounds how much of a chain is accepted from one source at a time.
	MaxChainBytes = 16 << 20
)

// Page encodes the first proofs of the chain, as many as fit into one message. It reports
// whether more proofs follow.
func (c Chain) Page() (proofs [][]byte, more bool) {
	size := 0
	for _, m := range c {
		b := m.Append(nil)
		size += len(b)
		if size > PageBytes && len(proofs) > 0 {
			return proofs, true
		}
		proofs = append(proofs, b)
	}
	return proofs, false
}

// Collect fetches the proofs of the epochs later than after, page by page. It does not verify them. A chain
// that exceeds MaxChainBytes is cut short; the caller can follow what it received and then ask again.
func Collect(after uint64, fetch func(after uint64) (proofs [][]byte, more bool, err error)) (Chain, error) {
	var all Chain
	for size := 0; size < MaxChainBytes; {
		proofs, more, err := fetch(after)
		if err != nil {
			return nil, err
		}
		page, err := Parse(proofs)
		switch {
		case err != nil:
			return nil, err
		case len(page) == 0 && more:
			return nil, errors.New("a page of proofs is empty, but claims that more follow")
		case len(page) > 0 && page[0].Number() <= after:
			return nil, fmt.Errorf("asked for the proofs after epoch %d, but got the proof of epoch %d", after, page[0].Number())
		}
		all = append(all, page...)
		if !more {
			break
		}
		// Each page counts as at least a full one, so that tiny pages cannot prolong the exchange.
		size += max(PageBytes, bytesOf(proofs))
		after = page.Latest().Number()
	}
	return all, nil
}

func bytesOf(proofs [][]byte) (n int) {
	for _, b := range proofs {
		n += len(b)
	}
	return n
}
