//go:build linux

package main

import (
	"math/rand/v2"
	"slices"
)

// A theme is a group of operations that a seed prefers, so that a few short plans cover all of them.
type theme uint64

const (
	upgrading theme = iota // The plan starts with the programs of the latest release.
	growing                // The cluster grows to seven replicas and shrinks again.
	disks
	hosts
	themes
)

const (
	minReplicas = 4
	maxReplicas = 7

	// These clients carry the load, and keep their grants throughout.
	libraryClient = "app"
	commandClient = "cli"
)

// The edits have random numbers of their own, so that a change to them leaves the rest of every plan as it is.
const (
	stepStream = iota
	editStream
	openingStream
)

// keepsInterval reports whether a seed keeps the default ckpt_interval, as a new operator would. The others choose a
// short one, so that they pass many checkpoints.
func keepsInterval(seed uint64) bool { return seed%3 == 0 }

// A planner draws the steps of a seed. A shorter plan is a prefix of a longer one.
type planner struct {
	*rand.Rand
	theme    theme
	history  []*model // history holds the model after each step. Entry n is what file n describes.
	last     *step
	used     map[*kind]bool
	shrinks  bool // shrinks is true from the time the cluster has seven replicas until it has four.
	several  bool // several is true if changes need several administrators, as soon as the rules allow that.
	lastHost int
	lastKey  int

	edits         *rand.Rand
	keepsInterval bool
}

// plan returns the initial model of a seed, and its first n steps.
func plan(seed uint64, n int) (*model, []*step) {
	p := &planner{
		Rand: rand.New(rand.NewPCG(seed, stepStream)), edits: rand.New(rand.NewPCG(seed, editStream)),
		theme: theme(seed) % themes, keepsInterval: keepsInterval(seed), used: map[*kind]bool{}, last: &step{},
	}
	m := &model{
		machine: pick(p, "log", "kv", "kv", "till", "till"), admins: []int{p.newKey()},
		settings: map[string]int{"ckpt_interval": pick(p, 4, 8), "max_batch_bytes": 512 << 10},
		grants:   map[string]grant{libraryClient: {p.newKey(), "submit,read", 16}, commandClient: {p.newKey(), "submit", 16}},
		released: p.theme == upgrading,
	}
	if m.released && m.machine == "till" {
		m.machine = "kv" // That server is built only from the current sources.
	}
	if p.keepsInterval {
		delete(m.settings, "ckpt_interval")
	}
	p.several = (seed+seed/uint64(themes))%2 == 0
	if m.released {
		m.fromZero = seed/uint64(themes)%4 >= 2 // This is independent of p.several.
	} else {
		p.raise(m)
	}
	for range minReplicas {
		m.members = append(m.members, p.newMember(0))
	}
	p.history = []*model{m}
	steps := make([]*step, n)
	for i := range steps {
		steps[i] = p.next()
	}
	return m, steps
}

func (p *planner) next() *step {
	m := p.history[len(p.history)-1]
	s := &step{number: len(p.history), kind: p.chooseKind(m), before: m, after: m.clone(), target: -1, copyDisk: -1}
	s.kind.plan(p, s)
	s.after.saved = m.saved || s.kind.command == "member"
	s.after.recorded = s.kind.command == "member" || (m.recorded && (!s.kind.offline || s.kind.name == "renumber"))
	planOrganisations(s)
	p.chooseOutage(s)
	p.chooseClients(s)
	s.filed = p.history[s.file]
	p.chooseRestart(s)
	p.history = append(p.history, s.after)
	p.chooseEdit(s)
	p.last = s
	p.used[s.kind] = true
	if size := s.after.size(); size == minReplicas || size == maxReplicas {
		p.shrinks = size == maxReplicas
	}
	return s
}

func (p *planner) chooseKind(m *model) *kind {
	var lots []*kind
	for _, k := range kinds {
		if k.possible != nil && !k.possible(m) {
			continue
		}
		weight := 1
		switch {
		case p.theme == growing && k.growth != 0:
			if k.growth < 0 == p.shrinks {
				weight = 100
			}
		case k.name == "upgrade":
			weight = 100 * len(p.history) // The release has been tested already, so a plan soon leaves it.
		case !p.used[k] && (k.theme == p.theme || k.name == "seal-replay"): // Few plans have the server that it needs.
			weight = 20
		case !p.used[k]:
			weight = 2
		}
		lots = append(lots, slices.Repeat([]*kind{k}, weight)...)
	}
	return pick(p, lots...)
}

