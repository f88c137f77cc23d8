package ui

import (
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// Controls act on the processes of a throwaway cluster. The methods must be safe for concurrent use.
type Controls interface {
	// Condition returns Running, Slowed or Stopped, or an empty string for a replica that cannot be controlled.
	Condition(replica int) string
	// Do performs an action on a replica.
	Do(replica int, a Action) error
}

// These are the conditions of a replica's process.
const (
	Running = "running"
	Slowed  = "slowed"
	Stopped = "stopped"
)

// An Action is what a button does to a replica.
type Action string

// These are the actions.
const (
	Stop    Action = "stop"    // Stop kills the process without warning.
	Restart Action = "restart" // Restart kills the process if it is running, and starts it with its existing data.
	Slow    Action = "slow"    // Slow lets the process run only now and then.
	Restore Action = "restore" // Restore ends the effect of Slow.
	Wipe    Action = "wipe"    // Wipe is like Restart, but deletes the data first.
)

// deeds holds the journal's entry for each action.
var deeds = map[Action]string{
	Stop:    "You stopped replica %d. Its process was killed without warning, as in a crash.",
	Restart: "You restarted replica %d. It reads its votes from its disk, and then catches up with the others.",
	Slow:    "You slowed down replica %d. Its process now runs only for a moment at a time.",
	Restore: "You let replica %d run at full speed again.",
	Wipe: "You wiped the disk of replica %d and restarted it. " +
		"It has forgotten its votes and could contradict them, so it may not vote until a new epoch begins.",
}

// postAction performs an action on a replica.
func (s *Server) postAction(r *http.Request) (any, error) {
	action := Action(r.PathValue("action"))
	index, err := strconv.Atoi(r.PathValue("index"))
	if err != nil || deeds[action] == "" || s.o.Controls.Condition(index) == "" {
		return nil, failure{http.StatusNotFound, "There is no such replica or action."}
	}
	do := func() error { return s.o.Controls.Do(index, action) }
	if action == Wipe {
		err = s.wiped.allow(s.watcher.snapshot(), index, do)
	} else {
		err = do()
	}
	if err != nil {
		return nil, err
	}
	s.watcher.note(entry{Time: time.Now(), Level: levelInfo, Text: fmt.Sprintf(deeds[action], index)})
	return struct{}{}, nil
}

// A wipeGuard lets only one replica at a time be without its data. If two lost their data at once, the others would not
// form a quorum, and the demo would never recover.
type wipeGuard struct {
	mu      sync.Mutex
	replica int       // replica is the index of the replica that was wiped last.
	at      time.Time // at is when that happened, or zero.
}

func (g *wipeGuard) allow(s *snapshot, replica int, wipe func() error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	last := s.polled[g.replica].last()
	recovered := last.asked.After(g.at) && last.status.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL
	if !g.at.IsZero() && replica != g.replica && !recovered && s.Voters.Has(g.replica) {
		return failure{http.StatusConflict, fmt.Sprintf("Wait until replica %d votes again. If two replicas lose their "+
			"disks at once, too few remember their votes, and the cluster cannot recover by itself.", g.replica)}
	}
	err := wipe()
	g.replica, g.at = replica, time.Now()
	return err
}
