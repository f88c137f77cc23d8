package main

const (
	clientPackage  = "client/pbftclient"
	repliesPackage = "internal/protocol/replies"

	voteFile           = repliesPackage + "/vote.go"
	blocksFile         = repliesPackage + "/blocks.go"
	requestRepliesFile = repliesPackage + "/request.go"
	readRepliesFile    = repliesPackage + "/read.go"
	receiveFile        = clientPackage + "/conn_receive.go"
	voucherFile        = clientPackage + "/reply_voucher.go"
	receiptFile        = clientPackage + "/receipt.go"
	proofFile          = clientPackage + "/receipt_relay.go"
	groupFile          = clientPackage + "/receipt_group.go"
	collectDatedFile   = clientPackage + "/receipt_dated.go"
	datedFile          = "internal/history/signedanswer/dated.go"

	writeSteps   = "TestNoOrderOfStepsLetsALiarChooseAResult"
	readSteps    = "TestNoOrderOfAnswersLetsALiarChooseARead"
	outcomeSteps = "TestNoOrderOfAnswersLetsALiarChooseAnOutcome"
	refusalSteps = "TestNoOrderOfRefusalsLetsALiarDenyAnExecution"
	proofSteps   = "TestNoOrderOfResponsesLetsALiarChooseAProof"
	groupSteps   = "TestNoOrderOfResponsesLetsALiarChooseTheResultsOfAGroup"
	receiptSteps = "TestNoOrderOfSignaturesLetsALiarChooseAReceipt"
	datedSteps   = "TestNoOrderOfSignaturesLetsALiarSpoilADatedReceipt"
	datedChoices = "TestNoChoiceOfSignaturesMakesADatedReceiptEarlier"
)

func init() {
	for _, m := range clientMutations {
		m.pkg = clientPackage
		m.says = "the client was deceived"
		mutations = append(mutations, m)
	}
	mutations = append(mutations, countingMutations...)
	mutations = append(mutations, resultMutations...)
}

// countingMutations break rules that only the counting package's own tests reach.
var countingMutations = []mutation{
	{
		id: "c57", what: "an answer that names no batch lowers a read's floor", pkg: repliesPackage,
		scenario: "TestOnlyAResultThatNamesItsBatchCountsTowardsTheFloor", says: "has confirmed the stale result",
		patches: []patch{{readRepliesFile, "b := &r.first.ballots[r.counted]; b.hasN {", "b := &r.first.ballots[r.counted]; true {"}},
	},
	{
		id: "c58", what: "a refusal is proof although a reply may have been lost", pkg: repliesPackage,
		scenario: "TestARefusalProvesNothingIfAReportOfTheExecutionMayHavePrecededIt", says: "NeverExecuted = true",
		patches: []patch{{requestRepliesFile, "mayBeLost := reopened > begun && !r.unexecuted.Has(replica)", "mayBeLost := false"}},
	},
}

