package sim

import (
	"bytes"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// forgetful restarts once without data and claims to be new.
type forgetful struct {
	Honest
	done bool
}

func (f *forgetful) Tick(l *Liar) {
	if !f.done && l.w.now > l.Plan.End/2 {
		f.done = true
		l.w.after(0, func() { l.h.start(false) })
	}
}

// TestALiarMayRestart checks that a behaviour can restart its replica, and is not limited to changing messages.
func TestALiarMayRestart(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for seed := range longtest.Pick[uint64](2, 6) {
		p := draw(seed)
		plain(p)
		p.Liars = []LiarPlan{{Replica: int(seed % 4)}}
		w := newWorld(p, &Options{})
		l := w.liars.Liars[0]
		l.behaviours = []Behaviour{&forgetful{}}
		w.run()
		if len(w.check.violations) > 0 {
			t.Errorf("seed %d: %v", seed, w.check.violations)
		}
		if l.h.boot != 2 {
			t.Errorf("seed %d: the liar started %d times, want 2", seed, l.h.boot)
		}
	}
}

// TestLiarsHaveTheirOwnKeysOnly checks that liars cannot sign for a correct replica.
func TestLiarsHaveTheirOwnKeysOnly(t *testing.T) {
	t.Parallel()
	p := draw(1)
	plain(p)
	p.Liars = []LiarPlan{{Replica: 2}}
	w := newWorld(p, &Options{})
	m := w.liars.ViewChange(2, 1)
	if _, err := w.open(m, 0); err != nil {
		t.Error(err)
	}
	defer func() {
		if recover() == nil {
			t.Error("a liar signed for replica 1")
		}
	}()
	w.liars.ViewChange(1, 1)
}

func TestALiarCanForgeAGroupWithTheHighestNumber(t *testing.T) {
	t.Parallel()
	p := draw(1)
	plain(p)
	p.Limits.Signed = true
	p.Liars = []LiarPlan{{Replica: 2}}
	l := newWorld(p, &Options{}).liars.Liars[0]

	genuine := l.SignGroup(1, newRequest(request.MaxNumber, []byte("put k1 last")))
	for range 100 {
		if forged := forgeGroup(l, &genuine); bytes.Equal(forged.Raw, genuine.Raw) {
			t.Fatal("the forged group is the genuine one")
		}
	}
}
