package main

func init() { mutations = append(mutations, resendMutations...) }

// resendMutations break the rules by which a service and a proxy move a write to another id, or send it again.
var resendMutations = []mutation{
	{id: "re1", what: "a write moves to another id after its number has expired", pkg: "client/pbftclient/integration", scenario: "TestAWriteWhoseNumberHasExpiredDoesNotMove", says: "was sent again", patches: []patch{
		{"client/pbftclient/service.go", "if !errors.Is(err, ErrNumberReused) {", "if !lostNumber(err) {"},
	}},
	{id: "re2", what: "a write moves to another id after a timeout", pkg: "client/pbftclient/integration", scenario: "TestAWriteThatHasTimedOutDoesNotMove", says: "was sent again", patches: []patch{
		{"client/pbftclient/service.go", "if !errors.Is(err, ErrNumberReused) {", "if !errors.Is(err, ErrNumberReused) && !errors.Is(err, ErrOutcomeUnknown) {"},
	}},
	{id: "re3", what: "a write moves to another id after a refusal for the quota", pkg: "client/pbftclient/integration", scenario: "TestAWriteThatIsRefusedForTheQuotaDoesNotMove", says: "was sent again", patches: []patch{
		{"client/pbftclient/service.go", "if !errors.Is(err, ErrNumberReused) {", "if !errors.Is(err, ErrNumberReused) && (len(op) > 1<<20 || !errors.As(err, new(*RefusedError))) {"},
	}},
	{id: "re4", what: "an expired number counts as lost without a look at the history", pkg: "client/pbftclient/integration", scenario: "TestAWriteWhoseNumberHasExpiredDoesNotMove", says: "was sent again", patches: []patch{
		{"client/pbftclient/service.go", "a.result, a.err = t.settleRequest(ctx, a.id, op, a.err)", "a.err = ErrNumberReused"},
	}},
	{id: "re5", what: "a write moves to another id after its caller has learned the first", pkg: "client/pbftclient/integration", scenario: "TestAWriteWhoseIDIsAnnouncedDoesNotMove", says: "does not know", patches: []patch{
		{"client/pbftclient/service.go", "announce(privateapi.RequestID(id)) })", "announce(privateapi.RequestID(id)) })\n\tif errors.Is(err, ErrNumberReused) {\n\t\tr, err = p.c.service.submit(ctx, op)\n\t}"},
	}},
	{id: "re6", what: "a service claims an id that its name cannot spare", pkg: "client/pbftclient/integration", scenario: "TestProcessesShareTheNameWhileItIsShortOfIDs", says: "one too many", patches: []patch{
		{"client/pbftclient/service_id.go", "return spare > needed", "return true"},
	}},
	{id: "re7", what: "a proxy ignores the number of a write that has a key too", pkg: "client/proxy", scenario: "TestAWriteWithANumberAndAKeyIsExecutedOnceByEither", says: "want 409", patches: []patch{
		{"client/proxy/write_send.go", "case w.Key != \"\" && named:", "case false:"},
	}},
	{id: "re8", what: "a write with a key goes on although its number was used without it", pkg: "client/proxy", scenario: "TestAWriteWithANumberAndAKeyIsExecutedOnceByEither", says: "want 409", patches: []patch{
		{"client/pbftclient/submit_once_number.go", "case hasVerdict:", "case hasVerdict, lostNumber(a.err):"},
	}},
	{id: "re9", what: "a stored result passes for the first execution under a key", pkg: "client/proxy", scenario: "TestAWriteWithANumberAndAKeyIsExecutedOnceByEither", says: "want 409", patches: []patch{
		{"client/pbftclient/submit_once_number.go", "a.err == nil && !usedBefore", "a.err == nil && (usedBefore || true)"},
	}},
	{id: "re10", what: "a look for a key executes its operation", pkg: "client/proxy", scenario: "TestAWriteWithANumberAndAKeyIsExecutedOnceByEither", says: "want 409", patches: []patch{
		{"client/pbftclient/submit_once_number.go", "k.decide(ctx, true)", "k.decide(ctx, false)"},
	}},
	{id: "re11", what: "a proxy's caller may set a retention", pkg: "client/proxy", scenario: "TestCallersCannotHarmEachOther", says: "cannot set a retention", patches: []patch{
		{"client/proxy/write.go", "in.Key == \"\" && idempotency.ConcernsRetention(&r)", "false && idempotency.ConcernsRetention(&r)"},
	}},
	{id: "re12", what: "a proxy takes another proxy's retry for a new write", pkg: "client/proxy", scenario: "TestCallersCannotHarmEachOther", says: "was not chosen", patches: []patch{
		{"client/proxy/ids.go", "request.IsAutomatic(client) && !strings.HasPrefix(client, d.stem)", "false"},
	}},
	{id: "re13", what: "a proxy's caller may close all numbers of an id", pkg: "client/proxy", scenario: "TestCallersCannotHarmEachOther", says: "would close all", patches: []patch{
		{"client/proxy/write.go", "r.Number, r.Op); err != nil", "r.Number, r.Op); false"},
	}},
	{id: "re14", what: "low disks make a proxy invite a second write", pkg: "client/proxy", scenario: "TestAWriteThatLowDisksOvertakeGets503OnlyIfItIsSafeToRepeat", says: "503", patches: []patch{
		{"client/proxy/write.go", "if repeatable && !w.isRead() {", "if repeatable || true {"},
	}},
	{id: "re15", what: "a write is sent as a new one with the proxy's next key", pkg: "client/proxy", scenario: "TestAWriteThatWasExecutedJustBeforeTheChangeIsNotRepeated", says: "executed", patches: []patch{
		{"client/proxy/write_send.go", "id = unknown.ID()", "_ = unknown"},
	}},
	{id: "re16", what: "a write that may have run is denied when the proxy's key is lost", pkg: "client/proxy", scenario: "TestAWriteThatMayHaveBeenExecutedIsNotDeniedWhenTheKeyIsLost", says: "want 424", patches: []patch{
		{"client/proxy/write_send.go", "\tif mayHaveRun {\n", "\tif false {\n"},
	}},
}
