package sim

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// The configuration can change during a run: the authority (authority.go) gives replicas new keys, changes
// the checkpoint interval, adds a replica, and removes one. The added replica takes a spare slot after the
// plan's N replicas.

// maxChanges is the maximum number of configuration changes in a run.
const maxChanges = 6

// MembersPlan describes how the configuration may change during a run.
type MembersPlan struct {
	Changes int  // Changes is the maximum number of changes, and may be zero.
	Spare   bool // Spare reserves a slot for a replica that may be added.
	Resize  Resize
	Board   bool // Board means that several administrators must approve each grant and change.
}

// Resize says whether a run changes the number of faulty replicas that the cluster tolerates.
type Resize uint8

// These are the ways to resize a cluster.
const (
	KeepSize Resize = iota
	Grow            // Six replicas become seven, and then a second replica fails.
	Shrink          // Seven replicas become six. If two are faulty, one of those is removed.
)

// settings encodes the settings of an epoch. It has one byte for each replica, which is the number of its key
// or zero if it is not a member, followed by one byte for the checkpoint interval.
type settings []byte

func (s settings) interval() uint64 { return uint64(s[len(s)-1]) }
func (s settings) replicas() int    { return len(s) - 1 }
func (s settings) with(i, x int) settings {
	s = slices.Clone(s)
	s[i] = byte(x)
	return s
}

// slots returns the maximum number of replicas, including the spare one.
func (p *Plan) slots() int {
	if p.Members.Spare {
		return p.N + 1
	}
	return p.N
}

// firstSettings returns the settings in the initial configuration file.
func (p *Plan) firstSettings() settings {
	s := append(settings(bytes.Repeat([]byte{1}, p.N)), make([]byte, p.slots()-p.N)...)
	return append(s, byte(p.Interval))
}

// settle returns the parameters that follow from encoded settings.
func (w *world) settle(b []byte) (message.Params, error) {
	s := settings(b)
	if len(s) < 2 || s.replicas() > w.plan.slots() || s.interval() == 0 {
		return message.Params{}, errors.New("invalid settings")
	}

	p := w.plan
	params := w.params()
	params.N = s.replicas()
	params.Keys = nil
	for i := range params.N {
		var key crypto.PublicKey
		if s[i] > 0 {
			secret := w.keys.numbered(i, s[i])
			key = secret[:]
		}
		params.Keys = append(params.Keys, key)
	}

	params.Interval = s.interval()
	params.Window = s.interval() * (p.Window / p.Interval)
	if !bytes.Equal(b, p.firstSettings()) {
		params.ConfigDigest = clusterID.ValueDigest(b)
		if p.raisesRules {
			params.RulesVersion = rules.Latest
		}
	}
	return params, nil
}

// numbered returns a replica's key with the given number. Numbers start at 1, and increase with each rotation.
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

// tolerated returns the number of faulty replicas that an epoch tolerates.
func (w *world) tolerated(epoch uint64) int { return protocol.MaxFaulty(len(w.members(epoch))) }

// countMembers returns how many replicas in the given bit set vote in an epoch.
func (w *world) countMembers(epoch, replicas uint64) (count int) {
	for _, i := range w.members(epoch) {
		count += int(replicas >> i & 1)
	}
	return count
}

func (w *world) primaryOf(epoch, view uint64) int {
	all := w.members(epoch)
	return all[protocol.Primary(view, len(all))]
}

// latestEpoch returns the last epoch that began.
func (w *world) latestEpoch() uint64 { return uint64(len(w.epochs.starts)) }

// latest returns the running correct replica that has executed the most, and its latest settings. It returns
// nil if all correct replicas are down.
func (a *authority) latest() (h *host, now settings) {
	all := a.w.live.followers()
	if len(all) == 0 {
		return nil, nil
	}
	h = slices.MaxFunc(all, func(a, b *host) int { return cmp.Compare(a.engine.LastExecuted(), b.engine.LastExecuted()) })
	if latest := h.engine.LatestEpoch(); latest != nil && latest.Settings != nil {
		return h, latest.Settings
	}
	return h, a.w.plan.firstSettings()
}

// rogueChange returns a change that assigns replica 0 a key that it does not hold, or nil if all correct
// replicas are down.
func (a *authority) rogueChange() *request.Change {
	h, now := a.latest()
	if h == nil {
		return nil
	}
	return &request.Change{From: h.engine.SettingsDigest(), Settings: now.with(0, 200)}
}

// nextChange returns a change to the current configuration, or nil if none is possible at the moment.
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

// drawSettings draws the settings that follow those of the latest epoch. It may return them unchanged.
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
	case w.plan.Members.Spare && w.plan.Members.Resize != Grow && !a.removed &&
		latest.Incarnation(last).Number > 0 && w.dispensable(o):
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

// mayShrinkBy reports whether the cluster would still tolerate the plan's faults if h were removed.
func (w *world) mayShrinkBy(h *host) bool {
	p := w.plan
	if p.lies(h.id) || p.losesData(h.id) {
		return true
	}
	return p.faulty()+min(p.Losses.Count, 1) <= protocol.MaxFaulty(p.N-1) && w.dispensable(h)
}

// dispensable reports whether a replica is correct and can be removed: no client depends on it alone, and the
// plan does not make it one of the f faulty replicas.
func (w *world) dispensable(h *host) bool {
	relies := func(c *client) bool { return c.plan.OneReplica && c.gateway == h.id }
	return h.correct() && !w.plan.losesData(h.id) && !slices.ContainsFunc(w.clients, relies)
}

// enterMembers applies the membership of an epoch that the replica enters. A replica that was removed stops. If a
// replica was added, the first replica to enter the epoch starts it.
func (h *host) enterMembers(m *message.EpochStart) {
	if m.Epoch.Settings == nil {
		return
	}

	s := settings(m.Epoch.Settings)
	h.adoptKey(m)
	if m.Before == nil || !bytes.Equal(m.Before.Settings, s) {
		h.askedAll = 0
	}

	before := h.w.tolerated(m.Number() - 1)
	now := h.w.tolerated(m.Number())
	if before != now {
		h.w.cover.add(fmt.Sprintf("epochs entered with f from %d to %d", before, now))
	}

	if h.stopIfRemoved(m) {
		return
	}
	if last := h.w.plan.slots() - 1; h.w.plan.Members.Spare && s[last] > 0 && h.w.hosts[last].core == nil {
		h.w.hosts[last].gone = false
		h.w.hosts[last].file = s
		h.w.hosts[last].adoptKey(m)
		h.w.hosts[last].start(true)
	}
}

// removes reports whether a replica is absent from the epoch that began with m. m may be nil.
func removes(m *message.EpochStart, replica int) bool {
	return m != nil && m.Epoch.Settings != nil && settings(m.Epoch.Settings)[replica] == 0
}

// stopIfRemoved stops the replica permanently if the epoch that began with m removes it, and reports whether
// it did. The replica may hold the only copy of that proof, so it keeps offering it until f+1 members have it
// (proofs.go).
func (h *host) stopIfRemoved(m *message.EpochStart) bool {
	if !removes(m, h.id) {
		return false
	}
	h.trace("is removed")
	h.gone = true
	h.down = true
	h.leaving = true
	return true
}

// planOf returns a copy of the plan with an epoch's N, Window and version of the rules.
func (w *world) planOf(epoch uint64) *Plan {
	v := w.verifierOf(epoch)
	p := *w.plan
	p.N = len(w.members(epoch))
	p.Window = v.Window
	if p.raisesRules && v.Config != w.verifierOf(0).Config {
		p.raisesRules = false
		p.latestRules = true
	}
	return &p
}
