package sim

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// runWithKeys runs a calm plan whose clients make attempts at a few named writes, after edit has changed it. It fails
// the test if an invariant is violated, or if one of the given situations has not occurred in any seed.
func runWithKeys(t *testing.T, edit func(*Plan), situations ...string) {
	t.Helper()
	seen := map[string]int{}
	for seed := range uint64(longtest.Pick(2, 200)) {
		p := draw(seed)
		calmPlan(p)
		p.Application, p.Limits.Signed, p.Members, p.StateBytes = "kv", seed%2 == 0, MembersPlan{}, 0
		p.Clocks, p.latestRules, p.Limits.MaxBatch, p.Limits.IdempotencyKeys = make([]ClockPlan, p.N), true, 16, true
		p.Timeout, p.MaxTimeout, p.Retry = 50, 400, 300_000
		p.keys = keysPlan{keys: 8, limits: rules.KeyLimits{Retention: time.Hour}}
		for i := range p.Clients {
			p.Clients[i].Requests, p.Clients[i].Group = 50, 4
		}
		edit(p)

		w := newWorld(p, &Options{})
		w.run()
		if len(w.check.violations) > 0 {
			t.Fatalf("seed %d: %v\n%s", seed, w.check.violations, w.cover)
		}
		for _, s := range situations {
			seen[s] += w.cover[s]
		}
	}

	for _, s := range situations {
		if seen[s] == 0 {
			t.Errorf("no seed has covered %q", s)
		}
	}
}

// slowly spreads the clients' attempts over a time in which keys expire more than once.
func slowly(p *Plan) {
	p.keys.limits.Retention, p.End = 5*time.Second, 70_000_000
	for i := range p.Clients {
		p.Clients[i].Pause, p.Clients[i].Group = 1_200_000, 1
	}
}

func TestConcurrentAttemptsExecuteAWriteOnce(t *testing.T) {
	t.Parallel()
	runWithKeys(t, func(p *Plan) {
		p.Liars = []LiarPlan{{Replica: 1, Behaviours: []string{"B10 repeated requests"}}}
		p.Faults = []Fault{{Kind: Cut, At: 150_000, Until: 2_000_000, Nodes: []int{0}}}
	}, "attempts: repeated in one batch", "attempts: repeated in another view", "attempts: reused")
}

func TestKeysSurviveTransfersAndRestartsWhileTheyExpire(t *testing.T) {
	t.Parallel()
	runWithKeys(t, func(p *Plan) {
		slowly(p)
		p.Durable, p.HistoryKB, p.HistoryKeep, p.SaveBytes = true, 1, 4<<10, 2<<10
		p.Faults = []Fault{
			{Kind: Cut, At: 5_000_000, Until: 35_000_000, Nodes: []int{3}},
			{Kind: Reboot, At: 45_000_000, Until: 46_000_000, Nodes: []int{0, 1, 2, 3}},
		}
	}, "states transferred", "attempts: executed after expiry")
}

func TestAWithheldAttemptIsNotExecutedAfterItsKeyHasExpired(t *testing.T) {
	t.Parallel()
	runWithKeys(t, func(p *Plan) {
		slowly(p)
		p.Liars = []LiarPlan{{Replica: 2, Behaviours: []string{withholdsAttempts}}}
	}, "attempts: stale", "attempts: executed after expiry")
}

func TestRetentionsDifferAndChangeBesideALiarThatWithholdsAttempts(t *testing.T) {
	t.Parallel()
	runWithKeys(t, func(p *Plan) {
		slowly(p)
		p.keys.limits.Retention = time.Hour
		p.keys.retentions = []time.Duration{0, time.Second, time.Second, 3 * time.Second, 8 * time.Second}
		p.Liars = []LiarPlan{{Replica: 2, Behaviours: []string{withholdsAttempts}}}
		p.Durable = true
		p.Faults = []Fault{{Kind: Reboot, At: 40_000_000, Until: 41_000_000, Nodes: []int{3}}}
	}, "attempts: stale", "attempts: executed after expiry", "retentions: shortened", "retentions: late change refused")
}

func TestAnOutageDoesNotUseUpTheRetention(t *testing.T) {
	t.Parallel()
	runWithKeys(t, func(p *Plan) {
		slowly(p)
		p.keys.keys, p.End, p.Durable = 30, 100_000_000, true
		p.Faults = []Fault{{Kind: Reboot, At: 10_000_000, Until: 40_000_000, Nodes: []int{0, 1, 2, 3}}}
	}, "attempts: key reprieved", "attempts: repeated")
}

func TestAFullTableRefusesNewKeysAndAnswersKnownOnes(t *testing.T) {
	t.Parallel()
	runWithKeys(t, func(p *Plan) {
		p.keys.keys, p.keys.limits.Memory = 90, rules.MinKeyMemory
	}, "attempts: full", "attempts: repeated")
}
