package main

const (
	kvPackage = "client/pbftkv"
	lineFile  = clientPackage + "/session_line.go"

	waitingForANumber = "TestRenewalsOvertakeWritesThatWaitForANumber"
	lostToOwnWrites   = "have cost it the lock"
)

func init() { mutations = append(mutations, lockMutations...) }

// lockMutations break the rules by which the Go client keeps and releases a lock (docs/internals/client.md#locks).
var lockMutations = []mutation{
	{id: "lk1", what: "a renewal waits for a number behind its holder's writes", pkg: kvPackage,
		scenario: waitingForANumber, says: lostToOwnWrites, patches: []patch{
			{clientPackage + "/session.go", "number == nil && !renewal && s.awaitTurn(ctx)", "number == nil && s.awaitTurn(ctx)"},
		}},
	{id: "lk2", what: "a renewal stays behind its holder's writes on the link", pkg: kvPackage,
		scenario: "TestRenewalsOvertakeWritesThatWaitForTheLink", says: lostToOwnWrites, patches: []patch{
			{clientPackage + "/session.go", "req.renewal = renewal", "req.renewal = false"},
		}},
	{id: "lk3", what: "a release overtakes its holder's writes", pkg: kvPackage,
		scenario: waitingForANumber, says: "without the lock", patches: []patch{
			{kvPackage + "/lock_terms.go", "t.deleteInTurn(context.WithoutCancel(ctx),", "t.deleteInTurn(privateapi.AsRenewal(context.WithoutCancel(ctx)),"},
		}},
	{id: "lk6", what: "a lock expires while its release waits", pkg: kvPackage,
		scenario: waitingForANumber, says: "without the lock", patches: []patch{
			{kvPackage + "/lock_terms.go", "if t.renew(ctx, token) == nil {", "if true {"},
		}},
	{id: "lk7", what: "a lock's margin assumes that the correct clocks agree",
		scenario: "TestNoKeyExpiresWithinItsHoldersSafeTime", patches: []patch{
			{"internal/protocol/kvop/margin.go", "2*maxDrift", "maxDrift"},
		}},
	{id: "lk8", what: "a holder counts on the whole time to live", pkg: kvPackage,
		scenario: "TestTheDefaultTimeToLiveGrowsWithTheMargin", says: "the holder counts on", patches: []patch{
			{kvPackage + "/lock_terms.go", "t.safe = t.ttl - margin", "t.safe = t.ttl"},
		}},
	{id: "lk4", what: "a waiter knows its own tokens by their label", pkg: kvPackage,
		scenario: "TestAWaiterIsToldTheLabelOfAHolderThatHasOne", says: "the lock of its sibling", patches: []patch{
			{kvPackage + "/lock_wait.go", "bytes.HasPrefix(holder, []byte(w.prefix))", "bytes.HasPrefix(holder, []byte(labelOf([]byte(w.prefix))))"},
		}},
	{id: "lk5", what: "a renewal takes a number beyond the window", scenario: "TestOnlyRenewalsTakeTheEndOfTheWindow", pkg: clientPackage,
		says: "beyond the window", patches: []patch{
			{lineFile, "s.out.fits(number, s.c.limits.window)", "s.out.fits(number, s.c.limits.window+renewalNumbers)"},
		}},
}