// chooseOutage picks the replicas that are down during the step. Together with the replicas that the operation itself
// makes unavailable, they never number more than f.
func (p *planner) chooseOutage(s *step) {
	spare := min(s.before.f(), s.after.f()) - s.kind.faults
	if s.kind.offline || s.kind.rolling || spare <= 0 {
		return
	}
	if old := p.last.down; p.last.linger && len(old) <= spare && !slices.Contains(old, s.target) {
		s.down = old
	} else if p.chance(2) {
		s.down = p.some(s.before.indexes(s.target), 1+p.IntN(spare))
		s.linger = p.chance(3)
	}
	for _, i := range s.down {
		if !s.linger && p.chance(2) {
			s.after.members[i].file = s.number // It comes back with a file that is newer than its data.
		}
	}
}

// chooseClients decides how the commands and the load reach the cluster.
func (p *planner) chooseClients(s *step) {
	if !s.kind.rolling {
		s.load = pick(p, "", "", "", idle, asleep)
	}
	if s.kind.offline {
		if s.load == asleep || s.kind.name == "seal-lagging" { // That seal counts batches, so it needs an idle cluster.
			s.load = idle
		}
		s.file = p.usableFile(s, member{})
		s.checkFile = s.number
		return
	}

	s.file = p.usableFile(s, member{})
	s.checkFile = s.number
	if p.chance(2) {
		s.checkFile = p.usableFile(s, member{})
	}

	if s.kind.command != "" {
		s.slow = pick(p, "", "", "", paused, tunneled)
		s.write = s.kind.command == "member" && p.chance(3)
	}
	if s.kind.forgets {
		r := &s.after.members[s.target]
		r.file = p.usableFile(s, *r)
	}
}

// usableFile picks a file from before the step that still leads to the cluster, because it has the address of a replica
// that stays up. If own is not the zero member, the file is meant for a replica that has lost its data. The file must
// then also have the current key of the replica that stays up, and an entry that matches own.
func (p *planner) usableFile(s *step, own member) int {
	var files []int
	for n := s.before.firstFile; n < s.number; n++ {
		then := p.history[n]
		leads := slices.ContainsFunc(s.before.indexes(append([]int{s.target}, s.down...)...), func(i int) bool {
			was := then.member(i)
			is := s.before.members[i]
			return was.host == is.host && (was.key == is.key || !own.present())
		})
		if leads && (!own.present() || then.member(s.target).sameEntry(own)) {
			files = append(files, n)
		}
	}
	return pick(p, files[0], pick(p, files...), files[len(files)-1])
}

// chooseRestart picks the replicas that are restarted after the operation.
func (p *planner) chooseRestart(s *step) {
	s.restart = s.after.indexes()
	if s.linger {
		s.restart = s.after.indexes(s.down...)
	}
	if p.chance(2) {
		s.restart = p.some(s.restart, 1+p.IntN(len(s.restart)))
	}
	s.kill = p.chance(2)
	for _, i := range s.restart {
		r := &s.after.members[i]
		if i != s.target && !slices.Contains(s.down, i) { // Those replicas keep the file that they just started with.
			r.file = pick(p, r.file, r.firstFile, r.firstFile+p.IntN(s.number-r.firstFile+1), s.number)
		}
	}
	if i := pick(p, s.restart...); !s.after.members[i].oldDisk {
		s.copyDisk = i
		s.after.members[i].oldDisk = true
	}
}

func (p *planner) newKey() int {
	p.lastKey++
	return p.lastKey
}

func (p *planner) newHost() int {
	p.lastHost++
	return p.lastHost
}

// newMember returns a replica on a new host that begins with the given file.
func (p *planner) newMember(file int) member {
	return member{host: p.newHost(), key: p.newKey(), firstFile: file, file: file}
}

// chance returns true with a probability of 1/n.
func (p *planner) chance(n int) bool { return p.IntN(n) == 0 }

// some returns n randomly chosen indexes, in ascending order.
func (p *planner) some(indexes []int, n int) []int {
	indexes = slices.Clone(indexes)
	p.Shuffle(len(indexes), func(i, j int) { indexes[i], indexes[j] = indexes[j], indexes[i] })
	return slices.Sorted(slices.Values(indexes[:n]))
}

func pick[T any](p *planner, from ...T) T { return from[p.IntN(len(from))] }
