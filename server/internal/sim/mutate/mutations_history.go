package main

func init() { mutations = append(mutations, historyMutations...) }

const (
	writesPackage   = "server/internal/execution"
	writesFile      = writesPackage + "/history_writes.go"
	searchPackage   = "internal/history/keyhistory"
	keyHistoryTests = "client/command"
	raiseScenario   = "TestTheRaiseShowsAProgramsWritesOnlyToThoseWhoMayMirrorThem"
)

// historyMutations break the rules that keep the history of a key complete, and a program's entries hidden.
var historyMutations = []mutation{
	{id: "h1", what: "the feed of events shows the records of a program's writes", pkg: writesPackage, scenario: "TestAProgramsWritesBeforeTheRaiseAreAGap", says: "program/put", patches: []patch{
		{writesPackage + "/history_feed.go", "b.source == programEvents && deployment.IsWrite(topic)", "false && deployment.IsWrite(topic)"},
	}},
	{id: "h2", what: "a program's batches from before the raise pass for ones without writes", pkg: writesPackage, scenario: "TestAProgramsWritesBeforeTheRaiseAreAGap", says: "gap 1 to 3", patches: []patch{
		{writesFile, "if e.Program().Exists() {", "if false {"},
	}},
	{id: "h3", what: "a batch whose events are lost passes for one without writes", pkg: writesPackage, scenario: "TestWhateverTheHistoryLacksIsAGapInTheWritesOfAKey", says: "gap 6 to 6", patches: []patch{
		{writesFile, "return !events.Failed", "return true"},
	}},
	{id: "h4", what: "a write gets the organisation that its client has after the batch", pkg: writesPackage, scenario: "TestAWriteKeepsTheOrganisationThatItsClientHadThen", says: "the writes of", patches: []patch{
		{"server/internal/execution/clienttable/register_past.go", "max(p.from, a.Batch+1)", "max(p.from, a.Batch)"},
	}},
	{id: "h5", what: "f+1 signatures prove a gap in the writes of a key", pkg: "internal/history/signedanswer", scenario: "TestOnlyAQuorumProvesAGapInTheWritesOfAKey", says: "want 3", patches: []patch{
		{"internal/history/signedanswer/signedanswer.go", "lost := a.GetSubject() == pbftv1.Subject_SUBJECT_CHANGES &&", "lost := paged &&"},
	}},
	{id: "h6", what: "the right history is enough to see a program's writes", pkg: keyHistoryTests, scenario: raiseScenario, says: "put  SECRET", patches: []patch{
		{gatewayPackage + "/access_rights.go", "return s.mayNow(ctx, request.RightBackup)", "return nil"},
	}},
	{id: "h7", what: "ReadHistory shows a program's writes to a key that may not mirror", pkg: keyHistoryTests, scenario: raiseScenario, says: "a key that may not mirror has got", patches: []patch{
		{"server/replica/serve_history.go", "if !caller.SeesWrites {", "if false {"},
	}},
	{id: "h8", what: "a replica signs a gap in batches that a peer confirms", pkg: keyHistoryTests, scenario: "TestAGapIsReportedAlthoughEachReplicaHasAnotherOne", says: "has got a gap signed", patches: []patch{
		{gatewayPackage + "/vouch_signatures_gap.go", "if g.isUnconfirmed(q.Batch - 1) {", "if true {"},
	}},
	{id: "h9", what: "a gap in the writes of a key gets the date of a rollback during the search", pkg: searchPackage,
		scenario: "TestAGapDoesNotHideARollbackDuringTheSearch", says: "to be refused", patches: []patch{
			{searchPackage + "/keyhistory.go", "reused.Current(), check(ctx, src, before)", "reused.Current(), nil"},
		}},
}
