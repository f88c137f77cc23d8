package main

func init() { mutations = append(mutations, receiptMutations...) }

const verifyDatedFile = "internal/cmd/pbft/audit_receipt_dated.go"

// receiptMutations break the rules by which "pbft verify" reads a file (docs/receipts.md).
var receiptMutations = []mutation{
	{id: "c56", what: "a genuine proof vouches for another in the same file", pkg: "internal/cmd/pbft",
		scenario: "TestAGenuineProofDoesNotVouchForAnotherBesideIt", says: "exit code 0, want 2", patches: []patch{
			{"internal/history/signedanswer/saved.go", "has.Answer+has.Receipt > 1", "false"},
		}},
	{id: "v1", what: "early clocks date a receipt before its agreed time", pkg: "internal/cmd/pbft",
		scenario: "TestTheCertainTimeIsNeverLongBeforeTheAgreedTime", says: "have backdated the receipt", patches: []patch{
			{verifyDatedFile, "max(clocksUS, earliestUS)", "clocksUS"},
		}},
	{id: "v2", what: "clocks without a valid signature date a receipt", pkg: "internal/cmd/pbft",
		scenario: "TestClocksWithoutAValidSignatureDoNotDateAReceipt", says: "have backdated the receipt", patches: []patch{
			{verifyDatedFile, "ExecutedByUS(anchor, a, valid)", "ExecutedByUS(anchor, a, a.GetSignatures())"},
		}},
}
