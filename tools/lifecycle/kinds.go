//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
)

// A kind is one of the operations that the manual describes.
type kind struct {
	name  string
	theme theme

	possible func(*model) bool                        // possible is nil if the operation is always possible.
	plan     func(*planner, *step)                    // plan draws the arguments, and updates the step's model.
	run      func(*run, context.Context, *step) error // run does what an operator would.

	command string // command is the subcommand of pbft that orders the change, if there is one.
	faults  int    // faults is the number of replicas that the operation itself makes unavailable for a while.
	growth  int    // growth is the change in the number of replicas.
	forgets bool   // forgets is true if the target starts without its current data.
	offline bool   // offline is true if the whole cluster stops.
	rolling bool   // rolling is true if all replicas are up, and change their programs in turn while the load runs.
}

var kinds = []*kind{
	{name: "add", theme: growing, possible: canGrow, plan: planAdd, run: add, command: "member", growth: 1},
	{
		name: "remove", theme: growing, possible: canShrink, plan: planRemove, run: (*run).remove, command: "member",
		growth: -1,
	},
	{
		name: "remove-dead", theme: growing, possible: canShrink, plan: planRemove, run: afterDeath((*run).remove),
		command: "member", growth: -1, faults: 1,
	},
	{name: "replace", theme: hosts, plan: planReplace, run: replace, command: "member", faults: 1},
	{name: "replace-dead", theme: hosts, plan: planReplace, run: replaceDead, command: "member", faults: 1},
	{name: "move", theme: disks, plan: planMove, run: afterDeath(move), command: "member", faults: 1},
	{name: "move-running", theme: hosts, plan: planMove, run: move, command: "member", faults: 1},
	{name: "renumber", theme: upgrading, plan: planRenumber, run: (*run).renumber, offline: true},
	{name: "rotate", theme: upgrading, plan: planRotate, run: (*run).rotate, command: "member", faults: 1},
	{name: "lose-key", theme: disks, plan: planLoseKey, run: loseKey, command: "member", faults: 1},
	{name: "set", theme: upgrading, plan: planSet, run: (*run).set, command: "member"},
	{name: "admins", theme: hosts, plan: planAdmins, run: (*run).changeAdmins, command: "member"},
	{name: "grant", theme: upgrading, plan: planGrant, run: (*run).grant, command: "grant"},
	{name: "revoke", theme: upgrading, possible: canRevoke, plan: planRevoke, run: (*run).revoke, command: "revoke"},
	{name: "lose-disk", theme: disks, plan: planLoseDisk, run: loseDisk, faults: 1, forgets: true},
	{
		name: "old-disk", theme: disks, possible: hasOldDisk, plan: planOldDisk, run: returnWithOldDisk,
		faults: 1, forgets: true,
	},
	{name: "restore", theme: disks, plan: planRestore, run: (*run).restore, offline: true},
	{name: "restore-by-host", theme: hosts, plan: planNewCluster, run: (*run).restoreByHost, offline: true},
	{name: "seal", theme: hosts, plan: planSeal, run: (*run).seal, offline: true},
	{name: "seal-lost-disks", theme: disks, plan: planSealLostDisks, run: (*run).sealLostDisks, offline: true},
	{name: "seal-borrowed", theme: hosts, plan: planSealBorrowed, run: (*run).sealLostDisks, offline: true},
	{
		name: "seal-lagging", theme: disks, possible: isRaised, plan: planSealBorrowed, run: (*run).sealLagging,
		offline: true,
	},
	{name: "seal-replay", theme: hosts, possible: runsTill, plan: planSealReplay, run: (*run).sealReplay, offline: true},
	{name: "upgrade", theme: upgrading, possible: canUpgrade, plan: planRoll, run: (*run).roll, rolling: true},
	{name: "go-back", theme: upgrading, possible: canGoBack, plan: planRoll, run: (*run).roll, rolling: true},
	{name: "raise", theme: upgrading, possible: canRaise, plan: planRaise, run: (*run).raise, command: "member"},
}

