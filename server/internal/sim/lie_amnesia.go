package sim

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// amnesia repeatedly loses data: all of it, everything since a backup, or the last few records. A replica
// without a disk always loses everything. (B34)
type amnesia struct {
	Honest
	kind   FaultKind
	deaf   bool // deaf makes the liar ignore what its peers report about its earlier votes.
	copied bool
}

// keepsDisk reports whether any of the liar's behaviours needs a disk.
func (l *Liar) keepsDisk() bool {
	return slices.ContainsFunc(l.behaviours, func(b Behaviour) bool { _, ok := b.(*amnesia); return ok })
}

// Receive keeps a deaf liar's core from learning which of its votes the peers have seen.
func (a *amnesia) Receive(_ *Liar, _ int, m message.Message) []message.Message {
	s, ok := m.(*message.Status)
	if !ok || !a.deaf {
		return []message.Message{m}
	}
	x := *s
	x.SeenYou = false
	x.HighestVote = message.PQ{}
	x.HighestViewChange = 0
	return []message.Message{&x}
}

// Tick loses data, or makes a backup for a later loss.
func (a *amnesia) Tick(l *Liar) {
	if l.w.now == 0 {
		l.pause(1, 8*l.timeout())
		return
	}
	l.pause(l.timeout()/4, 8*l.timeout())
	if l.h.disk == nil {
		l.countLie("B34 restart without data")
		l.w.after(0, func() { l.h.start(!a.deaf) }) // Unless the liar is deaf, it asks whether it is new.
		return
	}
	if a.kind == OldBackup && (!a.copied || l.Rand.IntN(3) == 0) {
		a.copied = true
		l.h.disk.backUp()
		return
	}
	l.countLie("B34 " + a.kind.String())
	f := &Fault{Kind: a.kind, Nodes: []int{l.Index}, Amount: between(l.Rand, 1, maxLostWrites)}
	l.w.after(0, func() {
		l.h.cutPower(f)
		l.w.after(1+l.w.randomDelay(l.timeout()/4), l.h.endOutage)
	})
}
