package transport

import (
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A hello says with which epoch the peer's data began, but proves nothing about a seal. The peer may be faulty, or may
// have finished a seal that the others gave up. Its word alone must therefore not make an operator stop a replica.

// sealClaims holds the sealed epoch in each peer's latest hello.
type sealClaims struct {
	mu     sync.Mutex
	epochs map[message.ReplicaID]uint64
}

// note records a peer's claim, and returns the number of voters that make the same one.
func (c *sealClaims) note(e *epoch, from message.ReplicaID, sealed uint64) (voters int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.epochs == nil {
		c.epochs = make(map[message.ReplicaID]uint64)
	}
	c.epochs[from] = sealed

	for peer, claimed := range c.epochs {
		if claimed == sealed && e.isVoter(peer) {
			voters++
		}
	}
	return voters
}

// sealedElsewhere returns the error for a peer whose data began with another epoch than this replica's. voters is the
// number of voters that say the same.
func (t *Transport) sealedElsewhere(e *epoch, from message.ReplicaID, sealed uint64, voters int) error {
	const (
		fetch = `"pbftd recover finish --fetch *.vote" (see "If you missed a recovery" in docs/recovery.md)`
		facts = "the data of replica %d begins with epoch %d, and that of replica %d with epoch %d: "
	)

	advice := "the former claims a seal that too few replicas confirm, so leave the latter running, " +
		"and ask the other operators"
	if sealed < t.o.Config.Epoch {
		advice = "if a quorum has finished that seal, the former has missed it, and can catch up with " + fetch
	} else if voters >= e.weakQuorum {
		advice = "the cluster was sealed, so the latter must be stopped, and catch up with " + fetch
	}
	return status.Errorf(codes.FailedPrecondition, facts+"%s", from, sealed, t.self, t.o.Config.Epoch, advice)
}
