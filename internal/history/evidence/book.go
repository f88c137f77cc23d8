// Package evidence records which replicas have contradicted what was agreed, and verifies the signed evidence against
// them. Clients and replicas both use it. docs/internals/answers.md gives the rules.
//
// An observer counts only what no correct replica can have sent, whatever f faulty ones do. It can therefore trust its
// own counts. Anybody else needs the word of f+1 voters, or an exhibit.
package evidence

import (
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// These are the kinds of dissent. Each completes the phrase "has sent false".
const (
	Results     = "results"
	Proposals   = "proposals"
	Votes       = "votes"
	Checkpoints = "checkpoints"
	Views       = "views"
	State       = "state"
	Pages       = "pages"
	Messages    = "messages"
)

// Kinds lists all kinds of dissent.
var Kinds = []string{Results, Proposals, Votes, Checkpoints, Views, State, Pages, Messages}

// A Member identifies a replica. It includes the key, so that a successor does not inherit the blame.
type Member struct {
	Index int
	Key   string // Key is empty if the replicas have no keys.
}

// A book keeps one exhibit for each member and subject, and drops the oldest beyond MaxExhibits. Only view changes can
// exceed SmallExhibit bytes. Those are refused once the book has maxBytes, so they cannot crowd out the others.
const (
	MaxExhibits  = 256
	SmallExhibit = 16 << 10
	maxBytes     = 8 << 20
)

// A Book holds one observer's counts and exhibits. The zero value is empty. It is safe for concurrent use.
type Book struct {
	mu       sync.Mutex
	counts   map[charge]uint64
	exhibits []*pbftv1.Exhibit
}

type charge struct {
	Member
	kind string
}

// Note counts one case of dissent. It reports whether to log it, which is the case whenever the count has doubled.
func (b *Book) Note(m Member, kind string) (count uint64, log bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.counts == nil {
		b.counts = make(map[charge]uint64)
	}
	count = b.counts[charge{Member: m, kind: kind}] + 1
	b.counts[charge{Member: m, kind: kind}] = count
	return count, count&(count-1) == 0
}

// Count returns how often a member has dissented in one way. A nil book is empty.
func (b *Book) Count(m Member, kind string) uint64 {
	if b == nil {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.counts[charge{Member: m, kind: kind}]
}

// Clear empties the book.
func (b *Book) Clear() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.counts = nil
	b.exhibits = nil
}

// Keep adds an exhibit that the caller has verified. It reports false if the exhibit adds nothing or does not fit.
func (b *Book) Keep(x *pbftv1.Exhibit) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	total := 0
	size := proto.Size(x)
	for i, o := range b.exhibits {
		if Accused(o) == Accused(x) && o.GetSubject() == x.GetSubject() {
			smaller := size <= SmallExhibit && proto.Size(o) > SmallExhibit
			if smaller {
				b.exhibits[i] = x
			}
			return smaller
		}
		total += proto.Size(o)
	}
	if size > SmallExhibit && total+size > maxBytes {
		return false
	}
	b.exhibits = append(b.exhibits, x)
	b.exhibits = slices.Delete(b.exhibits, 0, max(len(b.exhibits)-MaxExhibits, 0))
	return true
}

// Exhibits returns the exhibits, oldest first. The caller must not modify them.
func (b *Book) Exhibits() []*pbftv1.Exhibit {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.exhibits)
}

// Describe adds what the book holds against a peer to a status.
func (b *Book) Describe(p *pbftv1.PeerInfo) {
	m := Member{Index: int(p.GetIndex()), Key: p.GetKey()}
	for _, kind := range Kinds {
		if n := b.Count(m, kind); n > 0 {
			p.Dissent = append(p.Dissent, &pbftv1.Counter{Name: kind, Value: n})
		}
	}
	for _, x := range b.Exhibits() {
		switch {
		case Accused(x) != m:
		case KindOf(x) == Views && proto.Size(x) <= SmallExhibit:
			p.Exhibit = x
		case p.GetExhibit() == nil: // Results would disclose requests, and checkpoints are not conclusive.
			p.Exhibit = &pbftv1.Exhibit{Subject: x.GetSubject()}
		}
	}
}
