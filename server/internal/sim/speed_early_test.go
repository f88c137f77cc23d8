package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

const allClassic = 1<<4 - 1

// oneWriter returns a cluster with one client, which sends each write as soon as the last one is answered.
func oneWriter(delay, sync int64, edit func(*Plan)) *world {
	return withDefaults(4, delay, func(p *Plan) {
		onDisks(p)
		p.leastSync, p.Disk, p.Clients = sync, sync/20, []ClientPlan{steady(ModeStream)}
		p.Clients[0].Pause = 50
		edit(p)
	})
}

// timePerWrite returns the mean time between two batches at the primary, from the time from until the time to.
func (w *world) timePerWrite(t *testing.T, from, to int64) int64 {
	t.Helper()
	var before uint64
	w.at(from, func() { before = w.hosts[0].engine.LastExecuted() })
	w.runUntil(t, to)
	return (to - from) / int64(max(w.hosts[0].engine.LastExecuted()-before, 1))
}

func TestAWriteTakesFourDelaysAndOneSync(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name                          string
		classic                       uint64
		delay, sync, end, least, most int64
	}{
		{"distant", 0, 50 * millisecond, 500, 11 * oneSecond, 195 * millisecond, 210 * millisecond},
		{"distant and classic", allClassic, 50 * millisecond, 500, 11 * oneSecond, 245 * millisecond, 260 * millisecond},
		{"slow disks", 0, 100, 5 * millisecond, 2 * oneSecond, 5000, 6500},
		{"slow disks and classic", allClassic, 100, 5 * millisecond, 2 * oneSecond, 10_000, 11_500},
		{"slow disks and a classic primary", 1, 100, 5 * millisecond, 2 * oneSecond, 10_000, 11_500},
	} {
		took := oneWriter(tt.delay, tt.sync, func(p *Plan) { p.classic = tt.classic }).timePerWrite(t, oneSecond, tt.end)
		t.Logf("%s: %s", tt.name, us(took))
		if took < tt.least || took > tt.most {
			t.Errorf("%s: a write took %s, want %s to %s", tt.name, us(took), us(tt.least), us(tt.most))
		}
	}
}

// erratic is a backup that always claims to be patient, never sends a Commit or an answer, and delays its Prepares.
type erratic struct {
	Honest
	// delay returns how long to hold a Prepare. trusted reports whether all other replicas are patient.
	delay     func(to int, n uint64, trusted bool) int64
	impatient [4]bool
}

func (*erratic) Answer(*Liar, *Answer) []*Answer { return nil }

func (e *erratic) Receive(_ *Liar, from int, m message.Message) []message.Message {
	if s, ok := m.(*message.Status); ok {
		e.impatient[from] = !s.Patient
	}
	return []message.Message{m}
}

func (e *erratic) Send(l *Liar, to int, m message.Message) []Outgoing {
	switch m := m.(type) {
	case *message.Status:
		s := *m
		s.Patient = true
		return []Outgoing{{to, &s}}
	case *message.Prepare:
		l.w.after(e.delay(to, m.N, e.impatient == [4]bool{}), func() { l.Send(to, m) })
		return nil
	case *message.Commit:
		return nil
	}
	return []Outgoing{{to, m}}
}

// checkErratic compares the time per write beside an erratic backup with that of the three phases.
func checkErratic(t *testing.T, name string, end int64, delay func(to int, n uint64, trusted bool) int64) {
	t.Helper()
	const link, sync = 100, 1000
	classic := oneWriter(link, sync, func(p *Plan) { p.classic = allClassic }).timePerWrite(t, tick, oneSecond/2)
	w := oneWriter(link, sync, func(p *Plan) { p.Liars = []LiarPlan{{Replica: 3}} })
	w.hosts[3].liar.behaviours = []Behaviour{&erratic{delay: delay}}
	took := w.timePerWrite(t, oneSecond/2, end)
	t.Logf("%s: %s instead of %s", name, us(took), us(classic))
	if took > classic*11/10 {
		w.check.fail("L8", "beside a backup that is %s, a write takes %s instead of %s", name, us(took), us(classic))
		t.Error(w.check.violations)
	}
}

func delayIf(cond bool, delay int64) int64 {
	if cond {
		return delay
	}
	return 0
}

