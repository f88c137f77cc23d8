package sim

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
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
	Resize  Resize
	Board   bool // several administrators must approve each grant and change
}

// Resize says whether a run changes the number of faulty replicas that the cluster tolerates.
type Resize uint8

// The ways to resize a cluster.
const (
	KeepSize Resize = iota
	Grow            // six replicas become seven, and then a second one fails
	Shrink          // seven replicas become six; if two are faulty, one of them is removed
)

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

// tolerated returns f of an epoch.
func (w *world) tolerated(epoch uint64) int { return protocol.MaxFaulty(len(w.members(epoch))) }

// countMembers returns how many of some replicas, one bit each, vote in an epoch.
func (w *world) countMembers(epoch, replicas uint64) (count int) {
	for _, i := range w.members(epoch) {
		count += int(replicas >> i & 1)
	}
	return count
}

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

// latest returns the correct replica that has executed most, or nil if all are down, and its latest settings.
func (a *authority) latest() (h *host, now settings) {
	for _, o := range a.w.hosts {
		if o.liar == nil && !o.down && (h == nil || o.engine.LastExecuted() > h.engine.LastExecuted()) {
			h = o
		}
	}
	if h == nil {
		return nil, nil
	}
	if latest := h.engine.LatestEpoch(); latest != nil && latest.Settings != nil {
		return h, latest.Settings
	}
	return h, a.w.plan.firstSettings()
}

// rogueChange returns a change that gives replica 0 a key that it does not have, or nil.
func (a *authority) rogueChange() *request.Change {
	h, now := a.latest()
	if h == nil {
		return nil
	}
	return &request.Change{From: h.engine.SettingsDigest(), Settings: now.with(0, 200)}
}

// nextChange returns a change of the present configuration, or nil if none is possible now.
func (a *authority) nextChange() *request.Change {
	w := a.w
	h, now := a.latest()
	if h == nil {
		return nil
	}
	var next settings
	if w.nextSettings != nil {
		next = w.nextSettings(now)
	} else {
		next = a.drawSettings(now, h.engine.LatestEpoch())
	}
	if bytes.Equal(next, now) {
		return nil
	}
	return &request.Change{From: h.engine.SettingsDigest(), Settings: next}
}

// drawSettings draws the settings that follow those of the latest epoch. They may be the same.
func (a *authority) drawSettings(now settings, latest *message.Epoch) settings {
	w := a.w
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
	case w.plan.Members.Resize == Shrink && !a.removed:
		if w.mayShrinkBy(o) {
			next = a.remove(now, victim)
		}
	case o.liar != nil || now[victim] == 0:
	case w.plan.Members.Spare && w.plan.Members.Resize != Grow && !a.removed && latest.Incarnation(last).Number > 0 && w.dispensable(o):
		next = a.remove(now, victim)
	default:
		next = now.with(victim, int(now[victim])+1)
		w.cover.add("keys rotated")
	}
	return next
}

// remove returns the settings without a replica. A run removes at most one.
func (a *authority) remove(now settings, replica int) settings {
	a.removed = true
	a.w.cover.add("replicas removed")
	return now.with(replica, 0)
}

// mayShrinkBy reports whether the cluster tolerates the faults of the plan without a replica.
func (w *world) mayShrinkBy(h *host) bool {
	p := w.plan
	if p.lies(h.id) || p.losesData(h.id) {
		return true
	}
	return p.faulty()+min(p.Losses.Count, 1) <= protocol.MaxFaulty(p.N-1) && w.dispensable(h)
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
	h.adoptKey(m)
	if m.Before == nil || !bytes.Equal(m.Before.Settings, s) {
		h.askedAll = 0
	}
	if before, now := h.w.tolerated(m.Number()-1), h.w.tolerated(m.Number()); before != now {
		h.w.cover.add(fmt.Sprintf("epochs entered with f from %d to %d", before, now))
	}
	if h.stopIfRemoved(m) {
		return
	}
	if last := h.w.plan.slots() - 1; h.w.plan.Members.Spare && s[last] > 0 && h.w.hosts[last].core == nil {
		h.w.hosts[last].gone, h.w.hosts[last].file = false, s
		h.w.hosts[last].adoptKey(m)
		h.w.hosts[last].start(true)
	}
}

// removes reports whether the epoch that began with m, if any, does not have a replica.
func removes(m *message.EpochStart, replica int) bool {
	return m != nil && m.Epoch.Settings != nil && settings(m.Epoch.Settings)[replica] == 0
}

// stopIfRemoved ends a replica's part for good if the epoch that began with m removes it. It may be the
// only one with that proof, so it goes on offering it until f+1 members have it (proofs.go).
func (h *host) stopIfRemoved(m *message.EpochStart) bool {
	if !removes(m, h.id) {
		return false
	}
	h.trace("is removed")
	h.gone, h.down, h.leaving = true, true, true
	return true
}

// planOf returns the plan with the values of an epoch, for the model of decisions.
func (w *world) planOf(epoch uint64) *Plan {
	v := w.verifierOf(epoch)
	p := *w.plan
	p.N, p.Window = len(w.members(epoch)), v.Window
	return &p
}
