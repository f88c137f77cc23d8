package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// Plan holds the parameters of a run, which are drawn from the seed before the run starts. The fate of
// individual messages is not planned; it is drawn from the seed as the run proceeds. Unless stated otherwise,
// times are in microseconds of simulated time.
type Plan struct {
	latestRules bool   // latestRules overrides the drawn version of the rules.
	raisesRules bool   // raisesRules withholds the early commit until the first change of the settings.
	classic     uint64 // classic has a bit for each replica that must have early_commit off.
	leastSync   int64  // leastSync is added to every sync of a disk.
	safetyOnly  bool   // safetyOnly means that so many disks are lost that the cluster may never order anything again.
	keys        keysPlan

	Seed uint64
	N    int // N is the initial number of replicas.

	// The fields of this group configure all replicas; see consensus.Config and execution.Config.
	Interval, Window                              uint64
	Limits                                        message.Limits
	WindowBytes, ClientWindow                     int
	Pipeline, Depth                               int
	AutoDepth                                     bool
	MaxPending                                    int
	Timeout, MaxTimeout, SyncInterval, RetryFirst uint64 // These are in ticks.

	term         uint64 // term is how many ticks a primary may lead, or 0 for no limit.
	StatusBudget int
	// MaxDrift is how far a proposal's timestamp may differ from a replica's clock, after allowing for the
	// proposal's delay.
	MaxDrift                                       int64
	MaxCachedResult, ReplyBytes, Result, HistoryKB int
	// StateBytes limits the size of the application's state. Zero means no limit.
	StateBytes int
	// Application is "kv" or "log".
	Application string
	// Fresh makes replicas that start without data ask their peers whether they are new.
	Fresh bool

	// Durable gives the replicas disks. Without a disk, a replica loses all its data when it restarts.
	Durable bool
	// SegmentBytes is the size of a log segment.
	SegmentBytes int64
	// SaveBytes is how many bytes are executed between two saves of the state.
	SaveBytes int
	// HistoryKeep is how many bytes of executed batches are kept on disk. A negative value keeps all of them.
	HistoryKeep int64

	Net NetPlan
	// Disk is the maximum time it takes to make a record or a state durable. Zero means no delay.
	Disk int64
	// Exec is the maximum time it takes to execute a batch.
	Exec int64
	// LoopDelay is the maximum delay before the event loop's next iteration. If it is zero, each input gets an
	// iteration of its own.
	LoopDelay int64
	Clocks    []ClockPlan
	Clients   []ClientPlan
	// Retry is how long a client waits for an answer before it sends a request to all replicas.
	Retry int64

	Liars   []LiarPlan
	Faults  []Fault
	Losses  LossesPlan
	Members MembersPlan
	Race    RacePlan
	Strain  Strain
	Timers  TimersPlan
	End     int64 // End is the time at which all faults end. Liars keep lying after it.
}

// NetPlan describes how links behave. Loss, Duplicate and Reorder are probabilities per message, and drop to
// zero at Plan.End.
type NetPlan struct {
	// Delay and Jitter bound the latency: a message takes between Delay and Delay+Jitter microseconds.
	Delay, Jitter            int64
	Loss, Duplicate, Reorder float64
	// FIFO makes messages arrive in order, except for those that Reorder affects.
	FIFO bool
	// Rate is the bandwidth of each replica's link, in bytes per second in each direction. Zero means no limit.
	Rate int64
}

// LossesPlan makes correct replicas lose all their data, one at a time. Each loss waits until the previous
// victim votes again.
type LossesPlan struct {
	Count int   // Count is the number of losses, and may be zero.
	Pause int64 // Pause scales the random delay between two losses, in microseconds.
}

// ClockPlan is the error of a replica's clock.
type ClockPlan struct {
	OffsetUS int64
	DriftPPM int64
}

// Mode is how a client communicates with the replicas.
type Mode uint8

// These are the modes of clients.
const (
	// ModeStream keeps a stream to each replica, sends to the primary, and waits for f+1 equal blocks or replies.
	ModeStream Mode = iota
	// ModeUnary calls one replica, which collects f+1 replies on the client's behalf.
	ModeUnary
	// ModePosted sends to one replica, and all replicas post their replies to the client's URL.
	ModePosted
	// ModeFlood is like ModeStream, but sends more than the cluster can execute.
	ModeFlood
)

func (m Mode) String() string { return [...]string{"stream", "unary", "posted", "flood"}[m] }

