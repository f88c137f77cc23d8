package main

func init() { mutations = append(mutations, receiptMutations...) }

// receiptMutations break the rules by which "pbft verify" reads a file (docs/receipts.md).
var receiptMutations = []mutation{
	{id: "c56", what: "a genuine proof vouches for another in the same file", pkg: "internal/cmd/pbft",
		scenario: "TestAGenuineProofDoesNotVouchForAnotherBesideIt", says: "exit code 0, want 2", patches: []patch{
			{"internal/history/signedanswer/saved.go", "has.Answer+has.Receipt > 1", "false"},
		}},
}
