package replica

import (
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/statemachine"
)

// started returns an idle replica with normal status whose event loop appears to have just ticked.
func started(t *testing.T) *Replica {
	r := idle(t)
	r.status.Store(uint32(message.Normal))
	r.publish(time.Now(), &consensus.Info{Status: message.Normal, Peers: make([]message.Status, 4)})
	return r
}

func TestAReplicaSaysWhichPartHasStalled(t *testing.T) {
	long := 61 * time.Second // The others would replace a primary after 60 seconds.
	for want, harm := range map[string]func(*Replica, *loopState){
		"":               func(*Replica, *loopState) {},
		"the event loop": func(_ *Replica, p *loopState) { p.at = p.at.Add(-long) },
		"the disk":       func(r *Replica, _ *loopState) { r.writing.since.Store(int64(time.Since(epoch)-long) | 1) },
		"the application": func(r *Replica,
			_ *loopState) {
			r.applying.since.Store(int64(time.Since(epoch)-long) | 1)
		},
		"waiting for a checkpoint": func(_ *Replica, p *loopState) { p.full = p.at.Add(-long) },
	} {
		epoch = time.Now().Add(-2 * long) // A stopwatch cannot have started before the epoch.
		r := started(t)
		p := *r.loopState.Load()
		harm(r, &p)
		r.loopState.Store(&p)
		err := r.stalled()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("want a stall that mentions %q (or none, if that is empty), got %v", want, err)
		}
	}
}

func TestAFullWindowIsReportedOnlyWhileItLasts(t *testing.T) {
	r := started(t)
	now, window := time.Now(), uint64(r.cfg.Window())
	look := func(after time.Duration, h, committed uint64) time.Time {
		r.publish(now.Add(after), &consensus.Info{LowWatermark: h, LastCommitted: committed})
		return r.loopState.Load().full
	}
	if !look(0, 0, window-1).IsZero() || look(1, 0, window).IsZero() || !look(2, 0, window).Equal(now.Add(1)) ||
		!look(3, 8, window).IsZero() {
		t.Error("the time at which the window became full is wrong")
	}
}

func TestAReplicaWhoseStateDiffersIsNotReportedAsNormal(t *testing.T) {
	for want, info := range map[string]consensus.Info{
		"different states at checkpoint 128":  {Split: 128},
		"not the one that a quorum certified": {Diverged: true},
	} {
		r := started(t)
		r.publish(time.Now(), &info)
		s, why := r.effectiveStatus()
		if s != message.Halted || !strings.Contains(why, want) {
			t.Errorf("the status is %s with the reason %s, want halted because of the state", s, why)
		}
		if err := (served{r}).Ready(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Ready returned %v, want an error about the state", err)
		}
		if (served{r}).Info().Normal {
			t.Error("clients are told that the replica's status is normal")
		}
	}
}

// careless is an application that panics.
type careless struct{}

func (careless) Apply(*statemachine.Batch, statemachine.State, *statemachine.Results) {
	var none []int
	_ = none[len(none)]
}

func TestAPanicOfTheApplicationIsTracedToItsLine(t *testing.T) {
	var w stopwatch
	defer func() {
		s, _ := recover().(string)
		for _, want := range []string{"the application panicked at ", "health_test.go:",
			"batch 812, of 2 operations", "index out of range"} {
			if !strings.Contains(s, want) {
				t.Errorf("the panic %q does not contain %q", s, want)
			}
		}
		if w.age() != 0 {
			t.Error("the application is still considered busy")
		}
	}()
	apps.NewHost(careless{}, w.run).Apply(&statemachine.Batch{N: 812, Ops: make([]statemachine.Op, 2)},
		nil, &statemachine.Results{})
}

func TestAReplicaHasCaughtUpOnceItKeepsPaceWithTheMembers(t *testing.T) {
	r, now := idle(t), time.Now()
	for _, step := range []struct {
		what     string
		after    time.Duration
		status   message.ReplicaStatus
		executed []uint64 // executed holds the last batch of each replica. Replica 0 is the one under test.
		behind   bool
	}{
		{"nobody has answered", 0, message.Starting, []uint64{5, 0, 0, 0}, false},
		{"it votes again", 1, message.Normal, []uint64{5, 90, 90, 0}, true},
		{"a long transfer ends", time.Hour, message.Normal, []uint64{90, 500, 500, 500}, true},
		{"it is nearly there", 1, message.Normal, []uint64{499, 501, 501, 501}, true},
		{"it trails under load", 1, message.Normal, []uint64{500, 503, 503, 503}, false},
		{"it pauses briefly", time.Second, message.Normal, []uint64{500, 600, 600, 600}, false},
		{"it is stuck", time.Hour, message.Normal, []uint64{500, 600, 600, 600}, true},
		{"a member and a newcomer lie", time.Hour, message.Normal, []uint64{600, 600, 600, 999, 999}, false},
	} {
		info := consensus.Info{Status: step.status, LastExecuted: step.executed[0]}
		for _, n := range step.executed {
			info.Peers = append(info.Peers, message.Status{LastExecuted: n})
		}
		now = now.Add(step.after)
		r.publish(now, &info)
		if got := r.loopState.Load().pursuit.behind; got != step.behind {
			t.Errorf("%s: behind is %t, want %t", step.what, got, step.behind)
		}
	}
}
