package main

func init() { mutations = append(mutations, receiptMutations...) }

const (
	savedFile       = "internal/history/signedanswer/saved.go"
	verifyDatedFile = "client/command/audit_receipt_dated.go"

	savedSamples = "TestThePublishedSavedProofsAreJudgedAsTheySay"
)

// receiptMutations break the rules by which "pbft verify" reads a file (docs/audit.md#receipts).
var receiptMutations = []mutation{
	{id: "c56", what: "a genuine proof vouches for another in the same file", pkg: "client/command",
		scenario: savedSamples, says: "got exit code 0, but valid is false", patches: []patch{
			{savedFile, "return nil, errSeveral", "return proofs[0], nil"},
		}},
	{id: "v1", what: "early clocks date a receipt before its agreed time", pkg: "client/command",
		scenario: "TestTheCertainTimeIsNeverLongBeforeTheAgreedTime", says: "have backdated the receipt", patches: []patch{
			{verifyDatedFile, "max(clocksUS, earliestUS)", "clocksUS"},
		}},
	{id: "v2", what: "clocks without a valid signature date a receipt", pkg: "client/command",
		scenario: "TestClocksWithoutAValidSignatureDoNotDateAReceipt", says: "have backdated the receipt", patches: []patch{
			{verifyDatedFile, "ExecutedByUS(anchor, a, valid)", "ExecutedByUS(anchor, a, a.GetSignatures())"},
		}},
	{id: "v3", what: "a saved proof may repeat a name", pkg: "client/command",
		scenario: savedSamples, says: "got exit code 0, but valid is false", patches: []patch{
			{savedFile, "seen[name] = true", "seen[name] = false"},
		}},
	{id: "v4", what: "a proxy's id is taken for that of a client who has not written", pkg: "client/command",
		scenario: "TestNoRouteSaysThatAProxysWriteWasNotExecuted", says: "want a refusal", patches: []patch{
			{"server/internal/gateway/access_caller.go", "request.CheckInCluster(client); err != nil", "request.CheckInCluster(client); false"},
		}},
	{id: "v5", what: "a proxy denies a write whose id lacks the proxy's name", pkg: "client/command",
		scenario: "TestTheWrongFormOfAnIDIsRefusedWithTheRightOne", says: "the output lacks", patches: []patch{
			{"client/proxy/prove.go", "request.NameOf(client) == d.o.Name", "true"},
		}},
}
