package main

func init() { mutations = append(mutations, answerMutations...) }

// answerMutations break the rules that keep a failed call from looking like a success, or from being sent twice.
var answerMutations = []mutation{
	{id: "e1", what: "a refused write is answered as a success", pkg: gatewayPackage, scenario: "TestARefusedWriteIsAnErrorThatKeepsItsResult", says: "want 412", patches: []patch{
		{"internal/api/write_answer.go", "e.refused = s.refuses(op, e.left())", "e.refused = false"},
	}},
	{id: "e2", what: "an unknown outcome invites the repeat of a write without a name", pkg: gatewayPackage, scenario: "TestATimeoutComesEarlyAndCarriesTheRetry", says: "want 424", patches: []patch{
		{"internal/api/errors.go", "if unknown.unnamed {", "if false {"},
	}},
}
