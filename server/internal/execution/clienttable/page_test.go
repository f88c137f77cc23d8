package clienttable

import (
	"math/bits"
	"math/rand/v2"
	"testing"
)

func TestPagesReclaimTheSpaceOfClosedAndTombstonedResults(t *testing.T) {
	l := newLab(t, func(c *Config) { c.MaxCachedResult, c.ReplyBytes, c.ResultCache = 2000, 8000, 0 })
	rnd := rand.New(rand.NewPCG(5, 5))
	c, pages := (*Client)(nil), l.cfg.ClientWindow/PageSize+1
	limit := 2*(l.cfg.ReplyBytes+l.cfg.ClientWindow*tombstoneSize) +
		pages*(keepBuffer+compactAbove) + l.cfg.MaxCachedResult
	for x := range uint64(5000) {
		l.one("a", x+rnd.Uint64N(20), text(rnd.IntN(2000)*rnd.IntN(2)))
		c = l.byName["a"]
		size, live, kept := 0, 0, 0
		for _, p := range c.pages {
			if p != nil {
				size, live = size+cap(p.buf), live+int(p.live)
				for left := p.kept; left != 0; left &= left - 1 {
					kept += len(p.value(uint64(bits.TrailingZeros64(left))))
				}
			}
		}
		if c.bytes != kept {
			t.Fatalf("after request %d, the client counts %d bytes of results, but has %d", x, c.bytes, kept)
		}
		maxLive := l.cfg.ReplyBytes + l.cfg.ClientWindow*tombstoneSize
		if size > 2*limit || live > maxLive || c.bytes > l.cfg.ReplyBytes {
			t.Fatalf("after request %d, the buffers have %d bytes, of which %d are in use and %d are results; "+
				"want at most %d, %d and %d", x, size, live, c.bytes, 2*limit, maxLive, l.cfg.ReplyBytes)
		}
	}
	for _, p := range c.pages {
		p.removeBelow(PageSize)
		if p.live != 0 || cap(p.buf) > keepBuffer || p.set != 0 || p.kept != 0 {
			t.Fatalf("an empty page has a buffer of %d bytes with %d in use, want a small unused one", cap(p.buf), p.live)
		}
	}
}
