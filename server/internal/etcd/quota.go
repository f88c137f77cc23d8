package etcd

import (
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// The quotas add up to at most 3/8 of the state. Another 3/8 is divided among the spaces for the records that the sweep
// must spare, and 1/16 among the writers for leases. Everything else can be swept, so no writer can fill the store.

// quotaOverhead is what a record counts on top of its key and value. No record's actual overhead is larger.
const quotaOverhead = 48

// outsideSpaces is the index that Spaces.Find returns for a key outside all spaces.
const outsideSpaces = -1

// tenancy is the cache of the spaces and their usage.
type tenancy struct {
	spaces     statemachine.Spaces
	generation uint64  // changes whenever the spaces do
	quotas     int     // the sum of all quotas
	usage      []usage // one element for each space

	// writers holds the names that the spaces list, and endings the endings that they list.
	writers, endings map[string]*writer
}

// hasRulesV3 reports whether the rules had reached version 3 when the spaces were last loaded.
func (t *tenancy) hasRulesV3() bool { return impliesRulesV3(t.generation) }

// impliesRulesV3 reports whether a generation from statemachine.SpacesOf belongs to version 3 of the rules or a later
// one. That version introduced spaces, so the generation is 0 until then.
func impliesRulesV3(generation uint64) bool { return generation > 0 }

// A writer is a name or an ending that at least one space lists.
type writer struct {
	quotas   int // the sum of the quotas of its spaces
	compacts bool
}

// usage holds the sizes of one space's records.
type usage struct {
	live      int // the latest versions of the existing keys
	deletions int // the records that would be needed to delete those keys
	young     int // the records after meta.aging
	aging     int // the other records after meta.aged
}

// charge returns what a version of a key counts towards the quota.
func charge(p *op.Pair) int { return quotaOverhead + len(p.Key) + len(p.Value) }

// add accounts for a change.
func (u *usage) add(c *change) {
	size := c.size()
	keys := 1
	if c.kind == runRecord { // It counts as much as separate deletions would.
		keys = int(c.run.keys)
		size = keys*quotaOverhead + c.keyBytes
	}

	u.young += size
	if c.oldSize > 0 {
		u.live -= c.oldSize
		u.deletions -= deletionSize(keys, len(c.Key)+c.keyBytes)
	}
	if c.kind == putRecord {
		u.live += size
		u.deletions += deletionSize(1, len(c.Key))
	}
}

// loadSpaces brings the cache up to date. Only new spaces have to be measured.
func (a *App) loadSpaces(st statemachine.View) {
	spaces, generation := statemachine.SpacesOf(st)
	if generation == a.generation {
		return
	}

	old := a.tenancy
	a.tenancy = tenancy{
		spaces: spaces, generation: generation, writers: make(map[string]*writer), endings: make(map[string]*writer),
	}

	// Leases refer to the spaces by their indexes, which may have shifted.
	samePrefix := func(s, t statemachine.Space) bool { return s.Prefix == t.Prefix }
	if !slices.EqualFunc(old.spaces, spaces, samePrefix) {
		a.recountLeases()
	}

	for _, s := range spaces {
		if i := old.spaces.Find([]byte(s.Prefix)); i >= 0 && old.spaces[i].Prefix == s.Prefix {
			a.usage = append(a.usage, old.usage[i])
		} else {
			a.usage = append(a.usage, a.measure(st, s.Prefix))
		}
		a.quotas += s.Quota
		credit(a.writers, s.Writers, s)
		credit(a.endings, s.Endings, s)
	}
}

// credit credits the writers with the given names with the quota of s and its right to compact.
func credit(writers map[string]*writer, names []string, s statemachine.Space) {
	for _, name := range names {
		w := writers[name]
		if w == nil {
			w = &writer{}
			writers[name] = w
		}

		w.quotas += s.Quota
		w.compacts = w.compacts || s.Compact
	}
}

// A standing says how the spaces list a client. A field is nil if no space lists it in that way.
type standing struct{ byName, byEnding *writer }

func (t *tenancy) standingOf(client string) standing {
	s := standing{byName: t.writers[client]}
	if len(t.endings) > 0 {
		s.byEnding = t.endings[rules.EndingOf(client)]
	}
	return s
}

func (s standing) writes() bool { return s.byName != nil || s.byEnding != nil }

func (s standing) compacts() bool {
	return (s.byName != nil && s.byName.compacts) || (s.byEnding != nil && s.byEnding.compacts)
}

// measure works out the usage of a space from its records. It visits deleted keys too, because their history counts.
func (a *App) measure(st statemachine.View, prefix string) (u usage) {
	a.index.walk(keysFrom([]byte(prefix)), 0, func(it item) bool {
		if !strings.HasPrefix(it.key(), prefix) {
			return false
		}

		for _, s := range it.versions() {
			if revision := s.position().Revision; revision > a.meta.aging {
				u.young += quotaOverhead + len(it.key()) + len(a.pair(st, s).Value)
			} else if revision > a.meta.aged {
				u.aging += quotaOverhead + len(it.key()) + len(a.pair(st, s).Value)
			}
		}

		if it.last.exists() {
			u.live += int(it.size)
			u.deletions += deletionSize(1, len(it.key()))
		}
		return true
	})
	return u
}

// checkQuotas returns an error if permitted changes would take a space beyond its quota or its share of the history.
// Deletions are never refused, so puts must leave room for their records.
func (a *App) checkQuotas(changes []change, store occupancy) op.Error {
	if len(a.spaces) == 0 {
		return op.OK
	}

	// Only the spaces that change are copied, so that a write takes no longer if there are many others.
	if missing := len(a.usage) - len(a.planned); missing > 0 {
		a.planned = append(a.planned, make([]usage, missing)...)
	}
	for i := range changes {
		a.planned[changes[i].space] = a.usage[changes[i].space]
	}
	for i := range changes {
		a.planned[changes[i].space].add(&changes[i])
	}

	for i := range changes {
		if c := &changes[i]; c.kind == putRecord && !a.fitsPlannedUsage(c.space, store) {
			return op.ErrNoSpace
		}
	}
	return op.OK
}

// fitsPlannedUsage reports whether a space has room for its usage in a.planned.
func (a *App) fitsPlannedUsage(space int, store occupancy) bool {
	planned := &a.planned[space]
	quota := a.spaces[space].Quota

	// A space that is already above its quota still accepts puts that do not make it grow.
	if planned.live > max(quota, a.usage[space].live) {
		return false
	}

	allHistory := store.limit / 8 * 3
	share := quota * max(allHistory/max(a.quotas, 1), 1)
	recent := planned.young + planned.aging
	if recent+min(planned.deletions, quota) > share {
		return false
	}

	// In a tight store the sweep is behind, so the busiest spaces have to wait for it.
	return !store.tight() || recent <= share/8
}

// SpaceUsage implements statemachine.SpaceMeter.
func (a *App) SpaceUsage(st statemachine.View, i int) int {
	a.loadSpaces(st)
	return a.usage[i].live
}

// KeysOutside implements statemachine.SpaceMeter.
func (a *App) KeysOutside(_ statemachine.View, prefix string) (n int) {
	a.index.walk(keysFrom(nil), 0, func(it item) bool {
		if it.last.exists() && !strings.HasPrefix(it.key(), prefix) {
			n++
		}
		return true
	})
	return n
}