// guests lists the clients whose rights are granted and revoked during a run.
var guests = []string{"alice", "bob"}

func canGrow(m *model) bool    { return m.size() < maxReplicas }
func canShrink(m *model) bool  { return m.size() > minReplicas }
func canRevoke(m *model) bool  { return len(grantedGuests(m)) > 0 }
func hasOldDisk(m *model) bool { return len(withOldDisk(m)) > 0 }
func canUpgrade(m *model) bool { return m.released }
func canGoBack(m *model) bool  { return !m.released && !m.raised }
func canRaise(m *model) bool   { return !m.released && !m.raised }
func isRaised(m *model) bool   { return m.raised }
func runsTill(m *model) bool   { return m.machine == "till" }

func grantedGuests(m *model) []string {
	return slices.DeleteFunc(slices.Clone(guests), func(name string) bool { return m.grants[name].key == 0 })
}

func withOldDisk(m *model) []int {
	return slices.DeleteFunc(m.indexes(), func(i int) bool { return !m.members[i].oldDisk })
}

// chooseTarget picks a random replica as the step's target, and returns its entry in s.after.
func (p *planner) chooseTarget(s *step) *member {
	s.target = pick(p, s.before.indexes()...)
	return &s.after.members[s.target]
}

func planAdd(p *planner, s *step) {
	s.target = slices.Index(s.after.members, member{})
	if s.target < 0 {
		s.target = len(s.after.members)
		s.after.members = append(s.after.members, member{})
	}
	s.after.members[s.target] = p.newMember(s.number)
}

func planRemove(p *planner, s *step)   { *p.chooseTarget(s) = member{} }
func planReplace(p *planner, s *step)  { *p.chooseTarget(s) = p.newMember(s.number) }
func planRotate(p *planner, s *step)   { p.chooseTarget(s).key = p.newKey() }
func planLoseDisk(p *planner, s *step) { p.chooseTarget(s) }
func planOldDisk(p *planner, s *step) {
	s.target = pick(p, withOldDisk(s.before)...)
	s.after.members[s.target].oldDisk = false
}

func planMove(p *planner, s *step) {
	r := p.chooseTarget(s)
	r.host = p.newHost()
	r.file = s.number
}

func planRenumber(p *planner, s *step) {
	s.after.firstFile = s.number
	for _, i := range s.after.indexes() {
		s.after.members[i] = member{host: p.newHost(), key: s.before.members[i].key, firstFile: s.number, file: s.number}
	}
}

func planLoseKey(p *planner, s *step) {
	r := p.chooseTarget(s)
	r.key = p.newKey()
	r.file = s.number
	s.byKey = p.chance(2)
}

// limits lists the agreed values that a plan changes, each with values that differ from its default.
var limits = []struct {
	name   string
	values []int
}{
	{"max_clients", []int{15_000, 20_000, 30_000}},
	{"reply_bytes", []int{128 << 10, 256 << 10}},
	{"max_cached_result", []int{2 << 10, 8 << 10}},
	{"max_state_bytes", []int{64 << 20, 4 << 30}},
	{"max_batch", []int{1024, 4096}},
	{"window_bytes", []int{320 << 20, 384 << 20}}, // The default ckpt_interval needs 256 MiB for batches of 1 MiB.
	{"ckpt_interval", []int{4, 6, 8}},
	{"window_checkpoints", []int{5, 6}},
}

func (s *step) set(name string, value int) {
	s.after.settings[name] = value
	s.values = append(s.values, fmt.Sprintf("%s=%d", name, value))
}

// changeLimit gives limits[i] another value.
func (p *planner) changeLimit(s *step, i int) {
	name := limits[i].name
	s.set(name, pick(p, slices.DeleteFunc(slices.Clone(limits[i].values),
		func(v int) bool { return v == s.before.settings[name] })...))
}

