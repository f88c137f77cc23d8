package feed

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

const testBatches = 12

// trueLog returns the entries of a log in which batch n has n%3 operations.
func trueLog() (log []Entry) {
	for n := uint64(1); n <= testBatches; n++ {
		for i := range uint32(n % 3) {
			at := Position{n, i}
			log = append(log, Entry{Position: at, Client: "c", Op: []byte("op " + at.String()), Value: []byte(at.String())})
		}
	}
	return log
}

// A copyOfLog says what one replica sends. It lacks the batches below first, and the results below firstResult.
type copyOfLog struct {
	first, firstResult uint64
	falsify            func(*Page) // falsify is nil for a correct replica.
}

// pages cuts the replica's copy into pages of random lengths.
func (c copyOfLog) pages(rnd *rand.Rand) (pages []Page) {
	for at := First; at.Batch <= testBatches; at = pages[len(pages)-1].Next {
		p := Page{From: at, Next: Position{Batch: c.first}, Gap: true}
		if at.Batch >= c.first {
			p = Page{From: at, Next: Position{Batch: min(at.Batch+1+rnd.Uint64N(3), testBatches+1)}}
		}
		for _, e := range trueLog() {
			if !p.Gap && !e.Before(at) && e.Before(p.Next) {
				if e.Batch < c.firstResult {
					e.Value, e.NoResult = nil, true
				}
				p.Entries = append(p.Entries, e)
			}
		}
		if c.falsify != nil {
			c.falsify(&p)
		}
		pages = append(pages, p)
	}
	return pages
}

// merge feeds the pages of the replicas to a merger in a random order. It gives up on the silent replicas, whose copies
// are nil, only when nothing else is left to do. waits is the number of times that it gave up.
func merge(t *testing.T, rnd *rand.Rand, copies []*copyOfLog) (got []Entry, gaps []Position, waits int) {
	t.Helper()
	m, queues := NewMerger(quorum.Everybody(len(copies)), First), make([][]Page, len(copies))
	for i, c := range copies {
		if c != nil {
			queues[i] = c.pages(rnd)
		}
	}
	for at := First; at.Batch <= testBatches; {
		if p, ok := m.Next(); ok {
			if err := p.Check(); err != nil || p.From != at {
				t.Fatalf("want a valid page from %v, got %+v (error: %v)", at, p, err)
			}
			for i := range m.outvoted.All() {
				if copies[i].falsify == nil {
					t.Fatalf("the correct replica %d is blamed at %v", i, at)
				}
			}
			if p.Gap {
				gaps = append(gaps, p.From, p.Next)
			}
			got, at = append(got, p.Entries...), p.Next
			continue
		}
		ready := slices.DeleteFunc(rnd.Perm(len(copies)), func(i int) bool { return !m.Needs(i) || len(queues[i]) == 0 })
		switch {
		case len(ready) > 0:
			i := ready[0]
			m.Add(i, queues[i][0])
			queues[i] = queues[i][1:]
		case m.Stragglers() != 0:
			m.Excuse(m.excused | m.Stragglers())
			waits++
		default:
			t.Fatalf("the merger is stuck at %v", at)
		}
	}
	return got, gaps, waits
}

func eachEntry(f func(*Entry)) func(*Page) {
	return func(p *Page) {
		for i := range p.Entries {
			f(&p.Entries[i])
		}
	}
}

var liars = map[string]*copyOfLog{
	"is silent":            nil,
	"drops entries":        {falsify: func(p *Page) { p.Entries = nil }},
	"changes operations":   {falsify: eachEntry(func(e *Entry) { e.Op = []byte("forged") })},
	"changes results":      {falsify: eachEntry(func(e *Entry) { e.Value = []byte("forged") })},
	"changes times":        {falsify: eachEntry(func(e *Entry) { e.TimeUS++ })},
	"denies the results":   {firstResult: testBatches + 1},
	"denies the batches":   {first: 1 << 60},
	"skips to the future":  {falsify: func(p *Page) { p.Entries, p.Next = nil, Position{Batch: 1 << 60} }},
	"omits all the values": {falsify: eachEntry(func(e *Entry) { e.Value, e.Size = nil, 1<<30 })},
	"adds entries": {falsify: func(p *Page) {
		last := p.Next.Batch - 1
		p.Entries = append(p.Entries, Entry{Position: Position{last, uint32(last % 3)}, Client: "c"})
	}},
}

func TestAFalsePageIsHeldAgainstItsSender(t *testing.T) {
	for name, liar := range liars {
		if liar == nil || liar.falsify == nil {
			continue
		}
		m := NewMerger(quorum.Everybody(4), First)
		for i, c := range []*copyOfLog{liar, {}, {}} {
			m.Add(i, c.pages(rand.New(rand.NewPCG(1, 1)))[0])
		}
		if m.Next(); m.outvoted != quorum.SetOf(0) {
			t.Errorf("a liar that %s: the set %b is blamed, want only replica 0", name, m.outvoted)
		}
	}
}

