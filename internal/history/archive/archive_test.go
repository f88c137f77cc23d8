package archive

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func TestRangesBehaveLikeSets(t *testing.T) {
	of := func(bits uint32) (s Ranges) {
		for n := range uint64(32) {
			if bits>>n&1 == 1 {
				s.Add(Range{n + 1, n + 1})
			}
		}
		return s
	}
	r := rand.New(rand.NewPCG(1, 1))
	for range 1000 {
		a, b, c := r.Uint32(), r.Uint32()|r.Uint32(), r.Uint32()&r.Uint32()
		for name, pair := range map[string][2]Ranges{
			"union": {of(a).Union(of(b)), of(a | b)}, "intersection": {of(a).Intersect(of(b)), of(a & b)},
			"difference": {of(a).Minus(of(b)), of(a &^ b)},
			"majority":   {InAtLeast(2, []Ranges{of(a), of(b), of(c)}), of(a&b | a&c | b&c)},
		} {
			if !bytes.Equal(pair[0].Append(nil), pair[1].Append(nil)) || !pair[0].Valid() {
				t.Fatalf("the %s of %b, %b and %b is %v, want %v", name, a, b, c, []Range(pair[0]), []Range(pair[1]))
			}
		}
	}
}

// Half of the leaves were appended by a former cluster, as after a restore.
func TestEveryLeafIsProvedByItsAncestorsAlone(t *testing.T) {
	var f crypto.Frontier
	steps := []Step{{}}
	for size := uint64(1); size <= 70; size++ {
		s := Step{Cluster: crypto.ClusterID{byte(size / 35)}, N: size, Leaf: crypto.Digest{byte(size)}}
		s.Merged = f.Clone().Peaks[len(f.Peaks)-Height(size):]
		f.Append(s.Cluster, s.Leaf)
		steps = append(steps, s)
		for _, s := range steps[1:] {
			forged := s
			forged.Leaf[1]++
			path := []Step{forged}
			for n := Parent(s.N); n <= size; n = Parent(n) {
				path = append(path, steps[n])
			}
			if p := NewProver(&f, path); !p.holds(s) || p.holds(forged) {
				t.Fatalf("leaf %d of %d: proved %v, and its forgery %v", s.N, size, p.holds(s), p.holds(forged))
			}
		}
	}
}

func FuzzReadRecord(f *testing.F) {
	cluster := crypto.ClusterID{1}
	op := request.Request{Kind: request.KindOperation, Op: []byte("op"), ClientTime: request.NoClientTime}
	g, err := request.ParseGroup((&request.Group{Client: "a", Session: 1, Requests: []request.Request{op}}).Append(nil))
	if err != nil {
		f.Fatal(err)
	}
	b := message.NewBatch(cluster, message.Header{N: 1}, []request.GroupView{g, g})
	f.Add((&Record{
		Parts: Whole, Cluster: cluster, Header: b.Header, Body: b.Body, Outcomes: []byte{3, 2}, Results: []byte("\x02OK"),
		Link: &Link{Answers: AppendAnswer(nil, 1, &request.Result{N: 1, Value: []byte("OK")})},
	}).Append(nil, cluster))
	f.Fuzz(func(t *testing.T, data []byte) {
		in := crypto.NewReader(data)
		r, err := ReadRecord(&in, cluster)
		if err != nil {
			return
		}
		if again := r.Append(nil, cluster); !bytes.Equal(again, data[:len(data)-in.Len()]) {
			t.Fatalf("the record %x is encoded as %x", data, again)
		}
		if b, err := r.Parse(); err == nil && r.Link != nil {
			r.resultsRoot(b, r.Link.Answers)
		}
	})
}
