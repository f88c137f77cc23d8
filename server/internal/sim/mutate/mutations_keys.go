package main

const (
	keyTablePackage = "server/internal/execution/keytable"
	keyTableFile    = keyTablePackage + "/table.go"
	keyExpiryFile   = keyTablePackage + "/expiry.go"
	keyStoredFile   = keyTablePackage + "/stored.go"
	keySharesFile   = keyTablePackage + "/shares.go"

	changingRetentions = "TestRetentionsDifferAndChangeBesideALiarThatWithholdsAttempts"
)

func init() { mutations = append(mutations, keyMutations...) }

// keyMutations break the rules of idempotency keys.
var keyMutations = []mutation{
	{id: "m330", what: "two attempts in one batch are both executed", scenario: "TestConcurrentAttemptsExecuteAWriteOnce", patches: []patch{
		{keyTableFile, "t.adding[key]; record != nil {", "t.adding[key]; record != nil && false {"},
	}},
	{id: "m331", what: "a key is not found in a later batch", scenario: "TestConcurrentAttemptsExecuteAWriteOnce", patches: []patch{
		{keyTableFile, "t.find(scope, key); record != nil {", "t.find(scope, key); record != nil && false {"},
	}},
	{id: "m332", what: "a key serves for another operation", scenario: "TestConcurrentAttemptsExecuteAWriteOnce", patches: []patch{
		{"internal/protocol/idempotency/verdict.go", "	if op != r.Op {", "	if false {"},
	}},
	{id: "m333", what: "an attempt is executed however old it is", scenario: "TestAWithheldAttemptIsNotExecutedAfterItsKeyHasExpired", patches: []patch{
		{keyTableFile, "header.Since < t.floorOf(a) || ", ""},
	}},
	{id: "m334", what: "keys expire before their retention has passed", scenario: "TestKeysSurviveTransfersAndRestartsWhileTheyExpire", patches: []patch{
		{keyExpiryFile, "min(n.cutoffUS, n.givenUS-t.retentionOf(a).Microseconds())", "t.timeUS"},
	}},
	{id: "m335", what: "the keys in a fetched or saved state are not indexed", scenario: "TestKeysSurviveTransfersAndRestartsWhileTheyExpire", patches: []patch{
		{keyStoredFile, "t.pageOf[e.id] = ownRef(serial)", "_ = e"},
	}},
	{id: "m336", what: "a full table takes further keys", scenario: "TestAFullTableRefusesNewKeysAndAnswersKnownOnes", patches: []patch{
		{keyTableFile, "	if from == nowhere {\n", "	if false {\n"},
	}},
	{id: "m380", what: "a shorter retention applies without raising the floor", scenario: changingRetentions, patches: []patch{
		{keyExpiryFile, "		a.notice = notice{}\n		t.giveNotice(a)", "		a.notice = notice{}\n		a.cutoffUS = max(a.cutoffUS, t.agoUS(own))\n		t.release(a, t.uncharge(a))"},
	}},
	{id: "m381", what: "one name's floor makes the attempts of all names stale", scenario: changingRetentions, patches: []patch{
		{keyExpiryFile, "	a.floor = n.batch", "	t.common.head.floor = max(t.common.head.floor, n.batch)"},
	}},
	{id: "m382", what: "a withheld change of a retention undoes a later one", scenario: changingRetentions, patches: []patch{
		{"server/internal/execution/keys_retention.go", "op.Changes != changes:", "op.Changes > changes:"},
	}},
	{id: "m383", what: "an outage uses up the retention", scenario: "TestAnOutageDoesNotUseUpTheRetention", patches: []patch{
		{keyExpiryFile, "t.bytes > 0 && previousUS <= t.agoUS(minGap)", "false"},
	}},
	{id: "m384", what: "a name without keys has no floor", pkg: keyTablePackage, scenario: "TestAWithheldAttemptStaysStaleAfterItsQueueHasEmptied", says: "got the verdict 0", patches: []patch{
		{keyExpiryFile, "	floor := max(a.floor, t.common.head.floor)", "	floor := max(a.floor*uint64(min(len(a.ends), 1)), t.common.head.floor)"},
	}},
	{id: "m385", what: "raising the rules discards the floor", pkg: keyTablePackage, scenario: "TestTheFloorOfVersion7OutlastsIt", says: "got the verdict 0", patches: []patch{
		{keyExpiryFile, "	floor := max(a.floor, t.common.head.floor)", "	floor := a.floor"},
	}},
	{id: "m386", what: "more names get an organisation more of the reserve", pkg: keyTablePackage, scenario: "TestNoNumberOfNamesLocksOutAnotherOrganisation", says: "from the reserve", patches: []patch{
		{keySharesFile, "	used := t.reserve.used[organisation]", "	used := a.reserved"},
	}},
}
