package archive

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// An Audit compares a history with its tree, in one ascending pass. A Prover needs the later batches first, which a
// file or a stream cannot supply. An Audit instead keeps each node until the link of its parent, or the frontier, says
// what the node should be, which takes at most one node of each height. The zero value is ready to use.
type Audit struct {
	// Altered holds the batches that contradict their own link, or whose node is not the one that their parent merged.
	// Whoever alters a batch can recompute the links above it too, so it may be an ancestor that shows up here.
	Altered Ranges
	// Doubted holds those batches, and all that have a link and lie below a wrong node. Any of them may be a false one.
	Doubted Ranges

	open   []branch // open holds the nodes whose parents have yet to come, in ascending order.
	judged Ranges   // judged holds the batches so far that have a link.
}

// A branch is a node, with the batches whose links lead to it.
type branch struct {
	n       uint64
	node    crypto.Digest
	batches Ranges
}

// Add takes the next record. It may lack its body, and there may be gaps.
func (a *Audit) Add(r *Record) {
	if !r.Parts.Has(Proof) {
		return
	}

	n := r.Header.N
	a.judged.Add(Range{First: n, Last: n})
	if r.contradictsLink() {
		a.Altered = a.Altered.Union(Span(n, n))
		a.Doubted = a.Doubted.Union(Span(n, n))
	}

	step := r.Step()
	var below Ranges
	for i, peak := range step.Merged {
		below = below.Union(a.settle(step.child(i), peak))
	}
	below.Add(Range{First: n, Last: n})

	a.open = slices.DeleteFunc(a.open, func(b branch) bool { return Parent(b.n) <= n })
	a.open = append(a.open, branch{n: n, node: step.node(), batches: below})
}

// settle compares node n, if the audit has it, with what it should be. If they match, it returns the node's batches.
func (a *Audit) settle(n uint64, want crypto.Digest) Ranges {
	i := slices.IndexFunc(a.open, func(b branch) bool { return b.n == n })
	switch {
	case i < 0:
		return nil
	case a.open[i].node != want:
		// This includes the batches that a gap has cut off from the node, since they are no likelier to be true.
		below := Span(n-1<<Height(n)+1, n)
		a.Altered = a.Altered.Union(Span(n, n))
		a.Doubted = a.Doubted.Union(a.judged.Intersect(below))
		return nil
	}
	return a.open[i].batches
}

// Finish compares the remaining nodes with the peaks of the tree, which must not end before the last record. It returns
// the batches whose links are proved. Record.Covered says which of their parts that proves.
func (a *Audit) Finish(tree *crypto.Frontier) (linked Ranges) {
	n := tree.Size
	for _, peak := range slices.Backward(tree.Peaks) {
		linked = linked.Union(a.settle(n, peak))
		n &= n - 1
	}

	a.open = nil
	a.judged = nil
	return linked
}

// contradictsLink reports whether the outcomes, results or events of a record are certainly not those for which its
// link was made.
func (r *Record) contradictsLink() bool {
	switch {
	case !r.Parts.Has(Results):
		return false
	case !r.Link.Outputs.IsZero():
		return r.Parts.Has(Events) && r.Covered(nil) == 0
	case r.Body == nil && !r.Null:
		return false
	}

	batch, err := r.Parse()
	return err != nil || r.contradictsReplies(batch)
}

// contradictsReplies is like contradictsLink, for a leaf that covers only the reply blocks. A correct record may lack
// some of what they contained, and then proves nothing either way.
func (r *Record) contradictsReplies(b *message.Batch) bool {
	for it := range r.Items(b) {
		if !it.Known || (it.Applied() && it.Result.Tombstone) {
			return false
		}
	}

	root, _ := r.resultsRoot(b, r.Link.Answers)
	return root != r.Link.ResultsRoot
}
