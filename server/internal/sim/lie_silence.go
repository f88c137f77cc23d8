package sim

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// silent sends nothing to a random set of replicas, which it changes from time to time. (B18)
type silent struct {
	Honest
	to uint64 // to has a bit for each replica that gets nothing.
}

func (s *silent) Send(_ *Liar, to int, m message.Message) []Outgoing {
	if s.to&(1<<to) != 0 {
		return nil
	}
	return []Outgoing{{to, m}}
}

func (s *silent) Tick(l *Liar) {
	l.pause(0, 20*l.timeout()-1)
	s.to = l.Rand.Uint64() & l.Rand.Uint64()
	if l.Rand.IntN(4) == 0 {
		s.to = ^uint64(0)
	}
}

// silentPhase drops all messages of one phase, and picks another phase from time to time. (B19)
type silentPhase struct {
	Honest
	phase string
}

func phaseOf(m message.Message) string {
	switch m.(type) {
	case *message.PrePrepare:
		return "propose"
	case *message.Prepare:
		return "prepare"
	case *message.Commit:
		return "commit"
	case *message.Checkpoint, *message.StableCertificate:
		return "checkpoint"
	case *message.ViewChange:
		return "view change"
	case *message.NewView:
		return "new view"
	case *message.Status, *message.Pace:
		return "status"
	case *message.Relay:
		return "relay"
	case *message.Body, *message.Committed, *message.Reply, *message.Manifest, *message.Nodes, *message.Piece:
		return "answer"
	}
	return "query"
}

func (s *silentPhase) Send(l *Liar, to int, m message.Message) []Outgoing {
	if phaseOf(m) == s.phase {
		l.countLie("B19 message of the phase dropped")
		return nil
	}
	return []Outgoing{{to, m}}
}

func (s *silentPhase) Tick(l *Liar) {
	s.phase = pick(l.Rand, "propose", "prepare", "commit", "checkpoint", "view change", "new view",
		"status", "answer", "query", "relay")
	l.pause(0, 30*l.timeout()-1)
}

// slowProposals proposes one batch at a time, each shortly before the backups would start to suspect it. (B12)
type slowProposals struct {
	Honest
	view     uint64
	interval int64 // interval is the time between two proposals in this view.
	due      map[proposal]int64
	last     int64 // last is the latest time in due.
	held     setOf[delayed]
}

// delayed identifies a proposal that is being held back, and its receiver.
type delayed struct {
	proposal
	to int
}

func (s *slowProposals) Send(l *Liar, to int, m message.Message) []Outgoing {
	pp, ok := m.(*message.PrePrepare)
	if !ok {
		return []Outgoing{{to, m}}
	}

	at := proposalOf(pp)
	due := cached(&s.due, at, func() int64 {
		if s.interval == 0 || s.view != pp.View {
			s.view = pp.View
			s.interval = l.timeout() * between(l.Rand, 40, 98) / 100
		}
		l.countLie("B12 proposal held back")
		s.last = max(l.w.now, s.last) + s.interval
		return s.last
	})
	if l.w.now >= due {
		return []Outgoing{{to, m}}
	}

	if s.held.add(delayed{proposal: at, to: to}) {
		l.w.at(due, func() { l.Send(to, m) })
	}
	return nil
}

// starving never proposes, relays or answers the requests of one client, which is the same for all liars. It
// keeps proposing other requests, so that the cluster still executes batches. (B11)
type starving struct {
	swapping
	lastRequest int64 // lastRequest is when the liar last saw a request from the victim.
}

// victim returns the client to starve.
func (l *Liar) victim() string {
	if l.Collusion.victim == "" {
		l.Collusion.victim = fmt.Sprint("c", l.Rand.IntN(len(l.Plan.Clients)))
	}
	return l.Collusion.victim
}

// Send drops relays and proposals of the victim's requests.
func (s *starving) Send(l *Liar, to int, m message.Message) []Outgoing {
	if m, ok := m.(*message.Relay); ok && string(m.Group.Client) == l.victim() {
		l.countLie("B11 request not relayed")
		return nil
	}
	return s.swap(l, to, m, s.withoutVictim)
}

func (s *starving) withoutVictim(l *Liar, m *message.PrePrepare) *message.Batch {
	victims := func(g request.GroupView) bool { return string(g.Client) == l.victim() }
	rest := slices.DeleteFunc(slices.Clone(m.Batch.Groups), victims)
	if len(rest) == len(m.Batch.Groups) {
		return nil
	}
	s.lastRequest = l.w.now
	l.countLie("B11 proposal without the victim's requests")
	return l.another(m, m.Batch.Header.N, rest...)
}

// Receive hides the victim's requests from the core.
func (s *starving) Receive(l *Liar, from int, m message.Message) []message.Message {
	if m, ok := m.(*message.Relay); ok && string(m.Group.Client) == l.victim() {
		s.lastRequest = l.w.now
		return nil
	}
	return s.swapping.Receive(l, from, m)
}

func (s *starving) Answer(l *Liar, a *Answer) []*Answer {
	if a.Client == l.victim() {
		return nil
	}
	return []*Answer{a}
}

// Tick submits other requests while the victim waits.
func (s *starving) Tick(l *Liar) {
	if l.leads() && s.lastRequest > 0 && l.w.now <= s.lastRequest+6*l.timeout() {
		l.Submit(l.Index, l.Group("get k0"), consensus.Source{})
		l.pauseEnd = l.w.now + l.timeout()/3
	}
}

// relaying starves one client, preferably one that knows only a single replica. The liar relays the client's
// requests to the other backups before that replica does, without asking them to watch. The backups must still start
// a timer when that replica relays a request, even though they already know it. (B44)
type relaying struct {
	starving
	relayed setOf[string] // relayed holds the encodings of the groups already relayed.
}

// Tick chooses the client.
func (r *relaying) Tick(l *Liar) {
	i := slices.IndexFunc(l.Plan.Clients, func(c ClientPlan) bool { return c.OneReplica })
	if l.Collusion.victim == "" && i >= 0 {
		l.Collusion.victim = fmt.Sprint("c", i)
	}
	r.starving.Tick(l)
}

func (r *relaying) Receive(l *Liar, from int, m message.Message) []message.Message {
	x, ok := m.(*message.Relay)
	if ok && string(x.Group.Client) == l.victim() && r.relayed.add(string(x.Group.Raw)) {
		l.countLie("B44 request relayed without asking to watch")
		for _, to := range l.Correct() {
			if to != from {
				l.Send(to, &message.Relay{Group: x.Group})
			}
		}
	}
	return r.starving.Receive(l, from, m)
}
