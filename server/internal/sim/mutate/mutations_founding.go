package main

func init() { mutations = append(mutations, foundingMutations...) }

const (
	foundMarkFile    = "server/replica/disk_founding.go"
	foundOrderFile   = "server/replica/serve_found.go"
	foundCommandFile = "client/command/operate_found.go"
	foundPackage     = "client/command"
)

// foundingMutations break the guards against a second founding (docs/internals/storage.md).
var foundingMutations = []mutation{
	{id: "fd1", what: "a replica with keys founds its cluster without a mark", pkg: "server/replica",
		scenario: "TestOneRebuiltHostRejoinsButThreeFoundNothing", says: "an empty replica votes", patches: []patch{
			{foundMarkFile, "(r.founder.marked || !needsMark)", "(r.founder.marked || !needsMark || true)"},
		}},
	{id: "fd2", what: "the mark outlasts the first vote", pkg: "server/replica",
		scenario: "TestTheMarkDoesNotOutlastTheFirstVote", says: "an empty replica votes", patches: []patch{
			{foundMarkFile, "joined == 0 || uint64(k) < joined", "joined == 0 || true"},
		}},
	{id: "fd3", what: "the mark outlasts a crash after joining", pkg: "server/replica",
		scenario: "TestTheMarkDoesNotOutlastTheFirstVote", says: "an empty replica votes", patches: []patch{
			{foundMarkFile, "if at.Joined || at.Lost ||", "if at.Lost ||"},
		}},
	{id: "fd4", what: "a mark counts for any key", pkg: "server/replica",
		scenario: "TestAReplicaThatMayNotFoundDoesNotCompleteAFoundingQuorum", says: "an empty replica votes",
		patches: []patch{
			{"server/internal/storage/founder.go", `string(text) == key+"\n"`, "len(text) > 0"},
		}},
	{id: "fd5", what: "a single replica founds its cluster by itself", pkg: foundPackage,
		scenario: "TestASingleReplicaWaitsToBeFounded", says: "the cluster is already running", patches: []patch{
			{restartFile, "if r.c.N == 1 && r.restart.restored {", "if r.c.N == 1 {"},
		}},
	{id: "fd6", what: "one administrator's orders count again and again", pkg: foundPackage,
		scenario: "TestAQuorumOfAdministratorsFoundsACluster", says: "exit code 0, want 10", patches: []patch{
			{foundOrderFile, "f.orders[by] = true", "f.orders[fmt.Sprint(len(f.orders))] = true"},
		}},
	{id: "fd7", what: "an operator orders the founding", pkg: foundPackage,
		scenario: "TestAnOperatorCannotOrderAReplicaToFoundAClusterWithAdministrators", says: "want a refusal",
		patches: []patch{
			{"server/internal/gateway/api_records.go", "a.auth != nil && !a.caller(ctx).listed()", "false"},
		}},
	{id: "fd8", what: "a silent replica does not stop the founding", pkg: foundPackage,
		scenario: "TestFoundWaitsForEveryReplicaThatIsNotLeftOut", says: "exit code 0, want 1", patches: []patch{
			{foundCommandFile, "if objection == nil && s.unusable != nil {", "if false {"},
		}},
	{id: "fd9", what: "a survivor's history does not stop the founding", pkg: foundPackage,
		scenario: "TestFoundRefusesIfASurvivorHasExecutedABatch", says: `"found"`, patches: []patch{
			{foundCommandFile, "cmp.Or(f.history, f.checkFiles())", "f.checkFiles()"},
		}},
	{id: "fd10", what: "a cluster is founded beside its founding file", pkg: foundPackage,
		scenario: "TestFoundRefusesBesideTheFoundingFile", says: "exit code 0, want 1", patches: []patch{
			{foundCommandFile, `cli.OldestVersion(c.path); kept != ""`, "cli.OldestVersion(c.path); false"},
		}},
	{id: "fd11", what: "replicas are ordered before all have agreed", pkg: foundPackage,
		scenario: "TestAReplicaThatKnowsOfAHistoryStopsTheFounding", says: "exit code 0, want 1", patches: []patch{
			{foundCommandFile, "_, objection = f.order(ctx, s.waiting, true)", "objection = nil"},
		}},
	{id: "fd12", what: "rebuilt hosts that have the proof of an epoch declare each other new", pkg: commandPackage,
		scenario: "TestReplicasThatRestartedEmptyCannotOutvoteTheSurvivor", says: "has lost its data", patches: []patch{
			{restartFile, "!r.c.Invited && !p.status.MayNotFound", "!r.isInvited()"},
		}},
}
