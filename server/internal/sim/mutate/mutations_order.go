package main

const (
	consensusPackage = "server/internal/consensus"
	orderFile        = consensusPackage + "/flow_order.go"
	jumpsFile        = consensusPackage + "/ext_pace_order.go"
	futileFile       = consensusPackage + "/flow_futile.go"

	wrongOrder      = "the primary has the wrong order"
	backlogOfRelays = "TestL9ABacklogOfRelaysDoesNotDeposeThePrimary"
	laterMayGoFirst = "TestSection8_4_WhereLaterNumbersMayGoFirst"
)

func init() { mutations = append(mutations, orderMutations...) }

// orderMutations break the rules about the order within a name's queue.
var orderMutations = []mutation{
	{id: "m410", what: "later numbers excuse passing a small group over", scenario: "TestL12ALiarCannotIgnoreOneCallerOfAProxy", patches: []patch{
		{jumpsFile, "	if all.broken {", "	if false {"},
	}},
	{id: "m411", what: "a small group waits behind later numbers", pkg: consensusPackage, scenario: "TestSection8_4_OnlySmallGroupsGoBeforeLaterNumbers", says: wrongOrder, patches: []patch{
		{orderFile, "number < o.maxQueued && isSmall(&g.view)", "false"},
	}},
	{id: "m412", what: "a large group goes before later numbers", pkg: consensusPackage, scenario: "TestSection8_4_OnlySmallGroupsGoBeforeLaterNumbers", says: wrongOrder, patches: []patch{
		{orderFile, "		heap.Push(&o.stragglers, g)\n	}", "		heap.Push(&o.stragglers, g)\n	} else if number < o.maxQueued {\n		heap.Push(&o.stragglers, g)\n	}"},
	}},
	{id: "m413", what: "lower numbers overtake without limit", scenario: "TestL9LowerNumbersDoNotKeepAGroupWaiting", patches: []patch{
		{orderFile, "return o.lead >= maxLead &&", "return false &&"},
	}},
	{id: "m414", what: "a pause in overtaking does not end", pkg: consensusPackage, scenario: "TestSection8_4_AfterAPauseBothKindsOfGroupGetOn", says: wrongOrder, patches: []patch{
		{orderFile, "r.tick < o.overtookAt+leadPause", "true"},
	}},
	{id: "m415", what: "a relay that found no room is forgotten", scenario: "TestL9ARelayThatFoundNoRoomIsNotPassedOver", patches: []patch{
		{orderFile, "	r.dropStaleReminders(c)\n	o := &c.order\n", "	if c.pending.get(number) == nil {\n		return\n	}\n	r.dropStaleReminders(c)\n	o := &c.order\n"},
	}},
	{id: "m416", what: "a large version of a request stands in for a small one", scenario: "TestL9ALargeVersionOfARequestDoesNotHoldUpASmallOne", patches: []patch{
		{orderFile, "g != nil && isSmall(&g.view) &&", "g != nil &&"},
	}},
	{id: "m417", what: "a number that is bound to expire displaces a reminder", pkg: consensusPackage, scenario: "TestSection8_4_ANumberThatIsBoundToExpireDisplacesNoOther", says: wrongOrder, patches: []patch{
		{futileFile, "<= x.highest", "<= 0"},
	}},
	{id: "m418", what: "the order is checked under earlier rules", pkg: consensusPackage, scenario: laterMayGoFirst, says: "under earlier rules", patches: []patch{
		{jumpsFile, ">= rules.StrictTurnsSince", ">= rules.StrictTurnsSince-1"},
	}},
	{id: "m419", what: "the order is checked for a costly owner", pkg: consensusPackage, scenario: laterMayGoFirst, says: "for a costly owner", patches: []patch{
		{jumpsFile, " && !r.isCostly(c.owner)", ""},
	}},
	{id: "m420", what: "executing a lower number is no excuse", pkg: consensusPackage, scenario: laterMayGoFirst, says: "while lower numbers are executed", patches: []patch{
		{jumpsFile, "	r.forgetJumpsAbove(c, number)\n", ""},
	}},
	{id: "m421", what: "relaying a lower number does not renew the offer", pkg: consensusPackage, scenario: laterMayGoFirst, says: "while lower numbers arrive", patches: []patch{
		{requestFile, "		r.forgetJumpsAbove(g.client, g.view.FirstNumber())\n", ""},
	}},
	{id: "m423", what: "an offer is not repeated", pkg: consensusPackage, scenario: "TestSection8_4_AnOfferIsRepeatedAFewTimes", says: "has offered the group 1 times", patches: []patch{
		{jumpsFile, "case j.repeats < offerRepeats:", "case false:"},
	}},
	{id: "m422", what: "the turns are checked only in a saturated cluster", scenario: "TestL12UsefulWorkBelowSaturationIsNoExcuseForPassingARequestOver", patches: []patch{
		{paceFile, "		if r.hasStrictTurns() {", "		if false {"},
	}},
	{id: "m424", what: "a group that is bound to expire is proposed", pkg: consensusPackage, scenario: "TestSection8_5_AGroupThatIsBoundToExpireIsNotProposed", says: wrongOrder, patches: []patch{
		{consensusPackage + "/paper_batch.go", "limits.Signed && r.isFutile(next)", "false"},
	}},
	{id: "m425", what: "a skipped proposal still closes numbers for the primary", pkg: consensusPackage, scenario: "TestSection8_5_AProposalThatWasSkippedOrDiscardedClosesNothing", says: wrongOrder, patches: []patch{
		{futileFile, "return x.batch <= executed || x.view != r.view", "return false"},
		{futileFile, " && x.batch > r.lastExec", ""},
	}},
	{id: "m426", what: "a backup waits for what a skipped group has outrun", pkg: consensusPackage, scenario: "TestSection8_5_ABackupDoesNotWaitForWhatAGroupWithoutARecordOutran", says: "waits for the wrong requests", patches: []patch{
		{pendingFile, "r.c.Limits.Signed && (wasSkipped || !client.known)", "false"},
	}},
	{id: "m427", what: "a forged group outruns genuine requests", pkg: consensusPackage, scenario: "TestSection8_5_ABackupDoesNotWaitForWhatAGroupWithoutARecordOutran", says: "a forgery has made", patches: []patch{
		{futileFile, " && bytes.Equal(of.view.Signer(), g.Signer())", ""},
	}},
	{id: "m428", what: "groups in flight during a revocation are no excuse", pkg: consensusPackage, scenario: "TestSection8_5_ARevocationExcusesOnlyTheGroupsInFlight", says: "counts as work: false", patches: []patch{
		{futileFile, "return r.revoked.CertainlyAfter(", "return false && r.revoked.CertainlyAfter("},
	}},
	{id: "m429", what: "a skipped backlog does not extend the deadline of its name", scenario: "TestL9ASkippedBacklogExtendsTheDeadlineOfItsName", patches: []patch{
		{"server/internal/consensus/flow_admission.go", "if serves && c.owner.requests > 0 {", "if fresh && c.owner.requests > 0 {"},
	}},
	{id: "m430", what: "a batch is dated by its arrival", scenario: "TestL9BatchesThatPredateARequestDoNotPassItOver", patches: []patch{
		{turnsFile, "at -= r.proposalDelay(s, b, at)", "_ = b"},
	}},
	{id: "m431", what: "the check of the order dates a batch by its arrival", scenario: backlogOfRelays, patches: []patch{
		{jumpsFile, "r.composedAt(s) > j.afterTick+1", "s.acceptedAt > j.afterTick+1"},
	}},
	{id: "m432", what: "offers wait behind other relays", scenario: backlogOfRelays, patches: []patch{
		{turnsFile, "Offer: true", "Offer: false"},
		{jumpsFile, "Offer: true", "Offer: false"},
		{consensusPackage + "/flow_relay.go", "Offer: offers", "Offer: false"},
	}},
	{id: "m433", what: "an early commit counts as three message delays", pkg: consensusPackage, scenario: "TestSection8_1_AnEarlyCommitDoesNotMakeALinkLookFaster", says: "the primary assumes", patches: []patch{
		{consensusPackage + "/flow_measure.go", "r.tick+1-s.acceptedAt, leastDelays)", "r.tick+1-s.acceptedAt, 3)"},
	}},
	{id: "m434", what: "a witness offers every group at once", scenario: "TestL9AGroupBehindALongBacklogIsNotPassedOver", patches: []patch{
		{consensusPackage + "/flow_relay.go", " && g.client.owner.queue.Len() == 1", ""},
	}},
}
