package main

func init() { mutations = append(mutations, operatorMutations...) }

const (
	foundingPackage = "internal/cluster/founding"
	healthPackage   = "client/internal/health"

	clusterIDFile = foundingPackage + "/id.go"
	ownHealthFile = healthPackage + "/own.go"
	ownPaceFile   = healthPackage + "/pace.go"

	originTest     = "TestAFounderAcceptsOnlyAnIDThatFollowsFromItsDescription"
	laggardTest    = "TestARestartWaitsForAPeerOnlyIfItStaysBehind"
	lowRestartTest = "TestARestartIsRefusedIfLowDisksWouldThenStopTheWrites"
)

// operatorMutations break the rules that make the operators' ordinary steps safe: a cluster gets a new id, a log keeps
// its entries, and a restart waits for the other replicas.
var operatorMutations = []mutation{
	{id: "op1", what: "every description has the same nonce", pkg: foundingPackage,
		scenario: "TestOneFounderMakesTheIDNew", says: "gives the rehearsal's id", patches: []patch{
			{foundingPackage + "/description.go", "Nonce: rand.Text()", `Nonce: "A"`},
		}},
	{id: "op2", what: "the founders may choose the id", pkg: foundingPackage,
		scenario: "TestOneFounderMakesTheIDNew", says: "a chosen id", patches: []patch{
			{foundingPackage + "/assemble.go", "ok && anyNonce(all)", "ok && false"},
		}},
	{id: "op3", what: "a founder accepts an id that follows from other descriptions", pkg: foundingPackage,
		scenario: originTest, says: "accepts the rehearsal's id with its own file", patches: []patch{
			{clusterIDFile, "return isListed && (", "return (isListed || true) && ("},
		}},
	{id: "op4", what: "a founder believes the comments without deriving the id", pkg: foundingPackage,
		scenario: originTest, says: "accepts the rehearsal's id", patches: []patch{
			{clusterIDFile, "(id == derived ||", "(true ||"},
		}},

	{id: "op5", what: "history_keep limits a log unasked", pkg: "internal/cluster/config",
		scenario: "TestOnlyAnExplicitChoiceLimitsTheEntriesOfALog", says: "the history is limited", patches: []patch{
			{"internal/cluster/config/history.go", "c.LogEntries != DeleteOldest", "c.Omits(\"history_keep\")"},
		}},

	{id: "op6", what: "a restart counts on a peer that is catching up", pkg: healthPackage,
		scenario: laggardTest, says: "the restart is allowed after", patches: []patch{
			{ownHealthFile, "case link.GetLastExecuted() < goal:", "case false:"},
		}},
	{id: "op7", what: "a peer has caught up once it reaches the first goal, however late", pkg: healthPackage,
		scenario: laggardTest, says: "a peer that never gets closer", patches: []patch{
			{ownPaceFile, "for len(p.marks) > 1 && ", "for false && "},
		}},
	{id: "op8", what: "a replica that has just started sets the goal", pkg: healthPackage,
		scenario: laggardTest, says: "has just started", patches: []patch{
			{ownPaceFile, " || unreadyToRestart(c, r) != none", ""},
		}},
	{id: "op9", what: "one peer's claim raises the goal", pkg: healthPackage,
		scenario: laggardTest, says: "a liar far ahead", patches: []patch{
			{ownPaceFile, "return max(byPeers, ", "return max(byPeers, c.about(r.Claim, 1).GetLastExecuted(), "},
		}},
	{id: "op10", what: "a replica may be restarted although the writes need its disk", pkg: healthPackage,
		scenario: lowRestartTest, says: `want "is needed for writes"`, patches: []patch{
			{ownHealthFile, "Decide(^low.With(r.Index))", "Decide(^low)"},
		}},
}
