package sim

import (
	"os"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// In the scripted runs of this file, the network is timely and loses nothing, and one of the four replicas lies.

const oneSecond = 1_000_000

// scripted is a behaviour made of functions, each of which may be nil.
type scripted struct {
	Honest
	send    func(l *Liar, to int, m message.Message) message.Message // send returns nil to drop the message.
	receive func(l *Liar, from int, m message.Message) bool
	tick    func(l *Liar)
}

func (s *scripted) Send(l *Liar, to int, m message.Message) []Outgoing {
	if s.send != nil {
		m = s.send(l, to, m)
	}
	if m == nil {
		return nil
	}
	return []Outgoing{{to, m}}
}

func (s *scripted) Receive(l *Liar, from int, m message.Message) []message.Message {
	if s.receive != nil && !s.receive(l, from, m) {
		return nil
	}
	return []message.Message{m}
}

func (s *scripted) Tick(l *Liar) {
	if s.tick != nil {
		s.tick(l)
	}
}

// withLiar returns a fault-free world with one liar.
func withLiar(liar int, b Behaviour, edit func(*Plan)) *world {
	p := draw(1)
	plain(p)
	p.MaxTimeout, p.Liars = 400, []LiarPlan{{Replica: liar}}
	edit(p)
	o := options()
	if *traceFlag {
		o.Trace = os.Stdout
	}
	w := newWorld(p, &o)
	w.hosts[liar].liar.behaviours = []Behaviour{b}
	return w
}

// isLastVote reports whether a message is the checkpoint vote that ends an epoch, or a certificate of such votes.
func isLastVote(m message.Message) bool {
	switch m := m.(type) {
	case *message.Checkpoint:
		return m.Boundary == m.N
	case *message.StableCertificate:
		return len(m.Certificate.Votes) > 0 && m.Certificate.Votes[0].Boundary == m.Certificate.N()
	}
	return false
}

func wantNoViolation(t *testing.T, w *world) {
	t.Helper()
	w.run()
	if len(w.check.violations) > 0 {
		t.Error(w.check.violations[0])
	}
}

// TestALiarCannotStopANewCluster starts all replicas at once. The liar tells replica 3 that it has a
// certificate, which makes replica 3 wait. Meanwhile the liar ends the epoch, withholds its last vote from
// replica 3, and falls silent.
func TestALiarCannotStopANewCluster(t *testing.T) {
	t.Parallel()
	wantNoViolation(t, withLiar(2, &scripted{
		send: func(l *Liar, to int, m message.Message) message.Message {
			s, gossip := m.(*message.Status)
			switch {
			case l.h.core.Epoch() > 0, to == 3 && isLastVote(m):
				return nil
			case to == 3 && gossip:
				claim := *s
				claim.H = 1 << 20
				return &claim
			}
			return m
		},
		tick: func(l *Liar) {
			if l.w.latestEpoch() == 0 {
				l.Broadcast(&message.Relay{Group: l.rejoinGroup(2, 77), Watch: true})
			}
		},
	}, func(p *Plan) { p.Fresh, p.Durable = true, true }))
}

// TestALiarCannotSpoilTheLogOfTheNextPrimary has a lying primary ignore replica 3, so that replica 3's last
// vote of the epoch is late. The liar withholds its own last vote, and abdicates with a view change that
// contains the certificate. Replica 1, the next primary, restarts later.
func TestALiarCannotSpoilTheLogOfTheNextPrimary(t *testing.T) {
	t.Parallel()
	var votes []message.Checkpoint
	wantNoViolation(t, withLiar(0, &scripted{
		send: func(l *Liar, to int, m message.Message) message.Message {
			if to == 3 || isLastVote(m) || l.h.core.Epoch() > 0 {
				return nil
			}
			return m
		},
		receive: func(l *Liar, from int, m message.Message) bool {
			vote, ok := m.(*message.Checkpoint)
			if !ok || !isLastVote(m) || len(votes) == 3 || slices.Contains(votes, *vote) {
				return !isLastVote(m)
			}
			votes = append(votes, *vote)
			if len(votes) == 2 {
				sign, own := l.w.keys.signer(0), *vote
				own.Replica = 0
				own.Signature = sign(crypto.TagCheckpoint, own.AppendSigned(nil))
				votes = append(votes, own)
				slices.SortFunc(votes, func(a, b message.Checkpoint) int { return int(a.Replica) - int(b.Replica) })
				vc := &message.ViewChange{Incarnation: 1, NewView: 1, H: own.N, Certificate: message.Certificate{Votes: votes}}
				vc.Signature = sign(crypto.TagViewChange, vc.AppendSigned(nil))
				l.Broadcast(vc)
			}
			return false
		},
		tick: func(l *Liar) {
			if l.w.latestEpoch() == 0 {
				l.Broadcast(&message.Relay{Group: l.rejoinGroup(2, 77), Watch: true})
			}
		},
	}, func(p *Plan) {
		p.Durable = true
		p.Faults = []Fault{{Kind: Reboot, Nodes: []int{1}, At: oneSecond, Until: oneSecond + tick}}
	}))
}

// TestABackupCannotDeposeCorrectPrimaries has the liar sign two requests to rejoin that have the same number,
// and that execution skips. It asks the backups to watch one of them, and keeps the other pending at the
// primary.
func TestABackupCannotDeposeCorrectPrimaries(t *testing.T) {
	t.Parallel()
	const numbers = 16
	var watched, ordered []message.Message
	var w *world
	w = withLiar(3, &scripted{tick: func(l *Liar) {
		for x := uint32(len(watched)); x < numbers; x++ {
			watched = append(watched, &message.Relay{Group: l.rejoinGroup(100+x, 1), Watch: true})
			ordered = append(ordered, &message.Relay{Group: l.rejoinGroup(100+x, 2)})
		}
		if l.leads() || l.w.now > l.Plan.End {
			return
		}
		primary := l.primary(l.view())
		for k := range int64(20) { // Send every half millisecond.
			w.after(k*tick/20, func() {
				for _, m := range ordered {
					l.Send(primary, m)
				}
			})
		}
		for to := 0; to < 3 && l.w.now/tick%20 == 10; to++ {
			for i := 0; i < numbers && to != primary; i++ {
				l.Send(to, watched[i])
			}
		}
	}}, func(p *Plan) {
		p.Timeout, p.End, p.Limits.MaxBatch, p.Limits.MaxBatchBytes = 50, 3*oneSecond, 64, 16<<10
	})
	w.at(w.plan.End, func() {
		if starved := w.cover["view change: starved"] + w.cover["view change: too_slow"]; starved > 0 {
			w.check.fail("L2", "correct replicas wrongly suspected a correct primary of starving a client %d times", starved)
		}
	})
	wantNoViolation(t, w)
}

// TestTheNumberOfFaultyReplicasChanges runs the seeds in which six replicas, which tolerate one fault,
// become seven, which tolerate two, or the other way round.
func TestTheNumberOfFaultyReplicasChanges(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for resize, event := range map[Resize]string{
		Grow:   "epochs entered with f from 1 to 2",
		Shrink: "epochs entered with f from 2 to 1",
	} {
		total := Coverage{}
		for seed, runs := uint64(0), uint64(0); runs < *memberSeedsFlag && !sampleIsComplete(total[event] > 0); seed++ {
			if draw(seed).Members.Resize == resize {
				runs++
				r := Run(seed, options())
				judge(t, r)
				total.Add(r.Coverage)
			}
		}
		if total[event] == 0 {
			t.Errorf("no run covered %q", event)
		}
	}
}
