package clienttable

import "github.com/pbft-go/pbft/crypto"

// maxPagesBytes bounds the buffer of a pageHasher: once it holds this many bytes, it hashes them without waiting
// for more pages.
const maxPagesBytes = 256 << 10

// pageHasher collects pages and hashes them in groups, because the processor can compute several hashes at once.
type pageHasher struct {
	pages []*page
	ends  []int // the offset in buf at which each page ends
	buf   []byte
}

// add queues the changed pages of a client. Their digests are valid after the next flush.
func (h *pageHasher) add(c crypto.ClusterID, ring pageRing) {
	for _, p := range ring {
		if !p.needsDigest() {
			continue
		}

		h.buf = p.append(h.buf)
		h.pages = append(h.pages, p)
		h.ends = append(h.ends, len(h.buf))
		if len(h.pages) == crypto.HashesAtOnce || len(h.buf) >= maxPagesBytes {
			h.flush(c)
		}
	}
}

// flush hashes the queued pages.
func (h *pageHasher) flush(c crypto.ClusterID) {
	if len(h.pages) == 0 {
		return
	}

	var bodies [crypto.HashesAtOnce][]byte
	var sums [crypto.HashesAtOnce]crypto.Digest
	start := 0
	for i, end := range h.ends {
		bodies[i] = h.buf[start:end]
		start = end
	}

	c.HashAll(crypto.TagClientPage, sums[:], nil, bodies[:len(h.pages)])
	for i, p := range h.pages {
		p.digest = sums[i]
		p.clean = true
	}

	h.pages = emptied(h.pages)
	h.ends = h.ends[:0]
	h.buf = h.buf[:0]
}
