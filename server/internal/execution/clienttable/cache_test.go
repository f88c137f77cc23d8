package clienttable

import "testing"

func TestRecentKeepsTheNewerOfTwoResultsUnderOneNumber(t *testing.T) {
	// A client was evicted, came back, and used its number again.
	r := resultCache{limit: 2 * (resultOverhead + 10), results: map[resultKey]*recentResult{}}
	r.add("a", 1, 7, 10, []byte("before"))
	r.add("a", 1, 7, 20, []byte("behind"))
	r.add("b", 1, 7, 30, []byte("pushes"))
	if v, ok := r.find("a", 1, 7, 20); !ok || string(v) != "behind" {
		t.Errorf("find = %q, %v, want the newer result", v, ok)
	}
	if r.bytes > r.limit || len(r.order) != 2 {
		t.Errorf("the cache holds %d results in %d bytes, want 2 results in at most %d", len(r.order), r.bytes, r.limit)
	}
}

func TestTheResultCacheAnswersForOnlyOneExecution(t *testing.T) {
	r := resultCache{limit: resultOverhead + 10, results: map[resultKey]*recentResult{}}
	r.add("a", 1, 7, 10, []byte("small"))
	// This result is too large to cache, and must not be confused with the older one.
	r.add("a", 1, 7, 20, []byte("larger than the whole cache"))
	for _, c := range []struct {
		client             string
		number, session, n uint64
		want               bool
	}{
		{"a", 1, 7, 10, true}, {"a", 1, 7, 20, false}, {"a", 1, 8, 10, false}, {"a", 2, 7, 10, false}, {"b", 1, 7, 10, false},
	} {
		if _, ok := r.find(c.client, c.number, c.session, c.n); ok != c.want {
			t.Errorf("%s %d, session %d, n %d: found %v, want %v", c.client, c.number, c.session, c.n, ok, c.want)
		}
	}
}

func TestTheResultCacheIsBounded(t *testing.T) {
	l := newLab(t, func(c *Config) { c.ResultCache = 2000 })
	for x := range uint64(3000) {
		l.one("a", x, text(500))
		if l.cache.bytes > 2000 {
			t.Fatalf("the cache has %d bytes, want at most 2000", l.cache.bytes)
		}
	}
	if held := len(l.cache.results); held != 2 || cap(l.cache.order) > 2*1024+2 {
		t.Fatalf("the cache has %d results and a queue of %d, want 2 results and little slack", held, cap(l.cache.order))
	}
}
