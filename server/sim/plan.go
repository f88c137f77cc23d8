package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// Plan has all random parameters of a run, drawn from the seed before it starts. What happens
// in the run still depends on the seed, message by message. Times are microseconds of the
// run's clock unless they are in ticks.
type Plan struct {
	Seed uint64
	N    int // replicas

	// The configuration of all replicas; see consensus.Config and
	// execution.Config.
	Interval, Window                               uint64
	Limits                                         message.Limits
	WindowBytes, ClientWindow                      int
	Pipeline, Depth                                int
	AutoDepth                                      bool
	MaxPending                                     int
	Timeout, MaxTimeout, SyncInterval, RetryFirst  uint64 // ticks
	StatusBudget                                   int
	MaxDrift                                       int64 // of a proposal's time, beyond the delay of the proposal
	MaxCachedResult, ReplyBytes, Result, HistoryKB int
	StateBytes                                     int    // limit of the application; 0: none
	Application                                    string // kv or log
	Fresh                                          bool   // replicas without data ask whether they are new

	Durable      bool // replicas have disks; otherwise a replica that restarts has lost its data
	SegmentBytes int64
	SaveBytes    int   // executed between two saved states
	HistoryKeep  int64 // bytes of executed bodies on disk; negative: all

	Net       NetPlan
	Disk      int64 // maximum time until a record or a state is durable; 0: at once
	Exec      int64 // maximum time to execute a batch
	LoopDelay int64 // maximum time until the event loop's next iteration; 0: each input has its own
	Clocks    []ClockPlan
	Clients   []ClientPlan
	Retry     int64 // time until a client sends a request to all replicas

	Liars   []LiarPlan
	Faults  []Fault
	Losses  LossesPlan
	Members MembersPlan
	Race    RacePlan
	Strain  Strain
	End     int64 // of all faults; liars continue
}

// NetPlan is how links behave. Loss, Duplicate and Reorder are shares of messages, and 0
// after Plan.End.
type NetPlan struct {
	Delay, Jitter            int64 // a message takes Delay to Delay+Jitter
	Loss, Duplicate, Reorder float64
	FIFO                     bool  // messages that are not reordered arrive in order
	Rate                     int64 // bytes per second of each replica's link, in each direction; 0: no limit
}

// LossesPlan has correct replicas lose all their data in turn, each once the one before votes again.
type LossesPlan struct {
	Count int   // 0: none
	Pause int64 // between two, on average
}

// ClockPlan is the error of a replica's clock.
type ClockPlan struct {
	OffsetUS int64
	DriftPPM int64
}

// Mode is how a client communicates with the replicas.
type Mode uint8

// Modes.
const (
	ModeStream Mode = iota // to the primary, on a stream to each replica; f+1 equal blocks or replies
	ModeUnary              // a call to one replica, which collects f+1 replies
	ModePosted             // to one replica; all of them post their replies to the client's URL
	ModeFlood              // as ModeStream, but more than the cluster can execute
)

func (m Mode) String() string { return [...]string{"stream", "unary", "posted", "flood"}[m] }

// ClientPlan is what a client does.
type ClientPlan struct {
	Mode       Mode
	Window     int   // outstanding requests
	Urgent     bool  // with ModeFlood: it marks all requests as retries
	Group      int   // maximum number of requests in a group
	Requests   int   // before the end of the faults
	Pause      int64 // between two groups, on average
	OpBytes    int   // if not 0, each operation stores a value of this size under a new key
	OneReplica bool  // it knows only one replica, which is correct
}

// LiarPlan is a lying replica and its behaviours.
type LiarPlan struct {
	Replica    int
	Behaviours []string
}

// FaultKind is a kind of fault.
type FaultKind uint8