func TestLiarsNeitherChangeNorDelayAFeed(t *testing.T) {
	for name, liar := range liars {
		for seed := range uint64(longtest.Pick(20, 2000)) {
			n := []int{4, 5, 7}[seed%3]
			copies := slices.Repeat([]*copyOfLog{{}}, n)
			for i := range protocol.WeakQuorum(n) - 1 {
				copies[i] = liar
			}
			got, gaps, waits := merge(t, rand.New(rand.NewPCG(seed, 1)), copies)
			if !reflect.DeepEqual(got, trueLog()) || gaps != nil || waits > 0 {
				t.Fatalf("a liar that %s, seed %d: wrong outcome, with %d waits, gaps %v and entries %v",
					name, seed, waits, gaps, got)
			}
		}
	}
}

// One correct replica has lost a part of the feed. Together with a liar, that makes f+1 replicas that report it as
// missing.
func TestALiarCannotHideWhatTwoCorrectReplicasHave(t *testing.T) {
	for name, liar := range liars {
		for seed := range uint64(longtest.Pick(20, 2000)) {
			lacking := []*copyOfLog{{first: 8}, {firstResult: 8}}[seed%2]
			got, gaps, waits := merge(t, rand.New(rand.NewPCG(seed, 2)), []*copyOfLog{liar, lacking, {}, {}})
			if !reflect.DeepEqual(got, trueLog()) || gaps != nil || waits > 0 {
				t.Fatalf("a liar that %s, seed %d: wrong outcome, with %d waits, gaps %v and entries %v",
					name, seed, waits, gaps, got)
			}
		}
	}
}

func TestWhatTooFewReplicasHaveIsMarked(t *testing.T) {
	for name, test := range map[string]struct {
		copies             []*copyOfLog
		first, firstResult uint64
		waits              int
	}{
		"all have trimmed": {[]*copyOfLog{{first: 3}, {first: 5}, {first: 9}, {first: 9}}, 5, 0, 0},
		"a liar claims a longer gap": {
			[]*copyOfLog{{first: 5}, {first: 5}, {first: 9}, {first: 1 << 60}}, 5, 0, 0},
		"all were upgraded": {
			[]*copyOfLog{{firstResult: 4}, {firstResult: 5}, {firstResult: 8}, {firstResult: 8}}, 0, 5, 0},
		"all were upgraded, and one is down": {
			[]*copyOfLog{{firstResult: 8}, {firstResult: 8}, {firstResult: 8}, nil}, 0, 8, 0},
		"one has results, and one is down": {[]*copyOfLog{{}, {firstResult: 8}, {firstResult: 8}, nil}, 0, 8, 1},
		"one has batches, and one is down": {[]*copyOfLog{{}, {first: 8}, {first: 8}, nil}, 8, 0, 1},
	} {
		want := slices.DeleteFunc(trueLog(), func(e Entry) bool { return e.Batch < test.first })
		for i := range want {
			if want[i].Batch < test.firstResult {
				want[i].Value, want[i].NoResult = nil, true
			}
		}
		for seed := range uint64(longtest.Pick(20, 2000)) {
			got, gaps, waits := merge(t, rand.New(rand.NewPCG(seed, 3)), test.copies)
			covered := test.first == 0 && gaps == nil ||
				len(gaps) > 0 && gaps[0] == First && gaps[len(gaps)-1].Batch == test.first
			if !reflect.DeepEqual(got, want) || !covered || waits != test.waits {
				t.Fatalf("%s, seed %d: wrong outcome, with %d waits, gaps %v and entries %v", name, seed, waits, gaps, got)
			}
		}
	}
}

func TestMalformedPagesAreRefused(t *testing.T) {
	from, next := Position{2, 1}, Position{Batch: 4}
	at := func(list ...Position) (entries []Entry) {
		for _, p := range list {
			entries = append(entries, Entry{Position: p})
		}
		return entries
	}
	for name, p := range map[string]Page{
		"no progress":          {From: from, Next: from},
		"a gap with entries":   {From: from, Next: next, Gap: true, Entries: at(from)},
		"a gap within a batch": {From: from, Next: from.Next(), Gap: true},
		"an entry too early":   {From: from, Next: next, Entries: at(Position{Batch: 2})},
		"an entry too late":    {From: from, Next: next, Entries: at(next)},
		"the same entry twice": {From: from, Next: next, Entries: at(from, from)},
		"entries out of order": {From: from, Next: next, Entries: at(from.Next(), from)},
	} {
		if p.Check() == nil {
			t.Errorf("Check accepted a page with %s", name)
		}
	}
}

func TestPositionsAreParsedAsPeopleWriteThem(t *testing.T) {
	for text, want := range map[string]string{
		"12": "12.0", " 12.3\n": "12.3", "012.03": "12.3", "0": "0.0",
		"": "", "12.": "", ".3": "", "-1": "", "1.2.3": "", "1.4294967296": "", "latest": "",
	} {
		p, err := ParsePosition(text)
		if got := fmt.Sprint(p); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("ParsePosition(%q) = %s, %v; want %q", text, got, err, want)
		}
	}
}
