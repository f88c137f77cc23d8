package ui

import (
	"fmt"
	"net/http"
	"strconv"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// Controls act on the processes of a throwaway cluster. The methods must be safe for concurrent use.
type Controls interface {
	// Condition returns Running, Slowed or Stopped, or an empty string for a replica that cannot be controlled.
	Condition(replica int) string
	// Liar returns the index of the replica that has been told to lie, or -1.
	Liar() int
	// Do performs an action on a replica.
	Do(replica int, a Action) error
	// EarlyCommit reports whether the replicas may commit early.
	EarlyCommit() bool
	// SetEarlyCommit changes that setting, and restarts the running replicas. Calls must not overlap.
	SetEarlyCommit(on bool) error
	// ForgetLies restarts all replicas, and deletes their evidence against each other.
	ForgetLies() error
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

	Lie        Action = "lie"        // Lie makes the replica send wrong results.
	Equivocate Action = "equivocate" // Equivocate makes it propose different batches to different backups.
	Hold       Action = "hold"       // Hold makes it keep every request waiting while it is the primary.
	Behave     Action = "behave"     // Behave ends any lie, as does a restart.
)

func (a Action) isLie() bool { return a == Lie || a == Equivocate || a == Hold }

// deeds holds the journal's entry for each action.
var deeds = map[Action]string{
	Stop:    "You stopped replica %d. Its process was killed without warning, as in a crash.",
	Restart: "You restarted replica %d. It reads its votes from its disk, and then catches up with the others.",
	Slow:    "You slowed down replica %d. Its process now runs only for a moment at a time.",
	Restore: "You let replica %d run at full speed again.",
	Wipe: "You wiped the disk of replica %d and restarted it. " +
		"It has forgotten its votes and could contradict them, so it may not vote until a new epoch begins.",
	Lie: "You told replica %d to lie. It still votes correctly, but sends a wrong result for every request.",
	Equivocate: "You told replica %d to equivocate. As the primary, it sends one backup a different version of the " +
		"next batch, votes for both versions, and withholds its commit.",
	Hold: "You told replica %d to hold requests back. As the primary, it keeps each one waiting for almost two " +
		"seconds, which is too short for the view change timeout. The others can notice this only when a client sends " +
		"a request.",
	Behave: "You told replica %d to stop lying. Those who have caught it will remember.",
}

// postAction performs an action on a replica.
func (s *Server) postAction(r *http.Request) (any, error) {
	action := Action(r.PathValue("action"))
	index, err := strconv.Atoi(r.PathValue("index"))
	if err != nil || deeds[action] == "" || s.o.Controls.Condition(index) == "" {
		return nil, failure{status: http.StatusNotFound, text: "There is no such replica or action."}
	}
	s.acting.Lock()
	defer s.acting.Unlock()
	if liar := s.o.Controls.Liar(); action.isLie() && liar >= 0 && liar != index {
		return nil, failure{
			status: http.StatusConflict,
			text: fmt.Sprintf("Tell replica %d to stop lying first. Four replicas tolerate "+
				"one liar; two could confirm each other's lies.", liar),
		}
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

// postEarlyCommit turns the early commit on or off.
func (s *Server) postEarlyCommit(r *http.Request) (any, error) {
	value := r.PathValue("value")
	if value != "on" && value != "off" {
		return nil, failure{
			status: http.StatusBadRequest,
			text:   "The early commit must be on or off, got " + quote(value) + ".",
		}
	}
	s.acting.Lock()
	defer s.acting.Unlock()
	if on := value == "on"; on != s.o.Controls.EarlyCommit() {
		if err := s.o.Controls.SetEarlyCommit(on); err != nil {
			return nil, err
		}
		s.traces.clear()
		s.watcher.note(entry{Time: time.Now(), Level: levelInfo,
			Text: "You turned the early commit " + value + ". The running replicas were restarted with that setting."})
	}
	return struct{}{}, nil
}

// postForgetLies makes the replicas and the page forget who has lied.
func (s *Server) postForgetLies(*http.Request) (any, error) {
	s.acting.Lock()
	defer s.acting.Unlock()
	if err := s.o.Controls.ForgetLies(); err != nil {
		return nil, err
	}

	// This comes last, because the page's client could catch a liar again for as long as that was running.
	s.watcher.snapshot().view.Dissent.Clear()
	s.watcher.note(entry{Time: time.Now(), Level: levelInfo,
		Text: "You made everybody forget the lies. The replicas were restarted with their data, but without the evidence."})
	return struct{}{}, nil
}

// A wipeGuard lets only one replica at a time be without its data. If two lost their data at once, the others would not
// form a quorum, and the demo would never recover.
type wipeGuard struct {
	replica int       // replica is the index of the replica that was wiped last.
	at      time.Time // at is when that happened, or zero.
}

func (g *wipeGuard) allow(s *snapshot, replica int, wipe func() error) error {
	last := s.polled[g.replica].last()
	recovered := last.asked.After(g.at) && last.status.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL
	if !g.at.IsZero() && replica != g.replica && !recovered && s.Voters.Has(g.replica) {
		return failure{
			status: http.StatusConflict,
			text: fmt.Sprintf("Wait until replica %d votes again. If two replicas lose their "+
				"disks at once, too few remember their votes, and the cluster cannot recover by itself.", g.replica),
		}
	}
	err := wipe()
	g.replica = replica
	g.at = time.Now()
	return err
}
