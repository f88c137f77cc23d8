package gateway

import (
	"cmp"
	"slices"
	"sync"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/server/message"
)

// A page takes its signers' time away from the writers, and needs only f+1 signatures. A replica therefore asks only f
// peers at first. It expects them to take twice as long as it does itself, plus a round trip.

const (
	// promptSlack is how much longer a peer may take without losing its place. It bounds the delay that a faulty peer can
	// add to every page.
	promptSlack = 10 * time.Millisecond
	// hedgeSlack is how much longer it may take before all the others are asked too.
	hedgeSlack = 100 * time.Millisecond
)

// isCostly reports whether a question is about a page that is expected to need only f+1 signatures.
func isCostly(q *message.FetchSignature) bool {
	subject := pbftv1.Subject(q.Subject)
	hasEntries := signedanswer.Feeds[subject] != 0 && q.Batch > 0
	return hasEntries || subject == pbftv1.Subject_SUBJECT_STATE
}

// A signerRanking orders the peers by how long ago they last failed to sign in time. It keeps to the same ones while
// they do well, because those have already begun to watch the prefixes and to keep the recent past. It is safe for
// concurrent use.
type signerRanking struct {
	mu       sync.Mutex
	failures uint64
	failedAs [protocol.MaxReplicas]uint64 // failedAs holds the value of failures after each peer's last one.
}

// order returns the members, best first. Among equals, those that follow self come first, which spreads the work.
func (r *signerRanking) order(members []int, self int) []int {
	distance := func(peer int) int { return (peer - self + protocol.MaxReplicas) % protocol.MaxReplicas }

	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.SortedFunc(slices.Values(members), func(a, b int) int {
		return cmp.Or(cmp.Compare(r.failedAs[a], r.failedAs[b]), distance(a)-distance(b))
	})
}

// demote moves peers to the end of the order.
func (r *signerRanking) demote(peers quorum.Set) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for peer := range peers.All() {
		r.failures++
		r.failedAs[peer] = r.failures
	}
}
