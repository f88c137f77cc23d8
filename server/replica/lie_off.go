//go:build !liar

package replica

import (
	"time"

	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
)

// lying is true only in the test build with the tag liar, whose replicas can misbehave in any cluster (lie_on.go). No
// other build contains that code.
const lying = false

type liar struct{ demoLiar }

func testLie() string                    { return "" }
func (*Replica) postLies(consensus.Send) {}
func (l *liar) init(r *Replica)          { l.replica = r }
func (*liar) wallUS(now time.Time) int64 { return now.UnixMicro() }
func (*liar) corrupt(*driver.Loop)       {}
