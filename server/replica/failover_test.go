package replica_test

import (
	"testing"
	"time"
)

func TestACrashedPrimaryIsReplacedAtOnceInAChangedCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		l.rotateKey(2)
		l.awaitVotes(1, 0, 1, 2, 3)
		l.wantAnswer("put a 2")
		limit := l.file.ViewChangeTimeout / 4

		// The second failover needs the replica that was restarted after the first.
		for range 2 {
			time.Sleep(3 * time.Second)
			primary := l.info(0).Primary
			l.stop(primary)
			time.Sleep(limit)
			if l.info((primary+2)%4).Primary == primary {
				t.Fatalf("replica %d still leads the idle cluster %v after its crash", primary, limit)
			}

			l.start(primary)
			l.awaitVotes(1, primary)
		}
	})
}

func TestStartingTheReplicasOfAnIdleClusterOneByOneIsQuiet(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, shortEpochs)
		for _, i := range []int{3, 2, 1, 0} {
			l.start(i)
			time.Sleep(2 * l.file.ViewChangeTimeout)
		}
		l.awaitVotes(0, 0, 1, 2, 3)
		l.wantWarnings("starting the primary last", 0)
	})
}
