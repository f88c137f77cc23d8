package main

func init() {
	for _, m := range groupMutations {
		m.pkg = "client/command"
		mutations = append(mutations, m)
	}
}

// groupMutations break the rules by which the replicas answer for a group (docs/internals/answers.md).
var groupMutations = []mutation{
	{id: "g11", what: "a write of a group that is sent alone is taken for another request",
		scenario: "TestAWriteOfAGroupIsRecognisedWhenItIsSentAlone", says: "was denied", patches: []patch{
			{"internal/protocol/request/session.go", "case executed == upperHalf(named):", "case false:"},
		}},
	{id: "g12", what: "the answer for a group lists the writes of other sessions",
		scenario: "TestGroupsThatCompeteForTheirNumbersEachLearnTheirShare", says: "want each number", patches: []patch{
			{"server/replica/serve_group.go", " || item.Group.Session != query.Session", ""},
		}},
	{id: "g13", what: "the answer for a group does not say which operations were executed",
		scenario: "TestTheAnswerForAGroupListsOnlyWhatItHasExecuted", says: `proves ["12=3"], want []`, patches: []patch{
			{"internal/history/signedanswer/group.go", ", r.Key, r.Op)", ", r.Key)"},
		}},
	{id: "g14", what: "the answer for a group lists the writes of other clients",
		scenario: "TestTwoClientsWithOneSessionEachLearnOnlyTheirOwnResults", says: "the client's own write",
		patches: []patch{
			{"server/replica/serve_group.go", " || string(item.Group.Client) != query.Client", ""},
		}},
}
