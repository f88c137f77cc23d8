package main

const keyTableFile = "internal/replica/keytable/table.go"

func init() { mutations = append(mutations, keyMutations...) }

// keyMutations break the rules of idempotency keys.
var keyMutations = []mutation{
	{id: "m330", what: "two attempts in one batch are both executed", scenario: "TestConcurrentAttemptsExecuteAWriteOnce", patches: []patch{
		{keyTableFile, "t.adding[key]; record != nil {", "t.adding[key]; record != nil && false {"},
	}},
	{id: "m331", what: "a key is not found in a later batch", scenario: "TestConcurrentAttemptsExecuteAWriteOnce", patches: []patch{
		{keyTableFile, "	if record != nil && !t.overdue(createdUS) {", "	if record != nil && !t.overdue(createdUS) && false {"},
	}},
	{id: "m332", what: "a key serves for another operation", scenario: "TestConcurrentAttemptsExecuteAWriteOnce", patches: []patch{
		{"internal/protocol/idempotency/verdict.go", "	if op != r.Op {", "	if false {"},
	}},
	{id: "m333", what: "an attempt is executed however old it is", scenario: "TestAWithheldAttemptIsNotExecutedAfterItsKeyHasExpired", patches: []patch{
		{keyTableFile, "header.Since < t.head.floor || ", ""},
	}},
	{id: "m334", what: "keys expire before their retention has passed", scenario: "TestKeysSurviveTransfersAndRestartsWhileTheyExpire", patches: []patch{
		{"internal/replica/keytable/expiry.go", "min(h.nextCutoffUS, t.agoUS(t.limits.Retention+grace))", "t.timeUS"},
	}},
	{id: "m335", what: "the keys in a fetched or saved state are not indexed", scenario: "TestKeysSurviveTransfersAndRestartsWhileTheyExpire", patches: []patch{
		{keyTableFile, "			t.pageOf[e.id] = uint32(serial)\n", ""},
	}},
	{id: "m336", what: "a full table takes further keys", scenario: "TestAFullTableRefusesNewKeysAndAnswersKnownOnes", patches: []patch{
		{keyTableFile, "	if !fits {", "	if false {"},
	}},
}
