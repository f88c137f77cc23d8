package replica

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli/demofault"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// A demoLiar tells the lies of "pbftd demo". Package demofault explains why it cannot be switched on in any other
// cluster.
type demoLiar struct {
	replica *Replica
	// twins maps the vote for each batch that was proposed in two versions to the digest of the second version. Only the
	// event loop uses it, and empties it when it reaches maxTwins.
	twins map[message.Prepare]crypto.Digest
	held  heldRequests
}

const maxTwins = 1 << 10

func (l *demoLiar) tells(kind string) bool {
	return testLie() == kind || demofault.Ordered(&l.replica.cluster, kind)
}

// result falsifies a result. In the test build, all liars tell the same lie. In the demo they differ, because the user
// can pass the role on while a request is open, and two equal lies would be believed.
func (l *demoLiar) result(r *request.Result) {
	if l.tells(demofault.Replies) {
		r.Value = []byte("a lie")
		if !lying {
			r.Value = fmt.Appendf(r.Value, " by replica %d", l.replica.o.Index)
		}
	}
}

// reply falsifies the reply to a single request.
func (l *demoLiar) reply(m *message.Reply) { l.result(&m.Result) }

// block falsifies the results that a client gets for a batch.
func (l *demoLiar) block(b *execution.Block) {
	if !l.tells(demofault.Replies) {
		return
	}

	b.Results = slices.Clone(b.Results)
	for i := range b.Results {
		l.result(&b.Results[i])
	}
	b.Digest[0] ^= 1
}

// split reports whether it has dealt with a message in place of the replica. It proposes a second version of each batch
// to one backup, votes for both versions, and withholds its commit. The other two backups then prepare the batch but
// cannot commit it, so the next view has to carry it over.
func (l *demoLiar) split(s consensus.Send) bool {
	if !l.tells(demofault.Split) {
		return false
	}

	r := l.replica
	var usual, odd []message.Message
	switch m := s.Msg.(type) {
	case *message.PrePrepare:
		if l.twins == nil || len(l.twins) >= maxTwins {
			l.twins = make(map[message.Prepare]crypto.Digest)
		}

		h := m.Batch.Header
		h.WallUS++
		twin := message.NewBatch(r.cluster, h, m.Batch.Groups)
		l.twins[message.Prepare{View: m.View, N: h.N, Digest: m.Batch.Digest}] = twin.Digest
		usual = append(usual, m)
		odd = append(odd, &message.PrePrepare{View: m.View, Batch: twin})
	case *message.Prepare:
		digest, ok := l.twins[*m]
		if !ok {
			return false
		}

		// Only the first vote counts, so each backup first gets the one for its own version.
		twin := &message.Prepare{View: m.View, N: m.N, Digest: digest}
		usual = append(usual, m, twin)
		odd = append(odd, twin, m)
	case *message.Commit:
		_, ok := l.twins[message.Prepare(*m)]
		return ok
	default:
		return false
	}

	for _, to := range slices.Backward(r.members()) {
		if to == r.o.Index {
			continue
		}
		if s.To == consensus.Everyone || s.To == to {
			r.transport.Load().Send(message.ReplicaID(to), odd...)
		}
		odd = usual // Only the last backup gets the second version.
	}
	return true
}
