package main

func init() { mutations = append(mutations, serviceMutations...) }

// serviceMutations break the replicas' advice about client ids, on which the libraries spend a name's quota for good.
var serviceMutations = []mutation{
	{id: "m560", what: "a service may use up all ids of its name", pkg: "server/internal/execution", scenario: "TestAServiceIsAdvisedToReuseIDsAndToLeaveHalfOfThemFree", says: "the advice is", patches: []patch{
		{"server/internal/execution/clienttable/service.go", "2*(t.grants.ids[name]+1) <=", "t.grants.ids[name]+1 <="},
	}},
}
