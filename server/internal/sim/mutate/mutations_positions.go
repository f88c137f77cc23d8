package main

const (
	entrancesPackage = "client/command"
	datesFile        = "internal/history/feed/dated.go"

	cannotSkip      = "TestAFollowerCannotSkipTheEntriesAfterARollback"
	notRefused      = `want "refused"`
	fencesDiffer    = "TestFencingNumbersNeverRepeat"
	repeatedNumbers = "the holders got the fencing numbers"
)

func init() { mutations = append(mutations, positionMutations...) }

// positionMutations break the rules by which positions and fencing numbers outlast a rollback.
var positionMutations = []mutation{
	{id: "ps1", what: "the Go client does not date a plain position", pkg: entrancesPackage,
		scenario: cannotSkip, says: notRefused, patches: []patch{
			{clientPackage + "/follow.go", "return cursor.Checked(), nil", "return cursor, nil"},
		}},
	{id: "ps2", what: "a gateway does not date a plain position", pkg: entrancesPackage,
		scenario: cannotSkip, says: notRefused, patches: []patch{
			{"internal/api/stream_follow.go", "from = from.Checked()", "_ = from"},
		}},
	{id: "ps3", what: "the date of any rollback makes a position valid", pkg: entrancesPackage,
		scenario: "TestAFollowerContinuesAfterAGapUntilTheNextRollback", says: "exit", patches: []patch{
			{datesFile, "c.Stamp.TimeUS == last.TimeUS", "c.Stamp.TimeUS != beforeAll"},
		}},
	{id: "ps4", what: "a gap gets the date of a rollback that came after it", pkg: "internal/history/feed",
		scenario: "TestAGapDoesNotHideARollbackThatFollowsIt", says: "to be refused", patches: []patch{
			{"internal/history/feed/hub_history.go", "if err == nil && m.term != f.located {", "if err == nil && m.term == 0 {"},
		}},
	{id: "ps5", what: "a lock does not count from the floor", pkg: entrancesPackage,
		scenario: fencesDiffer, says: repeatedNumbers, patches: []patch{
			{kvPackage + "/lock_terms.go", "FromFloor: true", "FromFloor: false"},
		}},
	{id: "ps6", what: "a date from another history is valid before the first rollback", pkg: entrancesPackage,
		scenario: "TestAPositionThatIsDatedInAnotherHistoryIsRefused", says: notRefused, patches: []patch{
			{datesFile, "if c.Stamp.TimeUS == beforeAll {", "if true {"},
		}},
}
