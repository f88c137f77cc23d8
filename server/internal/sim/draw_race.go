package sim

import (
	"math/rand/v2"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// raceStream is the random stream of races.
const raceStream = 61

// RacePlan turns a run into a race: a steady load on a timely network, where only the speed of the first
// primary can justify a view change. Times are in microseconds.
type RacePlan struct {
	Kind   RaceKind
	From   int64   // From is the time at which the slowness begins.
	Amount int64   // Amount is the delay, or for SlowDisks and SlowHosts the slowdown factor.
	Ramp   int64   // Ramp is how long the delay takes to grow to Amount.
	Lags   []int64 // Lags holds an extra delay for the messages that each replica sends.
}

// RaceKind says what is slow in a race.
type RaceKind uint8

// These are the kinds of races. The primary must be replaced in the kinds from LatePackets to LateRequests (L8), and
// must not be replaced in the others (L9).
const (
	NoRace        RaceKind = iota
	LatePackets            // Everything that the primary sends is late.
	Stutter                // The primary is suspended most of the time.
	LateProposals          // Only the primary's proposals are late.
	LateRequests           // This is the same as LateProposals.
	Punctual               // Nothing is slow.
	SlowDisks              // All disks are slow.
	SlowHosts              // All replicas and their applications are slow.
	SlowBackup             // Everything that one backup sends is late.
	numRaceKinds
)

func (k RaceKind) String() string {
	return [...]string{
		"no race", "late packets", "stutter", "late proposals", "late proposals",
		"punctual", "slow disks", "slow hosts", "slow backup",
	}[k]
}

func (k RaceKind) slowPrimary() bool { return k >= LatePackets && k <= LateRequests }

// drawRace turns some plans into races. In the other plans, it makes some liars lie about delays as well.
func drawRace(p *Plan) {
	r := rand.New(rand.NewPCG(p.Seed, raceStream))
	if r.IntN(16) == 0 {
		planRace(r, p, pick(r, 4, 4, 7), 1+RaceKind(r.IntN(int(numRaceKinds-1))))
		return
	}
	for i := range p.Liars {
		l := &p.Liars[i]
		if r.IntN(4) == 0 {
			l.Behaviours = slices.Insert(l.Behaviours, 0, pick(r, slanders, shields, wildPace))
		}
	}
}

// planRace replaces the faults, clients and durations of a plan with those of a race.
func planRace(r *rand.Rand, p *Plan, n int, kind RaceKind) {
	p.N = n
	p.Liars = nil
	p.Faults = nil
	p.Losses = LossesPlan{}
	p.Members = MembersPlan{}
	p.Strain = NoStrain
	p.Clocks = make([]ClockPlan, n)
	p.Fresh = false
	p.Durable = false
	p.StateBytes = 0

	p.Interval = 16
	p.Window = 64
	p.Pipeline = 16
	p.Depth = pick(r, 1, 2)
	p.Limits = message.Limits{MaxBatch: 64, MaxBatchBytes: 8 << 10}
	p.WindowBytes = 1 << 20
	p.MaxPending = 20_000
	p.StatusBudget = 1 << 20
	p.Timeout = 200
	p.MaxTimeout = 400
	p.SyncInterval = 100
	p.RetryFirst = 10

	timeout := int64(p.Timeout) * tick
	delay := between(r, 20_000, 50_000)
	p.Net = NetPlan{Delay: delay, Jitter: between(r, 0, delay/8), FIFO: true}
	p.Disk = between(r, 1, 3000)
	p.Exec = 500
	p.LoopDelay = 0
	p.MaxDrift = 2 * timeout
	p.Retry = timeout / 2

	race := RacePlan{Kind: kind, From: 2 * timeout, Lags: make([]int64, n)}
	client := ClientPlan{Mode: ModeStream, Window: 2, Group: 1, Requests: 1 << 20, Pause: tick / 2}
	switch kind {
	case LatePackets, LateProposals, LateRequests:
		race.Amount = between(r, 8*delay, timeout/3)
		race.Ramp = pick(r, 0, 2*timeout)
	case Stutter:
		race.Amount = between(r, timeout/4, timeout*3/4)
	case SlowDisks, SlowHosts:
		race.Amount = between(r, 10, 60)
		p.LoopDelay = between(r, 1, 1000)
		client.Mode = pick(r, ModeStream, ModeUnary)
	case SlowBackup:
		race.Amount = between(r, 4*delay, timeout/3)
	default:
		client.Mode = pick(r, ModeStream, ModeUnary)
		for i := range race.Lags { // The primary may turn out to be the most distant replica.
			race.Lags[i] = between(r, 0, delay*3/4)
		}
	}

	p.Race = race
	p.Clients = []ClientPlan{client, client}
	p.End = race.From + race.Ramp + 10*timeout
	planRaceLiars(r, p)
}

// planRaceLiars makes as many replicas faulty as the cluster tolerates. Lying backups try to depose a correct
// primary, and to protect a slow one.
func planRaceLiars(r *rand.Rand, p *Plan) {
	left := p.F()
	lie := slanders
	switch p.Race.Kind {
	case LateProposals, LateRequests:
		p.Liars = []LiarPlan{{Replica: 0, Behaviours: []string{dawdles}}}
		fallthrough
	case LatePackets, Stutter:
		left--
		lie = shields
	case SlowBackup:
		left--
	}
	for i := range left { // Skip replica 1, the next primary, and replica 2, the slow backup.
		p.Liars = append(p.Liars, LiarPlan{Replica: 3 + i, Behaviours: []string{pick(r, lie, lie, wildPace)}})
	}
}
