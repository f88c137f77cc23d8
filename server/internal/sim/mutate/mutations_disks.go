package main

func init() {
	for _, m := range diskMutations {
		m.pkg = "server/internal/consensus"
		mutations = append(mutations, m)
	}
}

const (
	disksFile = "server/internal/consensus/ext_disks.go"
	disksTest = "TestWritesAreRefusedWhileADiskIsLowAndThoseWithRoomAreNoQuorum"
)

// diskMutations break the rule for low disks (docs/internals/flow-control.md#limits-on-timers).
var diskMutations = []mutation{
	{id: "d1", what: "one replica's claim of a low disk stops the writes",
		scenario: "TestOneFaultyReplicaCannotGetWritesRefused", says: "refuse writes, by saying", patches: []patch{
			{disksFile, "return roomy >= r.q", "return roomy > r.q"},
		}},
	{id: "d2", what: "a stopped replica counts as having room",
		scenario: disksTest, says: "refuses writes: false, want true", patches: []patch{
			{disksFile, "!isLow(p) && r.isRunning(p)", "!isLow(p)"},
		}},
	{id: "d3", what: "an outage is taken for a lack of disk space",
		scenario: disksTest, says: "two stopped replicas", patches: []patch{
			{disksFile, "return r.lowDisks() != 0 && ", "return "},
		}},
	{id: "d4", what: "writes are refused because the primary suspends the timers",
		scenario: "TestAPrimaryThatSuspendsTheTimersStillCountsAsHavingRoom", says: "refused: true", patches: []patch{
			{disksFile, "{ return p.status.OwnDiskLow }", "{ return p.status.LowDisk }"},
		}},
}