// Faults. Those up to OldBackup make their replicas faulty, which count among the f; the others
// only delay. Those up to SlowDisk, except Crash and Stop, need disks.
const (
	Crash      FaultKind = iota // Nodes stop between two effects, and restart without data
	Stop                        // Nodes stop for good
	DamagedLog                  // Nodes lose power, and a record of their logs is damaged: they must not start again
	LostTail                    // Nodes lose power, and their last Amount synced writes
	OldBackup                   // Nodes lose power, and restart with a backup that is Amount microseconds old
	Reboot                      // Nodes lose power, and restart; this happens Amount times more, each time soon after the start
	FullDisk                    // the disks of Nodes are full: replicas that notice it halt, and restart at the end
	BrokenDisk                  // writes and syncs of Nodes fail, likewise
	SlowDisk                    // the disks of Nodes take Amount times as long
	Cut                         // Nodes are disconnected from all others
	Mute                        // messages from Nodes are lost
	Deaf                        // messages to Nodes are lost
	Partition                   // Nodes are disconnected from the others, but not from each other
	Pause                       // Nodes are suspended, and their input waits
	Slow                        // everything takes Nodes Amount times as long
	Burst                       // Amount percent of the messages from and to Nodes are lost
	Lag                         // messages from Nodes take Amount microseconds longer
	ClockJump                   // the clocks of Nodes are wrong by Amount microseconds
	Drain                       // Nodes are asked to hand over, as when they shut down
	Reconnect                   // the links of Nodes are connected again
	Complain                    // a client complains to Nodes for no reason
	LateStart                   // Nodes are first started at Until
)

func (k FaultKind) String() string {
	return [...]string{
		"crash", "stop", "damaged log", "lost tail", "old backup", "reboot", "full disk", "broken disk", "slow disk",
		"cut", "mute", "deaf", "partition", "pause", "slow", "burst", "lag", "clock jump", "drain", "reconnect", "complain", "late start",
	}[k]
}

// countsAsFaulty reports whether the replicas of such a fault count among the f.
func (k FaultKind) countsAsFaulty() bool { return k <= OldBackup }

// Fault is a fault of some nodes: replicas, and after them clients.
type Fault struct {
	Kind      FaultKind
	At, Until int64
	Nodes     []int
	Amount    int64
	Effects   int  // of a power failure: it comes after so many effects
	DiskOps   int  // of a power failure: it comes during the disk operation with this number, if not before; 0: any
	InSave    bool // of a power failure: it comes while a state is saved, if not before
}

// F returns the number of faulty replicas that the cluster tolerates at first.
func (p *Plan) F() int { return protocol.MaxFaulty(p.N) }

// maxF returns the most faulty replicas that any epoch of the run tolerates. The simulated clients do
// not follow epochs, so they wait for one reply more than that.
func (p *Plan) maxF() int { return protocol.MaxFaulty(p.slots()) }

// Exceeds reports whether more replicas lie, stop for good or lose data than the cluster
// tolerates, so that any violation may happen.
func (p *Plan) Exceeds() bool { return p.faulty() > p.F() }

// faulty returns how many replicas are faulty at some time, without those that lose data in turn.
func (p *Plan) faulty() int {
	faulty := len(p.Liars)
	for _, f := range p.Faults {
		if f.Kind.countsAsFaulty() {
			faulty += len(f.Nodes)
		}
	}
	return faulty
}

// String returns the plan in a few lines.
func (p *Plan) String() string {
	var b strings.Builder
	short := *p
	short.Clocks, short.Clients, short.Liars, short.Faults = nil, nil, nil, nil
	fmt.Fprintf(&b, "%+v, exceeds f: %t\n", short, p.Exceeds())
	for i, c := range p.Clients {
		fmt.Fprintf(&b, "  client %d: %+v\n", i, c)
	}
	for _, l := range p.Liars {
		fmt.Fprintf(&b, "  liar %d: %s\n", l.Replica, strings.Join(l.Behaviours, ", "))
	}
	for _, f := range p.Faults {
		fmt.Fprintf(&b, "  %s\n", &f)
	}
	return b.String()
}

func (f *Fault) String() string {
	s := fmt.Sprintf("%s %v, %s to %s, amount %d", f.Kind, f.Nodes, us(f.At), us(f.Until), f.Amount)
	if f.Effects > 0 || f.DiskOps > 0 || f.InSave {
		s += fmt.Sprintf(", effects %d, disk operation %d, save %t", f.Effects, f.DiskOps, f.InSave)
	}
	return s
}

// us formats microseconds.
func us(t int64) string { return (time.Duration(t) * time.Microsecond).String() }
