package main

const rebuildsTest = "TestRebuiltHostsBeginNoSecondHistory"

func init() { mutations = append(mutations, markMutations...) }

// markMutations let a replica found its cluster without the right to do so.
var markMutations = []mutation{
	{id: "mk1", what: "a replica founds its cluster without a mark", scenario: rebuildsTest, patches: []patch{
		{restoreFile, "if y.joined && !y.lost && r.h == 0 {", "if true {"},
	}},
	{id: "mk2", what: "a rebuilt host gets a new mark", scenario: rebuildsTest, patches: []patch{
		{"server/internal/sim/disk.go", "d.marked = false", "d.marked = true"},
	}},
	{id: "mk3", what: "rebuilt hosts believe each other once they have the proof of an epoch",
		scenario: "TestRebuiltHostsBeginNoSecondHistoryInALaterEpoch", patches: []patch{
			{restartFile, "!r.c.Invited && !p.status.MayNotFound", "!r.isInvited()"},
		}},
}
