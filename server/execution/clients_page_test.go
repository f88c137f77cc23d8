package execution

import (
	"math/rand/v2"
	"testing"
)

func TestPagesReclaimTheSpaceOfClosedAndTombstonedResults(t *testing.T) {
	l := newLab(t, &echo{}, func(c *Config) { c.MaxCachedResult, c.ReplyBytes, c.ResultCache = 2000, 8000, 0 })
	rnd := rand.New(rand.NewPCG(5, 5))
	c, pages := (*client)(nil), l.cfg.ClientWindow/pageSize+1
	limit := 2*(l.cfg.ReplyBytes+l.cfg.ClientWindow*tombstoneSize) +
		pages*(keepBuffer+compactAbove) + l.cfg.MaxCachedResult
	for x := range uint64(5000) {
		l.one("a", 1, x+rnd.Uint64N(20), text(rnd.IntN(2000)*rnd.IntN(2)))
		c = l.clients.byName["a"]
		size, live := 0, 0
		for _, p := range c.pages {
			if p != nil {
				size, live = size+cap(p.buf), live+int(p.live)
			}
		}
		maxLive := l.cfg.ReplyBytes + l.cfg.ClientWindow*tombstoneSize
		if size > 2*limit || live > maxLive || c.bytes > l.cfg.ReplyBytes {
			t.Fatalf("after request %d, the buffers have %d bytes, of which %d are in use and %d are results; "+
				"want at most %d, %d and %d", x, size, live, c.bytes, 2*limit, maxLive, l.cfg.ReplyBytes)
		}
	}
	for _, p := range c.pages {
		p.removeBelow(pageSize)
		if p.live != 0 || cap(p.buf) > keepBuffer || p.set != 0 || p.kept != 0 {
			t.Fatalf("an empty page has a buffer of %d bytes with %d in use, want a small unused one", cap(p.buf), p.live)
		}
	}
}