func TestAReplicaThatMissesPreparesGetsCommitsAtOnce(t *testing.T) {
	t.Parallel()
	checkErratic(t, "silent to two replicas", oneSecond, func(to int, _ uint64, _ bool) int64 {
		return delayIf(to < 2, oneSecond)
	})
}

func TestAnErraticBackupLeavesWritesAsFastAsThreePhases(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for name, delay := range map[string]func(int, uint64, bool) int64{
		"silent":                     func(int, uint64, bool) int64 { return oneSecond },
		"slightly late":              func(int, uint64, bool) int64 { return 300 },
		"late by less than a tick":   func(int, uint64, bool) int64 { return 3 * millisecond },
		"silent for one batch in 5":  func(_ int, n uint64, _ bool) int64 { return delayIf(n%5 == 0, oneSecond) },
		"silent for one batch in 40": func(_ int, n uint64, _ bool) int64 { return delayIf(n%40 == 0, oneSecond) },
		"silent to changing pairs": func(to int, n uint64, _ bool) int64 {
			return delayIf(n%20 == 0 && int(n%3) != to, oneSecond)
		},
		"silent once it is trusted": func(_ int, _ uint64, trusted bool) int64 { return delayIf(trusted, oneSecond) },
		"late once it is trusted":   func(_ int, _ uint64, trusted bool) int64 { return delayIf(trusted, 2*millisecond) },
	} {
		checkErratic(t, name, 4*oneSecond, delay)
	}
}

// The client needs the primary's own answer, and the liar is late there by less than a large value takes to travel.
func TestLargeValuesDoNotExcuseALateBackup(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	run := func(classic uint64) int64 {
		w := withDefaults(4, 100, func(p *Plan) {
			p.Application, p.Net.Rate, p.classic = "kv", 12_500_000, classic
			p.Liars, p.Clients = []LiarPlan{{Replica: 3}}, []ClientPlan{steady(ModeUnary)}
			p.Clients[0].OpBytes = 100 << 10
		})
		w.clients[0].gateway = 0
		w.net.drop = func(from, _ int, m message.Message) bool {
			_, reply := m.(*message.Reply)
			return reply && from > 1
		}
		late := func(to int, _ uint64, _ bool) int64 { return delayIf(to == 0, 11*millisecond) }
		w.hosts[3].liar.behaviours = []Behaviour{&erratic{delay: late}}
		return w.timePerWrite(t, oneSecond, 3*oneSecond)
	}
	if took, classic := run(0), run(allClassic); took > classic*11/10 {
		t.Errorf("a write takes %s instead of %s", us(took), us(classic))
	}
}

func TestWritesTakeOneSyncAgainAfterAnOutage(t *testing.T) {
	t.Parallel()
	w := oneWriter(100, 5*millisecond, func(p *Plan) {
		p.End, p.Faults = 4*oneSecond, []Fault{{Kind: Reboot, Nodes: []int{2}, At: oneSecond / 2, Until: oneSecond}}
	})
	if took := w.timePerWrite(t, 3*oneSecond, 3500*millisecond); took > 6500 {
		t.Errorf("two seconds after a restart, a write takes %s, want about one sync of 5 ms", us(took))
	}
}

// Real disks and schedulers jitter, which must not keep a replica impatient once a disturbance is over.
func TestABatchCostsOneSyncAgainAfterABurstDespiteJitter(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for _, jitter := range []int64{400, 1200, 2000} {
		w := oneWriter(50, 300, func(p *Plan) {
			p.Disk = jitter
			p.End = 4 * oneSecond
			p.Faults = []Fault{{Kind: Pause, Nodes: []int{2}, At: 200 * millisecond, Until: 300 * millisecond}}
		})
		var syncs int
		var batches uint64
		w.at(1300*millisecond, func() {
			syncs = w.cover["log syncs"]
			batches = w.hosts[0].engine.LastExecuted()
		})

		w.runUntil(t, 3*oneSecond)
		perBatch := float64(w.cover["log syncs"]-syncs) / float64(4*(w.hosts[0].engine.LastExecuted()-batches))
		t.Logf("jitter of %s: %.2f syncs per batch", us(jitter), perBatch)
		if perBatch < 0.9 || perBatch > 1.2 {
			t.Errorf("with a jitter of %s, a replica syncs %.2f times per batch, want about once", us(jitter), perBatch)
		}
	}
}
