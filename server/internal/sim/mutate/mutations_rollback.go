package main

const (
	rollbackFile = offlinePackage + "/rollback.go"
	evidenceFile = offlinePackage + "/evidence.go"
	undoFile     = "server/internal/execution/rollback.go"

	lossModel   = "TestWhateverLosesAnAnsweredWriteIsARollback"
	lostQuietly = "an answered write is lost without a rollback"
	witnessTest = "TestAnOrdinarySealNeedsAQuorumOfWitnessesAndNoLoss"
	timeTest    = "TestAVoterRefusesATimeWithWhichNumbersCouldRepeat"
	replayTest  = "TestALostGrantCannotBeReplayedAfterASealOfACopyThatLags"
	noVote      = "want no vote"
)

func init() { mutations = append(mutations, rollbackMutations...) }

// rollbackMutations break the fourth rule of a recovery (docs/internals/recovery.md), and what a rollback does.
var rollbackMutations = []mutation{
	{id: "rb1", what: "a vote for a copy is no rollback",
		pkg: offlinePackage, scenario: lossModel, says: lostQuietly, patches: []patch{
			{rollbackFile, "case s.copied:", "case false:"},
		}},
	{id: "rb2", what: "--accept-loss finishes an ordinary seal",
		pkg: offlinePackage, scenario: lossModel, says: lostQuietly, patches: []patch{
			{countFile, "return len(losses) > 0 || witnesses <", "return witnesses <"},
		}},
	{id: "rb3", what: "an ordinary seal needs no quorum of witnesses",
		pkg: offlinePackage, scenario: witnessTest, says: "a vote for a copy", patches: []patch{
			{countFile, "witnesses < protocol.Quorum(c.Voters)", "witnesses < 1"},
		}},
	{id: "rb4", what: "a host follows an ordinary seal that lacks a committed batch",
		pkg: offlinePackage, scenario: witnessTest, says: "a follower that committed", patches: []patch{
			{countFile, "return slices.ContainsFunc(losses, c.isCommitted)", "return false"},
		}},
	{id: "rb5", what: "a voter accepts a time from the future",
		pkg: offlinePackage, scenario: timeTest, says: "is ahead of", patches: []patch{
			{rollbackFile, "case t.After(now):", "case false:"},
		}},
	{id: "rb6", what: "a voter accepts a time just after the last rollback",
		pkg: offlinePackage, scenario: timeTest, says: "nearer to the last", patches: []patch{
			{rollbackFile, "!t.After(last) || t.Sub(last) < now.Sub(t)", "!t.After(last)"},
		}},
	{id: "rb7", what: "a host votes although a revoked key would come back",
		pkg: commandPackage, scenario: replayTest, says: noVote, patches: []patch{
			{evidenceFile, "if len(open) > 0 {", "if false {"},
		}},
	{id: "rb8", what: "a barred key can be granted again",
		pkg: commandPackage, scenario: replayTest, says: "a barred key works again", patches: []patch{
			{"server/internal/execution/clienttable/bar.go", "t.setNumber(entry, 1)", "t.setNumber(entry, 0)"},
		}},
	{id: "rb9", what: "a host ignores the administrators in its configuration",
		pkg: commandPackage, scenario: "TestAReplacedAdministratorStaysOut", says: noVote, patches: []patch{
			{evidenceFile, "r.compareFile(file)", "_ = file"},
		}},
	{id: "rb10", what: "a rollback leaves the proposals open",
		pkg: commandPackage, scenario: "TestOnlyARollbackVoidsProposalsAndSetsAFloor", says: "leaves the proposals",
		patches: []patch{
			{undoFile, "p.State = request.ProposalVoid", "p.State = request.ProposalOpen"},
		}},
	{id: "rb11", what: "etcd's revision rises by a fixed amount",
		pkg: "server/internal/etcd", scenario: "TestARollbackRaisesTheRevisionAndCompacts", says: "the revision went from",
		patches: []patch{
			{"server/internal/etcd/rollback.go", "from+leastRise+max(floor-then, 0)", "from+leastRise"},
		}},
	{id: "rb12", what: "a restore by one party consults only the backup's configuration",
		pkg: commandPackage, scenario: "TestOnePartyConsultsItsOwnConfigurationToo", says: noVote, patches: []patch{
			{commandPackage + "/recovercmd.go", "[]*config.Config{in.from}, own...)", "[]*config.Config{in.from}, own[:0]...)"},
		}},
	{id: "rb13", what: "finish is silent about the revoked keys that come back",
		pkg: commandPackage, scenario: "TestFinishNamesTheRevokedKeysThatComeBack", says: "revokes only laptop",
		patches: []patch{
			{commandPackage + "/recoverfinish.go", "r.warnOfRevivals(r.latestOfMembers(all, won, mine), voters, won, mine)", ""},
		}},
	{id: "rb14", what: "a host votes for the id of a restore that it has finished",
		pkg: commandPackage, scenario: "TestAnIDServesOnlyUntilThisHostHasFinished", says: "leave out --id",
		patches: []patch{
			{commandPackage + "/recovercmd.go", " || r.record.Finished > 0", ""},
		}},
	{id: "rb15", what: "a host follows the votes for a restore that was given up",
		pkg: commandPackage, scenario: "TestAnOutvotedHostFollowsASecondRestore", says: "does not follow",
		patches: []patch{
			{commandPackage + "/recoverfinish.go", " && p.time().After(r.lastRollback())", ""},
		}},
}
