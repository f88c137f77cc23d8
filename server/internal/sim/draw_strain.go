package sim

import (
	"math/rand/v2"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// strainStream is the random stream for bandwidth limits and strains. Its value was chosen so that the first
// few seeds, whose plans the tests edit, get neither.
const strainStream = 305

// Strain turns a run into a test of how well the replicas use low-bandwidth links. Such a run has the default
// configuration, large requests, and no other faults.
type Strain uint8

// These are the kinds of strain.
const (
	NoStrain      Strain = iota
	Overload             // Clients send more than the links can carry, and retry with all replicas (L10).
	MissedBatches        // A replica misses batches that the others still have (L11).
	MissedState          // A replica misses batches, and needs the others' state (L11).
)

func (s Strain) String() string {
	return [...]string{"no strain", "overload", "missed batches", "missed state"}[s]
}

// drawStrain turns some plans into strains, and limits the bandwidth of some others.
func drawStrain(p *Plan) {
	r := rand.New(rand.NewPCG(p.Seed, strainStream))
	// Automatic depth matters only when round trips are long.
	p.AutoDepth = r.IntN(4) == 0 && p.distant()
	switch {
	case r.IntN(48) == 0:
		planStrain(r, p, pick(r, 4, 4, 7), pick(r, Overload, Overload, MissedBatches, MissedState))
	case r.IntN(8) == 0:
		// A full batch reaches all backups in 1/64 to 1/16 of the first timeout.
		p.Net.Rate = int64(p.Limits.MaxBatchBytes*p.slots()) * between(r, 16, 64) * 1_000_000 / (int64(p.Timeout) * tick)
	}
}

// planStrain replaces the configuration, faults and clients of a plan with those of a strain.
func planStrain(r *rand.Rand, p *Plan, n int, kind Strain) {
	p.N = n
	p.Liars = nil
	p.Faults = nil
	p.Losses = LossesPlan{}
	p.Members = MembersPlan{}
	p.Race = RacePlan{}
	p.Clocks = make([]ClockPlan, n)
	p.Fresh = false
	p.Durable = false
	p.StateBytes = 0
	p.Interval = 32
	p.Window = 128
	p.Pipeline = 32
	p.Depth = 2
	p.AutoDepth = true
	p.Limits = message.Limits{MaxBatch: 8192, MaxBatchBytes: 1 << 20}
	p.Application = "kv"
	p.WindowBytes = 256 << 20
	p.MaxPending = 256 << 10
	p.StatusBudget = 1 << 20
	p.ClientWindow = 1024
	p.HistoryKB = 64 << 10
	p.Timeout = 200
	p.MaxTimeout = 400
	p.SyncInterval = 50
	p.RetryFirst = 10
	p.Disk = between(r, 1, 3000)
	p.Exec = 500
	p.LoopDelay = 0
	p.MaxDrift = 5_000_000
	timeout := int64(p.Timeout) * tick
	p.Strain = kind
	p.Retry = timeout / 2

	drain := between(r, 200<<10, 400<<10) // drain is the primary's rate to each backup, in bytes per second.
	p.Net = NetPlan{Delay: between(r, 2000, 75_000), Jitter: 1000, FIFO: true, Rate: drain * int64(n-1)}
	size := pick(r, 4<<10, 16<<10, 48<<10)
	heavy := ClientPlan{Mode: ModeStream, Group: 1, Requests: 1 << 20, OpBytes: size}
	if kind == Overload {
		// One heavy client's window takes longer to drain than its retry interval, and both windows together take
		// up to four timeouts.
		heavy.Window = int(drain*between(r, 2, 4)) / size
		heavy.Pause = 1_000_000 * int64(size) / drain / 4
		other := heavy
		other.Mode = pick(r, ModeStream, ModeUnary)
		light := ClientPlan{Mode: ModeStream, Window: 1, Group: 1, Requests: 1 << 20, Pause: 10 * tick}
		p.Clients = []ClientPlan{light, heavy, other}
		p.End = 6 * timeout
		return
	}
	heavy.Window = int(drain)/2/size + 1
	heavy.Pause = 1_000_000 * int64(size) / drain
	p.Clients = []ClientPlan{heavy}
	p.End = 10 * timeout
	p.Faults = []Fault{{Kind: Cut, Nodes: []int{n - 1}, Until: p.End}}
	if kind == MissedState {
		p.HistoryKB = 4
	}
}
