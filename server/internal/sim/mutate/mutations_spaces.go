package main

func init() { mutations = append(mutations, spaceMutations...) }

const (
	tenancyPackage = "internal/protocol/tenancy"
	tenantsPackage = "server/internal/execution"
	tenantsOfEtcd  = "server/internal/etcd"

	writersFile     = tenancyPackage + "/writers.go"
	tenantsFile     = tenancyPackage + "/organisations.go"
	ownSpacesFile   = tenantsPackage + "/admin_own_spaces.go"
	enforcementFile = tenantsPackage + "/admin_enforcement.go"
	adminQuorumFile = foundingPackage + "/quorum.go"

	followTest      = "TestTheSpacesFollowTheOrganisations"
	reorganiseTest  = "TestTheSpacesFollowTheProposalThatChangesTheOrganisations"
	enforcementTest = "TestFromVersion10ASpaceNeedsAnApplicationThatEnforcesIt"
)

// spaceMutations break the rules that keep an organisation's data its own, and several administrators from each
// deciding alone.
var spaceMutations = []mutation{
	{id: "os1", what: "the first batch creates no spaces", pkg: tenantsPackage,
		scenario: "TestNoRequestGetsAheadOfTheFoundersSpaces", says: "in the first batch", patches: []patch{
			{ownSpacesFile, "e.adoptSpaces(tenancy.First(settings), ", "e.adoptSpaces(nil, "},
		}},
	{id: "os2", what: "an import gets spaces", pkg: tenancyPackage,
		scenario: "TestOnlyAnEmptyStoreBeginsWithSpaces", says: `"epoch"`, patches: []patch{
			{tenantsFile, `rules.ValuesOf(settings)["epoch"] != ""`, "false"},
		}},
	{id: "os3", what: "a newcomer gets a cluster's first space", pkg: tenancyPackage,
		scenario: "TestJoiningNeverCreatesTheFirstSpace", says: "want none", patches: []patch{
			{tenantsFile, "c.next.quota == 0 || len(list) == 0", "c.next.quota == 0"},
		}},
	{id: "os4", what: "a newcomer's space may overlap another", pkg: tenancyPackage,
		scenario: "TestANewcomerNeverTakesOverAnotherSpace", says: "want the same spaces", patches: []patch{
			{tenantsFile, "Overlap(list, prefix); overlaps {", "Overlap(list, prefix); overlaps && false {"},
		}},
	{id: "os5", what: "a newcomer's quota exceeds the room", pkg: tenancyPackage,
		scenario: followTest, says: "newcomers share what is left", patches: []patch{
			{tenantsFile, "c.next.room-Quotas(list)", "c.next.room"},
		}},
	{id: "os6", what: "a space keeps an ending that another organisation can take", pkg: tenancyPackage,
		scenario: followTest, says: "a swap", patches: []patch{
			{tenantsFile, "ending == successor || c.granted[ending] == owner", "true"},
		}},
	{id: "os7", what: "a removed organisation stays a writer", pkg: tenancyPackage,
		scenario: followTest, says: "a removal", patches: []patch{
			{tenantsFile, "successor := c.successors[owner]", "successor := cmp.Or(c.successors[owner], owner)"},
		}},
	{id: "os8", what: "the raise turns an old writer into an ending", pkg: tenancyPackage,
		scenario: "TestAWriterFromEarlierRulesStaysOneClient", says: "want only the client", patches: []patch{
			{writersFile, "return SpaceOf(op, rules.SpacesSince), nil", "return SpaceOf(op, rules.Latest), nil"},
		}},
	{id: "os9", what: "a read-only space has an ending", pkg: tenancyPackage,
		scenario: "TestAnEndingAdmitsOnlyItsOwnClients", says: "true in a read-only one", patches: []patch{
			{writersFile, "case writer != Nobody:", "default:"},
		}},
	{id: "os10", what: "a space may list an ending that nobody owns", pkg: tenantsPackage,
		scenario: reorganiseTest, says: "stands for the clients", patches: []patch{
			{ownSpacesFile, `granted.Owner(ending, present) == ""`, `granted.Owner(ending, present) == "?"`},
		}},
	{id: "os11", what: "a proposed space falls to the next holder of a name", pkg: tenantsPackage,
		scenario: "TestAProposedSpaceDoesNotOutliveTheNamesThatItLists", says: "an approval got", patches: []patch{
			{ownSpacesFile, "if namesChange || differs(", "if (namesChange && false) || differs("},
		}},
	{id: "os12", what: "the spaces ignore a recovery", pkg: tenantsPackage,
		scenario: "TestTheSpacesFollowASealAndARestore", says: "after a seal", patches: []patch{
			{ownSpacesFile, "e.followWithSpaces(before, after, request", "e.followWithSpaces(before, before, request"},
		}},

	{id: "os13", what: "a program that ignores spaces gets one", pkg: tenantsPackage,
		scenario: enforcementTest, says: "has no program that calls", patches: []patch{
			{enforcementFile, "if !e.enforcesSpaces(active) || (", "if !active.Exists() || ("},
		}},
	{id: "os14", what: "a replacement ends the enforcement of spaces", pkg: tenantsPackage,
		scenario: enforcementTest, says: "never calls", patches: []patch{
			{enforcementFile, "&& !program.ChecksSpaces(p.Source)", "&& false"},
		}},
	{id: "os15", what: "a space gets in behind an approved program", pkg: tenantsPackage,
		scenario: "TestASpaceCannotSlipInBehindAnApprovedProgram", says: "the space is accepted", patches: []patch{
			{enforcementFile, "(wanted.Exists() && ", "(false && "},
		}},

	{id: "os16", what: "each name of an ending has its own room for leases", pkg: tenantsOfEtcd,
		scenario: "TestMoreNamesBuyNoMoreLeases", says: "full", patches: []patch{
			{tenantsOfEtcd + "/lease.go", "a.leases.endingBytes[rules.EndingOf(a.caller)]",
				"a.leases.owned[a.caller]*size+0*len(rules.Nobody)"},
		}},
	{id: "os17", what: "each name of an ending has its own share of a batch", pkg: tenantsOfEtcd,
		scenario: "TestMoreNamesBuyNoMoreOfAFullBatch", says: "admits b@north", patches: []patch{
			{tenantsOfEtcd + "/app.go", "if a.standing.byName == nil && ", "if false && "},
		}},

	{id: "os18", what: "added administrators keep a quorum of one", pkg: foundingPackage,
		scenario: "TestAddedAdministratorsGetAQuorum", says: "the quorum is 1", patches: []patch{
			{adminQuorumFile, "if !SpreadsPower(from, to) {", "if true {"},
		}},
	{id: "os19", what: "several administrators found a cluster without a quorum", pkg: foundingPackage,
		scenario: "TestAFileWithSeveralAdministratorsFoundsOnlyIfItNamesTheirQuorum", says: "no quorum", patches: []patch{
			{adminQuorumFile, "if !IsFirstFile(c) || ", "if true || "},
		}},
}
