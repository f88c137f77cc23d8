package main

const (
	offlinePackage = "server/internal/offline"
	commandPackage = "server/command"

	recordFile     = offlinePackage + "/vote_record.go"
	countFile      = offlinePackage + "/vote_count.go"
	tailFile       = offlinePackage + "/tail_verify.go"
	hostRecordFile = commandPackage + "/recoverrecord.go"

	// sealModel searches all courses of a seal. Its run without a mutation is what checks the real rules in the gate.
	sealModel = "TestTheRulesOfASealAreSafe"
	lostWrite = "an answered write is lost"
)

func init() { mutations = append(mutations, sealMutations...) }

// sealMutations break the first three rules of a seal (docs/internals/recovery.md), which the simulator does not run.
var sealMutations = []mutation{
	// One key signs one first state per epoch.
	{id: "s1", what: "a host votes for two states in one epoch",
		pkg: offlinePackage, scenario: sealModel, says: "an epoch has two certified first states", patches: []patch{
			{recordFile, "(epoch == v.Epoch && state == v.State)", "epoch == v.Epoch"},
		}},
	{id: "s2", what: "a host finishes below its highest vote",
		pkg: offlinePackage, scenario: "TestNoHostFinishesBelowItsHighestVote", says: "after a vote for epoch 3", patches: []patch{
			{countFile, "if won.Epoch < c.Record.Epoch {", "if false {"},
		}},
	{id: "s3", what: "a host forgets the epoch with which it has finished",
		pkg: offlinePackage, scenario: "TestFinishingCountsAsAVote", says: "can vote against the state", patches: []patch{
			{recordFile, "	if epoch > v.Epoch {\n", "	if false {\n"},
		}},
	{id: "s4", what: "a vote is not recorded",
		pkg: commandPackage, scenario: "TestAVoteOfAnImportIsRecordedToo", says: `want 0 and "begin epoch 2 "`, patches: []patch{
			{hostRecordFile, "	r.State = state\n	return r.save()\n", "	r.State = state\n	return nil\n"},
		}},
	{id: "s5", what: "the record of votes stays behind when its replica moves",
		pkg: commandPackage, scenario: "TestTheRecordOfVotesMovesWithTheReplica", says: `want 0 and "begin epoch 3 "`, patches: []patch{
			{hostRecordFile, "if r.places.hasData() {", "if false {"},
		}},
	{id: "s6", what: "a directory in memory counts as a copy of the record of votes",
		pkg: commandPackage, scenario: "TestADirectoryInMemoryIsNoCopyOfTheRecord", says: "a reboot would take", patches: []patch{
			{commandPackage + "/recoverplaces.go", "host: lasting, memory", "host: slices.Concat(lasting, memory), memory"},
		}},
	{id: "s7", what: "a record in memory excuses a damaged one on the disk",
		pkg: commandPackage, scenario: "TestARecordInMemoryIsHeededButExcusesNoDamage", says: "only record on a disk", patches: []patch{
			{hostRecordFile, "!slices.Contains(r.places.memory, dir)", "!slices.Contains(r.places.memory[:0], dir)"},
		}},

	// A restore does not lead its operators back to a retired key.
	{id: "s30", what: "a restore recommends a key that the backup has retired",
		pkg: commandPackage, scenario: "TestARestoreNeverRecommendsAKeyThatTheBackupHasRetired", says: "only for the newer one", patches: []patch{
			{commandPackage + "/recoverkeys.go", "case r.isRetired(i, in):", "case false:"},
		}},

	// A host finishes only with a state that contains its own log.
	{id: "s10", what: "a host does not compare the state with its own log",
		pkg: offlinePackage, scenario: sealModel, says: lostWrite, patches: []patch{
			{countFile, "	if c.Held != nil {\n", "	if false {\n"},
		}},
	{id: "s11", what: "finish does not pass the host's own log to the rules",
		pkg: commandPackage, scenario: "TestFinishComparesTheStateWithTheHostsOwnLog", says: "own log with 6", patches: []patch{
			{commandPackage + "/recoverloss.go", "if !asked {", "if !asked && false {"},
		}},
	{id: "s12", what: "one voter's word excuses a loss",
		pkg: offlinePackage, scenario: sealModel, says: lostWrite, patches: []patch{
			{countFile, "satisfied < min(protocol.WeakQuorum(c.Voters), len(c.Won))", "satisfied < 1"},
		}},
	{id: "s13", what: "a host forgets its log when it finishes",
		pkg: offlinePackage, scenario: sealModel, says: lostWrite, patches: []patch{
			{recordFile, "v.Log = keep", "v.Log = nil"},
		}},
	{id: "s14", what: "the view changes in a copy are not verified",
		pkg: offlinePackage, scenario: "TestTheViewInACopyNeedsGenuineViewChanges", says: "a forged view change", patches: []patch{
			{tailFile, "verifier.ViewChange(m); err != nil {", "verifier.ViewChange(m); false {"},
		}},
	{id: "s15", what: "the view in a copy needs no quorum",
		pkg: offlinePackage, scenario: "TestTheViewInACopyNeedsAQuorum", says: "only one of four replicas", patches: []patch{
			{tailFile, "if len(signers) < verifier.Quorum {", "if false {"},
		}},
	{id: "s16", what: "the view in a copy may drop what it has selected",
		pkg: offlinePackage, scenario: "TestTheViewInACopyCountsOnlyWithAllThatItHasSelected", says: "without the batch", patches: []patch{
			{tailFile, "return !beginsLater && !dropsOne, nil", "return !beginsLater || !dropsOne, nil"},
		}},
	{id: "s17", what: "one signer proves the epoch of a copy",
		pkg: offlinePackage, scenario: "TestOneMemberCannotInventTheEpochOfACertificate", says: "an invented epoch", patches: []patch{
			{anchorFile, "a.signers(m, before) >= protocol.WeakQuorum(len(a.Voters))", "a.signers(m, before) > 0"},
		}},
	{id: "s18", what: "f+1 signers lead a borrower to unknown keys",
		pkg: offlinePackage, scenario: "TestFPlusOneSignersIntroduceNoKeys", says: "under unknown keys", patches: []patch{
			{anchorFile, "m.Number() > a.Epoch && sameKeys(a.Keys, next.Keys)", "m.Number() > a.Epoch"},
		}},

	// A copy supplies only certified state and the signed batches after it.
	{id: "s20", what: "one signer proves the state in a copy",
		pkg: offlinePackage, scenario: "TestTheStateInACopyNeedsFPlusOneKnownSigners", says: "too few known keys", patches: []patch{
			{offlinePackage + "/seal_verify.go", "len(signers) >= protocol.WeakQuorum(len(anchor.Voters))", "len(signers) > 0"},
		}},
	{id: "s21", what: "a borrower takes history that the state does not prove",
		pkg: offlinePackage, scenario: "TestABorrowerTakesOnlyTheHistoryThatTheStateProves", says: "a forged entry", patches: []patch{
			{offlinePackage + "/seal_history.go", "!linked.Contains(n) || ", ""},
		}},
}
