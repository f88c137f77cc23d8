package pbftclient

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/protocol"
)

// This file chooses the replica that is asked first for a proof (docs/internals/client.md). That is the nearest one, as
// long as it is no slower than a more distant one, its rival.
//
// Questions are raced against the rival instead of being timed, because a page waits for changes, so its time says
// nothing. A replica that notices a race from the rival's request for its signature could be prompt only then. It still
// cannot delay a proof beyond Client.proofHedge.

const (
	// avoidFor is how long a replica is not asked first after another has overtaken it.
	avoidFor = 30 * time.Second

	// maxRacePause bounds the time between two races. It is random, so that a replica cannot be prompt just for those.
	maxRacePause = 10 * time.Second

	noRival = -1
)

// proofTurns records how the replicas have done with proofs. It is guarded by the client's mutex.
type proofTurns struct {
	avoidedUntil [protocol.MaxReplicas]time.Time
	lost         [protocol.MaxReplicas]time.Duration // lost is what each has recently cost writes; see chargeWrite.
	nextRace     time.Time
}

// A proofChoice says whom to ask for one proof.
type proofChoice struct {
	first int
	rival int  // rival is the nearest of the replicas that are noticeably further away, or noRival.
	races bool // races is set if the rival is asked at the same time.
}

// chooseProver picks one of the nearest voters that have not been late recently, if there are any.
//
// A write is never raced, because the replicas send their replies only to the one whose copy they have ordered.
func (c *Client) chooseProver(voters []int, write bool) proofChoice {
	c.mu.Lock()
	defer c.mu.Unlock()
	turns := &c.pace.turns
	now := time.Now()

	prompt := slices.DeleteFunc(slices.Clone(voters), func(i int) bool { return now.Before(turns.avoidedUntil[i]) })
	if len(prompt) == 0 {
		prompt = voters
	}
	near, far := c.splitByDistance(prompt)
	choice := proofChoice{first: near[rand.N(len(near))], rival: noRival}
	if len(far) == 0 {
		return choice
	}

	rivals, _ := c.splitByDistance(far)
	choice.rival = rivals[rand.N(len(rivals))]
	if !write && !now.Before(turns.nextRace) {
		choice.races = true
		turns.nextRace = now.Add(rand.N(maxRacePause))
	}
	return choice
}

// splitByDistance separates the replicas that are about as near as the nearest of them from the others.
func (c *Client) splitByDistance(replicas []int) (near, far []int) {
	least := maxRoundTrip
	for _, i := range replicas {
		least = min(least, c.tripTo(i))
	}

	for _, i := range replicas {
		if c.tripTo(i) <= least*3/2+nearby {
			near = append(near, i)
		} else {
			far = append(far, i)
		}
	}
	return near, far
}

// tripTo returns the round trip to a replica, or maxRoundTrip if it is unknown.
func (c *Client) tripTo(replica int) time.Duration {
	if replica >= len(c.conns) || !c.conns[replica].trips.known() {
		return maxRoundTrip
	}
	return c.conns[replica].trips.least
}

// avoid keeps a replica from being asked first for at least the given time.
func (c *Client) avoid(replica int, d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pace.turns.avoid(replica, d)
}

func (t *proofTurns) avoid(replica int, d time.Duration) {
	if until := time.Now().Add(d); until.After(t.avoidedUntil[replica]) {
		t.avoidedUntil[replica] = until
	}
}

// chargeWrite compares the time that a write has taken with what it would take through the rival: the trip there, and
// two round trips among the replicas. Quick writes make up for slow ones, so a correct replica's outliers are forgiven.
func (c *Client) chargeWrite(choice proofChoice, took time.Duration) {
	if choice.rival == noRival {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	allowed := c.tripTo(choice.rival) + 2*c.roundTrip() + nearby

	lost := &c.pace.turns.lost[choice.first]
	*lost = max(*lost+took-allowed, 0)
	if *lost > 2*allowed {
		*lost = 0
		c.pace.turns.avoid(choice.first, avoidFor)
	}
}
