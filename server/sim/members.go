package sim

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

// Members change while a run goes on: the authority (authority.go) gives replicas other keys, changes the
// checkpoint interval, adds a replica, and removes one. Behind the replicas of the plan is a place for the
// one that is added.

const maxChanges = 6 // of the configuration in a run

// MembersPlan says how often the configuration changes, at most.
type MembersPlan struct {
	Changes int // 0: never
	Spare   bool
}

// settings are the settings of an epoch: per replica the number of its key, 0 if it was removed, and then the
// interval between checkpoints.
type settings []byte

func (s settings) interval() uint64 { return uint64(s[len(s)-1]) }
func (s settings) replicas() int    { return len(s) - 1 }
func (s settings) with(i, x int) settings {
	s = slices.Clone(s)
	s[i] = byte(x)
	return s
}

// slots returns how many replicas there may be at most.
func (p *Plan) slots() int {
	if p.Members.Spare {
		return p.N + 1
	}
	return p.N
}

// firstSettings are those of the configuration file.
func (p *Plan) firstSettings() settings {
	s := append(settings(bytes.Repeat([]byte{1}, p.N)), make([]byte, p.slots()-p.N)...)
	return append(s, byte(p.Interval))
}

// drawMembers draws from a stream of its own, so that all else of a seed stays as it was.
func drawMembers(p *Plan) {
	r := rand.New(rand.NewPCG(p.Seed, membersStream))
	if !p.Limits.Signed || r.IntN(3) == 0 {
		return
	}
	p.Members = MembersPlan{Changes: 1 + r.IntN(maxChanges), Spare: r.IntN(2) == 0}
	if !p.Members.Spare {
		return
	}
	for i := range p.Faults {
		for k, node := range p.Faults[i].Nodes {
			if node >= p.N { // a client, which has moved behind the new place
				p.Faults[i].Nodes[k]++
			}
		}
	}
}

// settle returns the values that follow from settings.
func (w *world) settle(b []byte) (message.Params, error) {
	s := settings(b)
	if len(s) < 2 || s.replicas() > w.plan.slots() || s.interval() == 0 {
		return message.Params{}, errors.New("settings of nothing")
	}
	p := w.plan
	params := w.params()
	params.N, params.Keys = s.replicas(), nil
	for i := range params.N {
		var key crypto.PublicKey
		if s[i] > 0 {
			secret := w.keys.numbered(i, s[i])
			key = secret[:]
		}
		params.Keys = append(params.Keys, key)
	}
	params.Interval, params.Window = s.interval(), s.interval()*(p.Window/p.Interval)
	if !bytes.Equal(b, p.firstSettings()) {
		params.ConfigDigest = clusterID.ValueDigest(b)
	}
	return params, nil
}

// numbered returns a key of a replica, which has a new one after each rotation.
func (k *keys) numbered(replica int, number byte) secret {
	s := k.replica(replica)
	binary.BigEndian.PutUint64(s[16:], uint64(number)-1)
	return s
}

// reconfigure returns the core's configuration for settings.
func (h *host) reconfigure(b []byte) (consensus.Config, error) {
	p, err := h.w.settle(b)
	if err != nil {
		return consensus.Config{}, err
	}
	c := h.config(false)
	c.Params = p
	c.Pipeline = min(c.Pipeline, int(p.Window-p.Interval))
	if s := settings(b); s[h.id] > 0 {
		key := h.w.keys.numbered(h.id, s[h.id])
		c.Sign = func(tag crypto.Tag, b []byte) [crypto.SignatureSize]byte { return h.w.keys.sign(key, tag, b) }
		c.SignGroup = h.w.keys.groupSigner(key)
	}
	return c, nil
}

// members returns the replicas that vote in an epoch.
func (w *world) members(epoch uint64) (list []int) {
	v := w.verifierOf(epoch)
	if v == nil {
		return nil
	}
	for i := range v.Members {
		if !v.Members[i].Mute {
			list = append(list, i)
		}
	}
	return list
}

func (w *world) quorum(epoch uint64) int { return protocol.Quorum(len(w.members(epoch))) }

// isPrimary reports whether a replica leads a view of an epoch.
func (w *world) isPrimary(replica int, epoch, view uint64) bool {
	return w.primaryOf(epoch, view) == replica
}

