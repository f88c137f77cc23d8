package sim

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// verifier verifies messages as package transport does, but with symbolic signatures. Messages are shared and never
// change, so each is checked only once.
type verifier struct {
	message.Verifier
	keys    *keys
	slots   int
	limits  message.Limits
	known   func(client []byte) bool
	checked map[checkedKey]verdict
	batches map[*message.Batch]*message.Batch // batches caches the re-decoded batches; an invalid one maps to nil.
	changes map[crypto.Digest]*message.ViewChange
}

// checkedKey identifies a verification. It includes the epoch, which determines whose signatures are valid.
type checkedKey struct {
	m     message.Message
	epoch uint64
}

type verdict struct {
	m   message.Message // m is the message to pass to the core, or nil.
	err error           // err says why the message was refused.
}

func newVerifier(p *Plan, params *message.Params, k *keys, known func([]byte) bool) *verifier {
	v := &verifier{
		keys: k, slots: p.slots(), limits: p.Limits, known: known, changes: map[crypto.Digest]*message.ViewChange{},
	}
	v.Verifier = *message.NewVerifier(params)
	v.Check = k.check
	return v
}

// open verifies m for a receiver in the given epoch. It returns the message to pass to the core, or nil, and
// an error if m is invalid. For a proposal with an invalid batch, it returns both a message and an error.
func (w *world) open(m message.Message, epoch uint64) (message.Message, error) {
	d := cached(&w.verifier.checked, checkedKey{m: m, epoch: epoch}, func() verdict {
		return w.verifier.check(m, w.verifierOf(epoch))
	})
	return d.m, d.err
}

// check verifies a message, using the given epoch's verifier for its signatures.
func (v *verifier) check(m message.Message, signatures *message.Verifier) verdict {
	var err error
	switch x := m.(type) {
	case *message.PrePrepare:
		b, err := v.batch(x.Batch)
		return verdict{m: &message.PrePrepare{View: x.View, Batch: b}, err: err} // The core gets nil for an invalid batch.
	case *message.Body:
		body := &message.Body{}
		body.Batch, err = v.batch(x.Batch)
		m = body
	case *message.Relay:
		relay := &message.Relay{Watch: x.Watch, Answer: x.Answer}
		relay.Group, err = v.group(x.Group.Raw)
		m = relay
	case *message.Checkpoint:
		err = signatures.Checkpoint(x)
	case *message.StableCertificate:
		err = signatures.Certificate(&x.Certificate)
	case *message.ViewChange:
		err = signatures.ViewChange(x)
		if err == nil {
			v.changes[x.Digest(clusterID)] = x
		}
	case *message.NewView:
		err = signatures.NewView(x)
	case *message.Status:
		err = checkSize(len(x.Accepted), 0, message.StatusSpan)
	case *message.FetchBody:
		err = checkSize(len(x.Digests), 0, message.MaxFetch)
	case *message.Committed:
		err = checkSize(len(x.Entries), 0, message.MaxCommitted)
	case *message.FetchNodes:
		err = checkSize(len(x.Indexes), 1, message.MaxIndexes)
	case *message.FetchPieces:
		err = checkSize(len(x.Indexes), 1, message.MaxIndexes)
	case *message.Nodes:
		err = checkSize(len(x.Digests), 0, message.MaxNodes)
	case *message.HistoryAnswer:
		err = checkSize(len(x.Data), 0, message.MaxHistory)
	case *message.Piece:
		err = checkSize(len(x.Data), 0, message.MaxFragment)
	}
	if err != nil {
		return verdict{m: nil, err: fmt.Errorf("%T: %w", m, err)}
	}
	return verdict{m: m, err: nil}
}

func checkSize(size, low, high int) error {
	if size < low || size > high {
		return fmt.Errorf("size is %d, but must be between %d and %d", size, low, high)
	}
	return nil
}

// batch decodes a batch afresh from its header and body, because a liar may have set the other fields to anything.
func (v *verifier) batch(b *message.Batch) (*message.Batch, error) {
	if b == nil {
		return nil, errors.New("no batch")
	}
	parsed := cached(&v.batches, b, func() *message.Batch {
		parsed, err := message.ParseBatch(clusterID, v.limits, b.Header, b.Body)
		for i := 0; err == nil && i < len(parsed.Groups); i++ {
			_, err = v.group(parsed.Groups[i].Raw)
		}
		if err != nil {
			return nil
		}
		return parsed
	})
	if parsed == nil {
		return nil, fmt.Errorf("batch %d is invalid", b.Header.N)
	}
	return parsed, nil
}

// group checks a single group by the rules for groups in batches.
func (v *verifier) group(raw []byte) (request.GroupView, error) {
	g, err := request.ParseGroup(raw)
	if err == nil {
		err = v.limits.CheckGroup(&g)
	}
	if r, ok := g.Rejoin(); ok && err == nil {
		if r.Replica >= v.slots || !v.keys.signedByReplica(r.Replica, &g) {
			err = fmt.Errorf("replica %d did not sign its request to rejoin", r.Replica)
		}
		return g, err
	}
	if err == nil && (!v.known(g.Client) || !v.keys.groupSigned(&g)) {
		err = fmt.Errorf("a group from client %q does not have that client's signature", g.Client)
	}
	return g, err
}
