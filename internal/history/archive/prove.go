package archive

import (
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Step is a claim about how node N of the history tree was computed.
type Step struct {
	Cluster crypto.ClusterID
	N       uint64
	Leaf    crypto.Digest
	Merged  []crypto.Digest
}

// Step returns the step of a record, which must have a link.
func (r *Record) Step() Step {
	h := &r.Header
	return Step{
		Cluster: r.Cluster,
		N:       h.N,
		Leaf:    r.Link.Leaf(r.Cluster, h.Epoch, h.N, r.Digest(), r.TimeUS),
		Merged:  r.Link.Merged,
	}
}

// Append appends the step's encoding.
func (s Step) Append(b []byte) []byte {
	b = crypto.AppendU64(append(b, s.Cluster[:]...), s.N)
	return appendDigests(append(b, s.Leaf[:]...), s.Merged)
}

// ReadStep decodes a step.
func ReadStep(in *crypto.Reader) Step {
	s := Step{Cluster: crypto.ClusterID(in.Digest()), N: in.U64(), Leaf: in.Digest()}
	s.Merged = readDigests(in, Height(s.N))
	return s
}

func (s Step) node() crypto.Digest {
	node := s.Leaf
	for _, peak := range slices.Backward(s.Merged) {
		node = s.Cluster.Node(peak, node)
	}
	return node
}

// child returns the number of the node that is element i of Merged.
func (s Step) child(i int) uint64 { return s.N - 1<<(len(s.Merged)-1-i) }

// A Prover checks records against the history tree.
type Prover struct {
	nodes   map[uint64]crypto.Digest // nodes holds the nodes that are known to be in the tree, by number.
	doubted map[crypto.Digest]bool   // doubted holds the nodes that the steps place below a wrong one.
}

// NewProver returns a prover that trusts the peaks of f, and every node that the steps connect to them. False steps
// prove nothing. To prove the batches of a range, the steps must include theirs, and those of the last one's ancestors.
// NewProver reorders the steps.
func NewProver(f *crypto.Frontier, steps []Step) Prover {
	p := Prover{nodes: make(map[uint64]crypto.Digest, len(steps)), doubted: make(map[crypto.Digest]bool)}
	n := f.Size
	for _, peak := range slices.Backward(f.Peaks) {
		p.nodes[n] = peak
		n &= n - 1
	}

	slices.SortFunc(steps, func(a, b Step) int { return cmp.Compare(b.N, a.N) })
	for _, s := range steps {
		switch {
		case p.holds(s):
			for i, peak := range s.Merged {
				p.nodes[s.child(i)] = peak
			}
		case p.isInWrongBranch(s):
			for _, peak := range s.Merged {
				p.doubted[peak] = true
			}
		}
	}
	return p
}

func (p Prover) holds(s Step) bool {
	node, ok := p.nodes[s.N]
	return ok && node == s.node()
}

// isInWrongBranch reports whether the node of a step is wrong, or is unknown and lies below a wrong one.
func (p Prover) isInWrongBranch(s Step) bool {
	if node, known := p.nodes[s.N]; known {
		return node != s.node()
	}
	return p.doubted[s.node()]
}

// Prove returns the parts of r that the tree covers. b is the result of r.Parse. If the record's link was a guess and
// turns out to be right, the parts include Proof.
func (p Prover) Prove(r *Record, b *message.Batch) Parts {
	if r.Link == nil || !p.holds(r.Step()) {
		return 0
	}
	return r.Covered(b)
}

// Refutes reports whether the tree shows that a record is false or part of a wrong branch, however many replicas vouch
// for it.
func (p Prover) Refutes(r *Record) bool {
	if !r.Parts.Has(Proof) {
		return false
	}

	step := r.Step()
	return p.isInWrongBranch(step) || (p.holds(step) && r.contradictsLink())
}

// Covered returns the parts of r that are right if its link is. b is the result of r.Parse.
func (r *Record) Covered(b *message.Batch) Parts {
	link := r.Link
	if link.Outputs.IsZero() {
		if root, ok := r.resultsRoot(b, link.Answers); ok && root == link.ResultsRoot {
			return Whole &^ (1 << Events)
		}
	} else if link.Outputs == OutputsDigest(r.Cluster, r.Outcomes, r.Results, r.Events, link.Answers) {
		return Whole
	}
	return 0
}

type (
	session struct {
		client string
		id     uint64
	}
	numbered struct {
		client string
		number uint64
	}
)

// resultsRoot recomputes the root of the batch's reply blocks, which is all that an older leaf says about the batch's
// execution. The blocks do not record which requests were executed, so ok is false unless the record's outcomes are the
// only ones that lead to this root.
func (r *Record) resultsRoot(b *message.Batch, answers []byte) (root crypto.Digest, ok bool) {
	var order []session
	blocks := make(map[session][]byte)
	skipped := make(map[session]bool)
	used := make(map[numbered]bool)
	ok = true
	complete := r.walk(b, answers, func(it *Item) bool {
		s := session{client: string(it.Group.Client), id: it.Group.Session}
		res := &it.Result
		if !it.Known { // Only the requests of a skipped group have no result.
			skipped[s] = true
			return !it.Executed && res.Status == request.StatusRejected
		}
		if blocks[s] == nil {
			order = append(order, s)
		}
		blocks[s] = request.AppendResult(blocks[s], s.id, res)
		id := numbered{client: s.client, number: it.Number}
		first := res.Status == request.StatusOK && res.N == r.Header.N && !used[id]
		used[id] = used[id] || first
		ok = ok && it.Executed == (first && !it.retired())
		return true
	})
	leaves := make([]crypto.Digest, len(order))
	for i, s := range order {
		ok = ok && !skipped[s] // Otherwise the block could belong to either of the session's groups.
		leaves[i] = request.ResultLeaf(r.Cluster, []byte(s.client), s.id, request.BlockDigest(r.Cluster, blocks[s]))
	}
	return r.Cluster.MerkleRoot(leaves), ok && complete
}

// retired reports whether the request gave its client id back, in which case the application did not see it.
func (it *Item) retired() bool {
	return it.Retires() &&
		(string(it.Result.Value) == rules.Retired.With() || string(it.Result.Value) == rules.RetiredButKept.With())
}