func (w *world) primaryOf(epoch, view uint64) int {
	all := w.members(epoch)
	return all[protocol.Primary(view, len(all))]
}

// latestEpoch returns the last epoch that began.
func (w *world) latestEpoch() uint64 { return uint64(len(w.epochs.starts)) }

// nextChange returns a change of the present configuration, or nil if none is possible now.
func (a *authority) nextChange() *request.Change {
	w := a.w
	var h *host // that knows the latest one
	for _, o := range w.hosts {
		if o.liar == nil && !o.down && (h == nil || o.engine.LastExecuted() > h.engine.LastExecuted()) {
			h = o
		}
	}
	if h == nil {
		return nil
	}
	now := w.plan.firstSettings()
	latest := h.engine.LatestEpoch()
	if latest != nil && latest.Settings != nil {
		now = latest.Settings
	}
	victim := w.rnd.IntN(w.plan.N)
	o := w.hosts[victim]
	next := now
	switch last := w.plan.slots() - 1; {
	case w.rnd.IntN(3) == 0:
		next = now.with(len(now)-1, int(between(w.rnd, 4, 8)))
		w.cover.add("intervals changed")
	case w.plan.Members.Spare && now[last] == 0:
		next = now.with(last, 1)
		w.cover.add("replicas added")
	case o.liar != nil || now[victim] == 0:
	case w.plan.Members.Spare && !a.removed && latest.Incarnation(last).Number > 0 && w.dispensable(o):
		a.removed = true
		next = now.with(victim, 0)
		w.cover.add("replicas removed")
	default:
		next = now.with(victim, int(now[victim])+1)
		w.cover.add("keys rotated")
	}
	if bytes.Equal(next, now) {
		return nil
	}
	return &request.Change{From: h.engine.SettingsDigest(), Settings: next}
}

// dispensable reports whether a correct replica may be removed: no client knows it alone, and it
// is none of the f faulty ones.
func (w *world) dispensable(h *host) bool {
	for _, c := range w.clients {
		if c.plan.OneReplica && c.gateway == h.id {
			return false
		}
	}
	return h.correct() && !w.plan.losesData(h.id)
}

// enterMembers is called when a replica enters an epoch. The first one starts a replica that was added, and
// one that was removed stops.
func (h *host) enterMembers(m *message.EpochStart) {
	if m.Epoch.Settings == nil {
		return
	}
	s := settings(m.Epoch.Settings)
	if h.stopIfRemoved(m) {
		h.handOver(m)
		return
	}
	if last := h.w.plan.slots() - 1; h.w.plan.Members.Spare && s[last] > 0 && h.w.hosts[last].core == nil {
		h.w.hosts[last].gone = false
		h.w.hosts[last].start(true)
	}
}

// removes reports whether the epoch that began with m, if any, does not have a replica.
func removes(m *message.EpochStart, replica int) bool {
	return m != nil && m.Epoch.Settings != nil && settings(m.Epoch.Settings)[replica] == 0
}

// stopIfRemoved stops a replica for good if the epoch that began with m removes it.
func (h *host) stopIfRemoved(m *message.EpochStart) bool {
	if !removes(m, h.id) {
		return false
	}
	h.trace("is removed")
	h.gone, h.down = true, true
	return true
}

// handOver shows the proof of an epoch to the others until f+1 of them are in it, as package transport does for
// a replica that was removed: it may be the only one that has the proof.
func (h *host) handOver(m *message.EpochStart) {
	w, there := h.w, 0
	for _, i := range w.members(m.Number()) {
		if o := w.hosts[i]; o.core != nil && o.core.Epoch() >= m.Number() {
			there++
		} else {
			w.net.transmit(h.id, i, func() { o.learnEpoch(m) })
		}
	}
	if there <= w.plan.F() {
		w.after(w.plan.Retry, func() { h.handOver(m) })
	}
}

// planOf returns the plan with the values of an epoch, for the model of decisions.
func (w *world) planOf(epoch uint64) *Plan {
	v := w.verifierOf(epoch)
	p := *w.plan
	p.N, p.Window = len(w.members(epoch)), v.Window
	return &p
}
