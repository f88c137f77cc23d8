package main

func init() { mutations = append(mutations, entryMutations...) }

const (
	directReadFile    = "internal/history/mirror/read.go"
	directReadPackage = "internal/history/mirror"
	trialClientFile   = "client/pbftclient/admin_program_trial.go"
	trialClientTest   = "TestOneReplicaCanNeitherBlockNorWaveThroughAnUpgrade"
)

// entryMutations break direct reads (docs/internals/mirror.md), and the trial of an upgrade
// (docs/internals/programs.md#from-a-proposal-to-its-activation).
var entryMutations = []mutation{
	{id: "en1", what: "a direct read accepts a page that is older than the present", pkg: directReadPackage,
		scenario: "TestAGetReturnsItsOwnEntryAsOfNow", says: "want [a=7]", patches: []patch{
			{directReadFile, "if q.After, _, err = Now(ctx, src)", "if _, _, err = Now(ctx, src)"},
		}},
	{id: "en2", what: "a get takes the next key for its own", pkg: directReadPackage,
		scenario: "TestAGetReturnsItsOwnEntryAsOfNow", says: "want []", patches: []patch{
			{directReadFile, "page.Entries[0].Key != key", "false"},
		}},
	{id: "en3", what: "whoever may query reads a program's entries", pkg: "client/command",
		scenario: "TestAProgramHidesItsEntriesFromKeysThatMayNotMirror", says: "exit code 0, want 3", patches: []patch{
			{"server/internal/gateway/access_rights.go", "s.backend.RunsKV() && ", ""},
		}},
	{id: "en4", what: "the trial of an upgrade keeps its changes", pkg: "server/internal/execution",
		scenario: "TestTheTrialOfAnUpgradeChangesNothing", says: "has left a trace", patches: []patch{
			{"server/internal/execution/admin_trial.go", "return errOnlyTried", "return nil"},
		}},
	{id: "en5", what: "one replica decides the trial of an upgrade", pkg: "client/pbftclient",
		scenario: trialClientTest, says: "want the verdict", patches: []patch{
			{trialClientFile, "verdict != upgradeUntried && voters.Vouch(same)", "verdict != upgradeUntried"},
		}},
	{id: "en6", what: "old replicas outrun those that try an upgrade", pkg: "client/pbftclient",
		scenario: trialClientTest, says: "want the verdict", patches: []patch{
			{trialClientFile, "!voters.Vouch(^same)", "voters.Vouch(same)"},
		}},
	{id: "en7", what: "a caller that hangs up gets its trials for nothing", pkg: "server/internal/gateway",
		scenario: "TestTrialsOfUpgradesLeaveTheReplicaItsTime", says: "want about a twentieth", patches: []patch{
			{"server/internal/gateway/api_rehearsal.go", "context.WithoutCancel(ctx)", "ctx"},
		}},
}