// ClientPlan describes a client's workload.
type ClientPlan struct {
	Mode Mode
	// Window is the maximum number of outstanding requests.
	Window int
	// Urgent makes a ModeFlood client mark all its requests as retries.
	Urgent bool
	// Group is the maximum number of requests in a group.
	Group int
	// Requests is the number of requests to issue, not counting those that the liveness check adds. With
	// ModeFlood, it is the size of each burst.
	Requests int
	// Pause is the average time between two groups, in microseconds.
	Pause int64
	// OpBytes, if not zero, makes each operation store a value of this size under a new key.
	OpBytes int
	// OneReplica means that the client knows only one replica, which is correct.
	OneReplica bool

	sharesName bool   // sharesName gives the client the name and key of the one before it, and an id of its own.
	ids        uint32 // ids, if not zero, replaces the usual number of client ids in the client's grant.
	proxy      proxyPlan
}

// LiarPlan names a lying replica and its behaviours.
type LiarPlan struct {
	Replica    int
	Behaviours []string
}

// FaultKind is a kind of fault.
type FaultKind uint8

// These are the kinds of faults. A replica hit by one of the kinds up to OldBackup counts as one of the f faulty
// replicas; the other kinds only cause delays. The kinds from DamagedLog to SlowDisk require disks. The comments
// refer to the fields of Fault.
const (
	Crash      FaultKind = iota // Nodes stop between two effects, and restart without data or a mark.
	Stop                        // Nodes stop permanently.
	DamagedLog                  // Nodes lose power and a log record is damaged; they must refuse the log.
	LostTail                    // Nodes lose power, along with their last Amount synced writes.
	OldBackup                   // Nodes lose power, and restart with a backup that is Amount microseconds old.
	Reboot                      // Nodes lose power and restart, then do so Amount more times in quick succession.
	FullDisk                    // The disks of Nodes fill up; replicas that notice halt until the fault ends.
	BrokenDisk                  // Writes and syncs of Nodes fail; replicas that notice halt until the fault ends.
	SlowDisk                    // The disks of Nodes take Amount times as long.
	Cut                         // Nodes are disconnected from all others.
	Mute                        // Messages from Nodes are lost.
	Deaf                        // Messages to Nodes are lost.
	Partition                   // Nodes are disconnected from the others, but not from each other.
	Pause                       // Nodes are suspended, and their input waits.
	Slow                        // Nodes take Amount times as long for everything.
	Burst                       // Amount percent of the messages from and to Nodes are lost.
	Lag                         // Messages from Nodes take Amount microseconds longer.
	ClockJump                   // The clocks of Nodes are wrong by Amount microseconds.
	Drain                       // Nodes are asked to hand over, as when they shut down.
	Reconnect                   // The links of Nodes are re-established.
	Complain                    // A client complains to Nodes for no reason.
	LateStart                   // Nodes are first started at Until.
	LateMark                    // Nodes start without the mark, and are ordered to found the cluster at At.
)

func (k FaultKind) String() string {
	return [...]string{
		"crash", "stop", "damaged log", "lost tail", "old backup", "reboot", "full disk", "broken disk", "slow disk",
		"cut", "mute", "deaf", "partition", "pause", "slow", "burst", "lag", "clock jump", "drain",
		"reconnect", "complain", "late start", "late mark",
	}[k]
}

// countsAsFaulty reports whether a replica hit by this kind of fault counts as one of the f faulty replicas.
func (k FaultKind) countsAsFaulty() bool { return k <= OldBackup }

// Fault is a fault that affects some nodes from At to Until. Nodes are numbered with the replicas first,
// followed by the clients.
type Fault struct {
	Kind      FaultKind
	At, Until int64
	Nodes     []int
	Amount    int64
	// Effects, if not zero, delays a power failure until the replica attempts this many effects.
	Effects int
	// DiskOps, if not zero, makes power fail during this operation on the log, counting from 1, unless it has
	// already failed.
	DiskOps int
	// InSave makes power fail while a state is being saved, unless it has already failed.
	InSave bool
}

// F returns the number of faulty replicas that the cluster initially tolerates.
func (p *Plan) F() int { return protocol.MaxFaulty(p.N) }

// maxF returns the largest f of any epoch that the run can reach. The simulated clients do not follow epochs,
// so they always wait for maxF+1 replies.
func (p *Plan) maxF() int { return protocol.MaxFaulty(p.slots()) }

// Exceeds reports whether more replicas lie, stop permanently or lose data than the cluster tolerates. In
// that case any invariant may be violated.
func (p *Plan) Exceeds() bool { return p.faulty() > p.F() }

// faulty returns how many replicas are faulty at some point in the run, not counting the victims of p.Losses.
func (p *Plan) faulty() int {
	faulty := len(p.Liars)
	for _, f := range p.Faults {
		if f.Kind.countsAsFaulty() {
			faulty += len(f.Nodes)
		}
	}
	return faulty
}

// String describes the plan in a few lines.
func (p *Plan) String() string {
	var b strings.Builder
	short := *p
	short.Clocks = nil
	short.Clients = nil
	short.Liars = nil
	short.Faults = nil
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

// us formats a duration given in microseconds.
func us(t int64) string { return (time.Duration(t) * time.Microsecond).String() }