// keeps reports whether the plan must leave limits[i] at its default.
func (p *planner) keeps(i int) bool { return p.keepsInterval && limits[i].name == "ckpt_interval" }

func planSet(p *planner, s *step) {
	for _, i := range slices.DeleteFunc(p.Perm(len(limits)), p.keeps)[:1+p.IntN(2)] {
		p.changeLimit(s, i)
	}
	if size := s.before.settings["max_batch_bytes"]; size < 1<<20 && p.chance(4) {
		s.set("max_batch_bytes", size+128<<10) // This limit can only be raised.
	}
}

// planAdmins adds an administrator, who usually then removes all the others.
func planAdmins(p *planner, s *step) {
	s.after.admins = append(s.after.admins, p.newKey())
	if !p.chance(4) {
		s.after.admins = []int{s.after.admin()}
		s.after.shutOut = s.before.admin()
	}
}

func planGrant(p *planner, s *step) {
	s.client = pick(p, guests...)
	if old := s.before.grants[s.client].key; old != 0 {
		s.after.shutOut = old
	}
	s.after.grants[s.client] = grant{
		key:    p.newKey(),
		rights: pick(p, "submit,read", "submit", "read"),
		ids:    pick(p, 4, 16),
	}
}

func planRevoke(p *planner, s *step) {
	s.client = pick(p, grantedGuests(s.before)...)
	old := s.before.grants[s.client]
	s.after.grants[s.client] = grant{ids: old.ids}
	s.after.shutOut = old.key
}

func planNewCluster(p *planner, s *step) {
	s.after.members = nil
	s.after.firstFile = s.number
	for range minReplicas + p.IntN(2) {
		s.after.members = append(s.after.members, p.newMember(s.number))
	}
}

// planRestore plans a restore into a directory, which also creates a new administrator.
func planRestore(p *planner, s *step) {
	planNewCluster(p, s)
	s.after.admins = append(s.after.admins, p.newKey())
}

// planSeal plans a seal that may change a limit, or replace a lost administrator key.
func planSeal(p *planner, s *step) {
	s.after.firstFile = s.number
	for _, i := range s.after.indexes() {
		r := &s.after.members[i]
		r.firstFile = s.number
		r.file = s.number
		r.oldDisk = false
	}

	if p.chance(2) {
		i := p.IntN(len(limits))
		if p.keeps(i) {
			i = (i + 1) % len(limits)
		}
		p.changeLimit(s, i)
	}
	if p.chance(3) {
		s.after.admins = []int{p.newKey()}
		s.after.shutOut = s.before.admin()
	}
}

// planSealLostDisks plans a seal after the loss of just enough disks to leave no quorum.
func planSealLostDisks(p *planner, s *step) {
	s.lost = p.some(s.before.indexes(), s.before.size()-s.before.quorum()+1)
	planSeal(p, s)
}

// planSealBorrowed plans a seal after the loss of every disk except the target's.
func planSealBorrowed(p *planner, s *step) {
	p.chooseTarget(s)
	s.lost = s.before.indexes(s.target)
	planSeal(p, s)
}

// planSealReplay plans a seal with a corrected server.
func planSealReplay(p *planner, s *step) {
	s.after.corrections++
	planSeal(p, s)
}

// planRoll plans an upgrade, or the way back. Each operator first fetches the current file, because the command that
// ends their turn cannot work with an outdated one.
func planRoll(_ *planner, s *step) {
	s.after.released = !s.before.released
	for _, i := range s.after.indexes() {
		s.after.members[i].file = s.number - 1
	}
}

// planRaise also changes a limit, so that there is a change to make even if the release has the newest rules.
func planRaise(p *planner, s *step) {
	p.raise(s.after)
	p.changeLimit(s, 0)
}

// raise switches a model to the newest rules, and adds the partners if the plan calls for several administrators.
func (p *planner) raise(m *model) {
	m.raised = true
	if p.several {
		m.partners = partnerKeys
		m.approvals = adminQuorum
		m.orgs = map[int]int{}
	}
}
