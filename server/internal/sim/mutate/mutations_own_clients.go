package main

func init() {
	for _, m := range ownClientMutations {
		if m.pkg == "" {
			m.pkg = "server/internal/execution"
		}
		mutations = append(mutations, m)
	}
}

const (
	ownClientsFile = "server/internal/execution/admin_own.go"
	ownNamesFile   = "server/internal/execution/admin_names.go"
	ownEndingsFile = "server/internal/execution/admin_endings.go"
	ownSharesFile  = "server/internal/execution/admin_shares.go"
	releasingFile  = "server/internal/execution/clienttable/changegrant.go"

	ownersModel = "TestEndingsSharesAndRightsHoldThroughRandomSteps"
)

// ownClientMutations break the rules by which organisations manage their own clients.
var ownClientMutations = []mutation{
	{id: "m1600", what: "an organisation can take a name in which another's client ends", scenario: ownersModel, says: "an ending has two owners", patches: []patch{
		{ownEndingsFile, "if len(reasons) > 0 {", "if false {"},
	}},
	{id: "m1601", what: "a vote can grant another organisation's name", scenario: ownersModel, says: "an ending has two owners", patches: []patch{
		{ownClientsFile, "case keeper != organisation:\n\t\treturn rules.NotYourName.Err(g.Name, keeper)\n\tcase op.Organisation != \"\" && op.Organisation != keeper:", "case false:"},
	}},
	{id: "m1602", what: "a share has no limit", scenario: ownersModel, says: "a share is exceeded", patches: []patch{
		{ownSharesFile, "case more <= left:", "case true:"},
	}},
	{id: "m1603", what: "a withheld change of key restores former rights", scenario: ownersModel, says: "a right has grown unasked", patches: []patch{
		{ownNamesFile, "case *op.Revision == e.recordOf(name).revision:", "case true:"},
	}},
	{id: "m1604", what: "the raise releases ids only in a replica's memory", scenario: ownersModel, says: "but the data on disk has root", patches: []patch{
		{releasingFile, "\t\tc.saved = false\n\t\tlowered", "\t\tlowered"},
	}},
	{id: "m1605", what: "a revoked name keeps the ids that it has not used", scenario: "TestAHelpDeskDoesNotRunDry", says: "more are left", patches: []patch{
		{releasingFile, "if t.cfg.RulesVersion < rules.OwnClientsSince {", "if true {"},
	}},
	{id: "m1606", what: "an organisation manages the names from before the raise alone", scenario: "TestNamesFromBeforeTheRaiseKeepTheirRules", says: "has not taken effect yet", patches: []patch{
		{ownNamesFile, "return e.recordOf(name).own", "return e.hasReservedEnding(name)"},
	}},
	{id: "m1607", what: "a name with an ending can move to another organisation", scenario: "TestNamesFromBeforeTheRaiseKeepTheirRules", says: "cannot move", patches: []patch{
		{ownEndingsFile, "if e.hasReservedEnding(moved) {", "if moved == name && e.hasReservedEnding(moved) {"},
	}},
	{id: "m1608", what: "endings are free until the raise's epoch begins", scenario: "TestNoEndingCanBeTakenBetweenTheRaiseAndItsEpoch", says: "granted", patches: []patch{
		{ownEndingsFile, "return e.latestParams().RulesVersion >=", "return e.cfg.RulesVersion >="},
	}},
	{id: "m1609", what: "a former ending is open to a vote", scenario: "TestARenamedOrganisationKeepsItsEnding", says: "renamed or removed", patches: []patch{
		{ownEndingsFile, "return former || ", "return former && false || "},
	}},
	{id: "m1610", what: "an organisation lifts a bar alone", scenario: "TestAVoteBarsANameUntilAnotherVote", says: "has not taken effect yet", patches: []patch{
		{ownClientsFile, "(allowed && !e.recordOf(g.Name).barred)", "allowed"},
	}},
	{id: "m1611", what: "a help desk appoints help desks", scenario: "TestAHelpDeskIsOnlyADelegate", says: "cannot appoint", patches: []patch{
		{ownClientsFile, ".Rights)&request.RightAdmin != 0:", ".Rights)&request.RightAdmin != 0 && false:"},
	}},
	{id: "m1612", what: "the former keys of a help desk cost nothing", scenario: "TestTheFormerKeysOfAHelpDeskCountTowardsTheShare", says: "a share is exceeded", patches: []patch{
		{ownSharesFile, "ids + record.spentIDs + ", "ids + "},
	}},
	{id: "m1613", what: "the grants of one batch do not add up", scenario: "TestOneBatchCannotExceedAShare", says: "a share is exceeded", patches: []patch{
		{ownNamesFile, "shares != nil {", "shares != nil && false {"},
	}},
	{id: "m1614", what: "omitting the names frees their endings", scenario: "TestOmittingTheNamesFreesNoEnding", says: "north is blocked by", patches: []patch{
		{ownEndingsFile, "if len(was) > 0 && len(is) == 0 {", "if false {"},
	}},
	{id: "m1615", what: "a new key gets the default right", pkg: "client/command", scenario: "TestANewKeyKeepsTheRightsOfItsName", says: "put", patches: []patch{
		{"client/pbftclient/admin_update.go", "cmp.Or(now.Rights, RightSubmit)", "RightSubmit"},
	}},
	{id: "m1616", what: "a name proves an organisation under any rules", pkg: "client/pbftclient", scenario: "TestANameProvesItsOrganisationOnlyUnderTheRightFile", says: "the name proves", patches: []patch{
		{"client/pbftclient/receipt_organisation.go", " && cfg.RulesVersion >= rules.OwnClientsSince", ""},
	}},
	{id: "m1617", what: "version 9 orders a grant that cites a revision", pkg: "server/internal/consensus", scenario: "TestAGrantCitesARevisionOnlyFromVersion10On", says: "under version 9", patches: []patch{
		{"server/internal/consensus/paper_request.go", "< rules.OwnClientsSince &&", "< rules.OwnClientsSince-1 &&"},
	}},
	{id: "m1618", what: "a plan cites no revision", pkg: "client/pbftclient/integration", scenario: "TestAPlanCannotUndoALaterChangeOfItsName", says: "want a rejection", patches: []patch{
		{"client/pbftclient/admin_grants_plan.go", "found.vouched && hasRevisions(view)", "found.vouched && false"},
	}},
	{id: "m1619", what: "the clients of an organisation that leaves pass to whoever takes its name", scenario: "TestTheNextHolderOfANameDoesNotAnswerForClientsThatAVoteHasGranted", says: "that has left belongs to", patches: []patch{
		{"server/internal/execution/admin_organisations.go", "if e.guardsEndings() && renamed[", "if false && renamed["},
	}},
}