// clientMutations break the rules by which the Go client believes the replicas (docs/internals/client.md). Its step
// tests catch them all, so they share one test binary.
var clientMutations = []mutation{
	// Writes.
	{id: "c1", what: "one block is enough", scenario: writeSteps, patches: []patch{
		{blocksFile, "confirmed := voters.Vouch(equal)", "confirmed := true"},
	}},
	{id: "c2", what: "one single reply is enough", scenario: writeSteps, patches: []patch{
		{requestRepliesFile, "if !voters.Vouch(equal) ||", "if equal == 0 ||"},
	}},
	{id: "c3", what: "results are trusted beside any digest", scenario: writeSteps, patches: []patch{
		{voteFile, "\treturn BlockVote{key: request.BlockDigest(", "\tif !claimed.IsZero() {\n\t\treturn BlockVote{key: claimed, full: true, value: list}\n\t}\n\treturn BlockVote{key: request.BlockDigest("},
	}},
	{id: "c4", what: "results that arrive before their session are trusted beside any digest", scenario: writeSteps, patches: []patch{
		{receiveFile, "\t\tvar vote replies.BlockVote\n", "\t\tvote := replies.OfBlock(cluster, 0, in.Blocks[i].Digest, in.Blocks[i].Results)\n"},
		{voteFile, "\treturn BlockVote{key: request.BlockDigest(", "\tif session == 0 {\n\t\treturn BlockVote{key: claimed, full: true, value: list}\n\t}\n\treturn BlockVote{key: request.BlockDigest("},
	}},
	{id: "c5", what: "the MAC of a voucher for a block is not checked", scenario: writeSteps, patches: []patch{
		{voucherFile, " && v.MAC.Equal(k.voucherKey.Block(v.Epoch, v.N, s.id, s.session, v.Digest))", ""},
	}},
	{id: "c6", what: "replies count on a stream that has not been admitted", scenario: "TestAStreamThatIsNotAdmittedHasNoVote", patches: []patch{
		{receiveFile, "if k.unconfirmed || k.rejected != nil {", "if false {"},
	}},
	{id: "c59", what: "a retired key's vote counts for its successor", scenario: "TestNothingThatARetiredKeyHasSaidCountsForItsSuccessor", patches: []patch{
		{clientPackage + "/cluster_roster.go", "return from.Replica == index })", "return false })"},
	}},

	// Reads.
	{id: "c10", what: "f+1 equal answers are enough for a read", scenario: readSteps, patches: []patch{
		{readRepliesFile, "ok && voters.Decide(equal)", "ok && voters.Vouch(equal)"},
	}},
	{id: "c11", what: "a replica's repeated answers to a read count as those of others", scenario: readSteps, patches: []patch{
		{readRepliesFile, "\tif r.answered.Has(from.Replica) {\n\t\treturn Result{}, false\n\t}\n", "\tfor r.answered.Has(from.Replica) && from.Replica < 3 {\n\t\tfrom.Replica++\n\t}\n"},
		{clientPackage + "/read_quorum.go", ", !reply.Pinned && !read.awaits(k):", ":"},
	}},
	{id: "c12", what: "a read's result is trusted beside any digest", scenario: readSteps, patches: []patch{
		{voteFile, "return ReadVote{key: claimed}", "return ReadVote{key: claimed, full: len(result) > 0, value: result}"},
	}},
	{id: "c13", what: "an answer from another epoch counts for a read", scenario: readSteps, patches: []patch{
		{readRepliesFile, " || a.Epoch != r.Epoch", ""},
	}},
	{id: "c14", what: "a pinned read ignores the floor", scenario: readSteps, patches: []patch{
		{readRepliesFile, "r.perBatch().Latest(voters)", "r.perBatch().From(voters, 0)"},
	}},
	{id: "c15", what: "the MAC of a voucher for a read is not checked", scenario: readSteps, patches: []patch{
		{voucherFile, " && v.MAC.Equal(k.voucherKey.Read(v.Epoch, read.id, read.op, v.Digest))", ""},
	}},

	// Outcomes and refusals.
	{id: "c20", what: "one replica decides an outcome", scenario: outcomeSteps, patches: []patch{
		{requestRepliesFile, "if !voters.Vouch(equal) ||", "if equal == 0 ||"},
	}},
	{id: "c21", what: "f+1 replicas are enough for \"not executed\"", scenario: outcomeSteps, patches: []patch{
		{requestRepliesFile, " && !voters.Decide(equal))", " && false)"},
	}},
	{id: "c22", what: "f+1 refusals end a query", scenario: outcomeSteps, patches: []patch{
		{requestRepliesFile, "voters.Decide(r.Refusers())", "voters.Vouch(r.Refusers())"},
	}},
	{id: "c23", what: "a refusal is proof although its replica has sent a block", scenario: refusalSteps, patches: []patch{
		{requestRepliesFile, " || blocks.Unconfirmed(replica, begun)", ""},
	}},

	// Proofs and receipts.
	{id: "c30", what: "a proof's nonce is not checked", scenario: proofSteps, patches: []patch{
		{proofFile, "\tif q.GetToken() != \"\" {", "\tq = &pbftv1.ProveRequest{Subject: q.Subject, Op: q.Op, Nonce: answer.GetNonce()}\n\tif q.GetToken() != \"\" {"},
	}},
	{id: "c31", what: "a proof's question is not checked", scenario: proofSteps, patches: []patch{
		{proofFile, "\tif q.GetToken() != \"\" {", "\tq = &pbftv1.ProveRequest{Subject: q.Subject, Op: answer.GetOp(), Nonce: q.Nonce}\n\tif q.GetToken() != \"\" {"},
	}},
	{id: "c32", what: "one refusal ends the search for a proof", scenario: proofSteps, patches: []patch{
		{proofFile, "if view.Voters().Vouch(same) {", "if same != 0 {"},
	}},
	{id: "c33", what: "one signature makes a receipt", scenario: receiptSteps, patches: []patch{
		{receiptFile, "if !view.Voters().Vouch(equal) {", "if false {"},
	}},
	{id: "c34", what: "f+1 replicas decide that a request is too old for a receipt", scenario: receiptSteps, patches: []patch{
		{receiptFile, "view.Voters().Decide(lacking)", "view.Voters().Vouch(lacking)"},
	}},
	{id: "c35", what: "the results of a group are not compared with their digests", scenario: groupSteps, patches: []patch{
		{groupFile, "signedanswer.CheckResults(trusted.Cluster, out); err != nil", "signedanswer.CheckResults(trusted.Cluster, out); false"},
	}},
	{id: "c36", what: "the answer for another group is accepted", scenario: groupSteps, patches: []patch{
		{groupFile, `checkProof(trusted, "", question, proof)`, `checkProof(trusted, "", &pbftv1.ProveRequest{Subject: question.Subject, Nonce: question.Nonce, Op: out.GetAnswer().GetOp()}, proof)`},
	}},

	// Dated receipts.
	{id: "c50", what: "the earliest clock dates a receipt", scenario: datedChoices, patches: []patch{
		{datedFile, "clocks[Needed(trusted, a)-1]", "clocks[0]"},
	}},
	{id: "c51", what: "a newcomer does not count towards the f of a date", scenario: datedChoices, patches: []patch{
		{datedFile, "clocks[Needed(trusted, a)-1]", "clocks[protocol.WeakQuorum(len(trusted.Voters))-1]"},
	}},
	{id: "c52", what: "a dated receipt's result is trusted beside any digest", scenario: "TestADatedReceiptCannotBeAltered", patches: []patch{
		{datedFile, "case c.ValueDigest(value) == digest:", "case len(value) > 0:"},
	}},
	{id: "c53", what: "a dated receipt's number is not checked", scenario: "TestAnAnswerForAnotherNumberIsNoDatedReceipt", patches: []patch{
		{"internal/history/signedanswer/signedanswer.go", "numberIn(a) != q.GetNumber()", "false"},
	}},
	{id: "c54", what: "the first f+1 signatures make a dated receipt", scenario: datedSteps, patches: []patch{
		{collectDatedFile, ">= signedanswer.Wanted(anchor, answer)", ">= signedanswer.Needed(anchor, answer)"},
	}},
	{id: "c55", what: "a replica may send another's signature of a dated receipt", scenario: "TestASignatureThatALiarRepeatsMakesNoDatedReceipt", patches: []patch{
		{collectDatedFile, "len(valid) == 1 && int(valid[0].GetReplica()) == i", "len(valid) == 1"},
	}},
}

// resultMutations break the rules by which no call returns a wrong answer in silence.
var resultMutations = []mutation{
	{id: "c60", what: "a refusal is no error", pkg: clientPackage + "/integration",
		scenario: "TestEveryCallReturnsARefusalTogetherWithAnError", says: "looks like a success", patches: []patch{
			{clientPackage + "/result.go", "case !kvop.IsRefusal(app, op, left):", "case true:"},
		}},
	{id: "c61", what: "a list's pages may show different states", pkg: kvPackage,
		scenario: "TestALongListShowsOneMoment", says: "the list is a mixture", patches: []patch{
			{"internal/history/mirror/listing.go", "case now != began:", "case now != began && false:"},
		}},
}
