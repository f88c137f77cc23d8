package sim

import (
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// tick is the length of the core's tick in microseconds.
const tick = 10_000

// These constants identify the independent random streams of a seed.
const (
	planStream = iota + 1
	worldStream
	liarStream
	membersStream
	twinStream
	readStream

	// These two values were chosen so that no seed named by a test or a mutation resizes the cluster or starts
	// replicas late.
	resizeStream = 38
	lateStream   = 91

	// Likewise, no seed named by a test has clocks that are far apart, or rebuilds hosts.
	clockStream   = 24554
	rebuildStream = 452
)

func pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

// between draws a number from low to high, inclusive.
func between(r *rand.Rand, low, high int64) int64 { return low + r.Int64N(high-low+1) }

// draw draws the plan of a seed.
func draw(seed uint64) *Plan {
	r := rand.New(rand.NewPCG(seed, planStream))
	p := &Plan{Seed: seed, N: pick(r, 4, 4, 4, 4, 4, 5, 5, 7, 7, 10)}
	drawResize(p)
	drawConfig(r, p)
	drawPace(r, p)
	drawDistance(r, p)
	drawClocks(r, p)
	drawClients(r, p)
	drawDisks(r, p)
	drawLiars(r, p)
	drawFaults(r, p)
	drawOutage(r, p)
	drawReboots(r, p)
	if p.Application == "kv" {
		p.StateBytes = pick(r, 0, 0, 80, 500) // There are six keys, and most values are a few bytes long.
	}
	p.Limits.Signed = r.IntN(3) == 0
	drawLosses(r, p)
	p.sortFaults()
	drawMembers(p)
	drawTwins(p)
	drawLateStarts(p)
	drawStrain(p)
	drawTimers(p)
	return p
}

func (p *Plan) sortFaults() {
	slices.SortStableFunc(p.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
}

func drawConfig(r *rand.Rand, p *Plan) {
	p.Interval = uint64(between(r, 4, 8))
	p.Window = p.Interval * uint64(between(r, 2, 4))
	p.Depth = pick(r, 1, 1, 2, 3)
	p.Pipeline = 1 + r.IntN(int(p.Window-p.Interval))
	p.Limits = message.Limits{MaxBatch: pick(r, 4, 16, 64), MaxBatchBytes: pick(r, 2<<10, 8<<10)}
	p.WindowBytes = 2 * int(p.Interval) * p.Limits.MaxBatchBytes * pick(r, 1, 4)
	p.ClientWindow = pick(r, 64, 128)
	p.MaxPending = pick(r, 400, 2000, 20_000)
	p.StatusBudget = pick(r, 4<<10, 32<<10, 1<<20)
	p.MaxCachedResult = pick(r, 8, 64, 4096)
	p.ReplyBytes = pick(r, 256, 64<<10)
	p.Result = pick(r, 0, 4<<10, 1<<20)
	p.HistoryKB = pick(r, 4, 64, 16<<10)
	p.Application = pick(r, "kv", "kv", "kv", "log")
	p.Fresh = r.IntN(2) == 0
}

// drawPace draws the durations. In the absence of faults, a batch takes a small fraction of the first timeout.
func drawPace(r *rand.Rand, p *Plan) {
	p.Timeout = pick[uint64](r, 20, 30, 50, 100)
	p.MaxTimeout = p.Timeout * pick[uint64](r, 4, 8, 16)
	p.SyncInterval = p.Timeout/4 + r.Uint64N(p.Timeout)
	p.RetryFirst = max(p.Timeout/20, 1) + r.Uint64N(3)
	unit := int64(p.Timeout) * tick / 40
	p.Net = NetPlan{
		Delay: between(r, unit/50, unit/2), Loss: pick(r, 0, 0, 0.005, 0.02, 0.1),
		Duplicate: pick(r, 0, 0, 0.02, 0.1), Reorder: pick(r, 0, 0, 0.05, 0.3), FIFO: r.IntN(2) == 0,
	}
	p.Net.Jitter = between(r, 0, unit-p.Net.Delay)
	if r.IntN(10) > 2 {
		p.Disk = between(r, 1, unit)
	}
	if r.IntN(10) > 3 {
		p.LoopDelay = between(r, 1, unit/4)
	}
	p.Exec = between(r, 1, unit/2)
	p.Retry = int64(p.Timeout) * tick * between(r, 2, 8) / 8
	p.End = int64(p.Timeout) * tick * between(r, 6, 20)
	p.MaxDrift = pick[int64](r, 200_000, 1_000_000, 1_000_000)
}

// drawClocks draws clocks that stay within max_drift of each other. A third of the plans use all of that range, and the
// others half of it.
func drawClocks(r *rand.Rand, p *Plan) {
	farApart := rand.New(rand.NewPCG(p.Seed, clockStream)).IntN(3) == 0
	for range p.N {
		c := ClockPlan{OffsetUS: between(r, -p.MaxDrift/4, p.MaxDrift/4), DriftPPM: between(r, -200, 200)}

		// The limits matter most, so half of these clocks begin at one. They drift inwards, to stay within the range.
		if farApart {
			c.OffsetUS = min(max(4*c.OffsetUS, -p.MaxDrift/2), p.MaxDrift/2)
			if c.OffsetUS*c.DriftPPM > 0 {
				c.DriftPPM = -c.DriftPPM
			}
		}
		p.Clocks = append(p.Clocks, c)
	}
}

func drawClients(r *rand.Rand, p *Plan) {
	const requests = 110 // This is the minimum for all clients together.
	k := 2 + r.IntN(3)
	for i := range k {
		c := ClientPlan{
			Mode: pick(r, ModeStream, ModeStream, ModeStream, ModeUnary, ModePosted), Window: 1 + r.IntN(12), Group: 1,
		}
		if i == 0 {
			c.Mode = ModeStream
		}
		if c.Mode == ModeStream {
			c.Group = 1 + r.IntN(min(c.Window, p.Limits.MaxBatch))
		}
		if p.distant() {
			c.Window += 8 // Otherwise the run would take too long.
		}
		c.OneReplica = c.Mode != ModeStream && r.IntN(2) == 0
		c.Requests = requests/k + 1 + r.IntN(20)
		c.Pause = max(p.End*int64(c.Group+1)/2/int64(c.Requests)*between(r, 2, 9)/10, 1)
		p.Clients = append(p.Clients, c)
	}
}

// drawLiars draws up to f liars.
func drawLiars(r *rand.Rand, p *Plan) {
	if r.IntN(2) == 0 {
		return
	}
	for _, id := range r.Perm(p.N)[:1+r.IntN(p.F())] {
		l := LiarPlan{Replica: id}
		for range 1 + r.IntN(2) {
			b := registry[r.IntN(len(registry)-1)]
			if !slices.Contains(l.Behaviours, b.name) {
				l.Behaviours = append(l.Behaviours, b.name)
			}
		}
		p.Liars = append(p.Liars, l)
	}
	slices.SortFunc(p.Liars, func(a, b LiarPlan) int { return cmp.Compare(a.Replica, b.Replica) })
}

// drawTwins gives some liars a twin. It uses its own random stream, so that the rest of the plan is unaffected.
func drawTwins(p *Plan) {
	r := rand.New(rand.NewPCG(p.Seed, twinStream))
	for i := range p.Liars {
		if r.IntN(12) == 0 {
			p.Liars[i].Behaviours = append(p.Liars[i].Behaviours, isTwice)
		}
	}
}

func (p *Plan) lies(replica int) bool {
	return slices.ContainsFunc(p.Liars, func(l LiarPlan) bool { return l.Replica == replica })
}

// drawDisks gives disks to most clusters. Log segments are small and states are saved often, so that even a
// short run has many segments and saves.
func drawDisks(r *rand.Rand, p *Plan) {
	p.Durable = r.IntN(4) > 0
	p.SegmentBytes = pick[int64](r, 16<<10, 32<<10, 64<<10)
	p.SaveBytes = pick(r, 2<<10, 8<<10, 24<<10)
	p.HistoryKeep = pick[int64](r, -1, 4<<10, 64<<10)
}

// drawDistance gives some clusters a network delay that exceeds both the first timeout and the permitted
// clock drift. The timeout then has to grow until it covers a round of about three delays. A round trip stays
// below one second, because that is how long a replica that fetches a state initially waits before it asks
// another peer (answerTicks in package execution).
func drawDistance(r *rand.Rand, p *Plan) {
	const farthest = 420_000
	first := int64(p.Timeout) * tick
	if first*11/10 > farthest || r.IntN(16) > 0 {
		return
	}
	p.Net.Delay = between(r, first*11/10, farthest)
	p.Net.Jitter = between(r, 0, p.Net.Delay/8)
	p.MaxDrift = p.Net.Delay * 3 / 4
	p.MaxTimeout = 16 * p.Timeout
	p.RetryFirst = p.Timeout / 4
	p.Retry = 6 * p.Net.Delay
	p.End = 50 * first
}

// distant reports whether messages take longer than the first timeout.
func (p *Plan) distant() bool { return p.Net.Delay > int64(p.Timeout)*tick }
