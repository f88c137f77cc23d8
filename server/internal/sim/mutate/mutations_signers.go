package main

import "slices"

const (
	gatewayPackage = "server/internal/gateway"
	pollFile       = gatewayPackage + "/vouch_signatures_poll.go"
	signaturesFile = gatewayPackage + "/vouch_signatures.go"

	earlierAttempts = "TestSignaturesOfEarlierAttemptsAtAReadStillCount"
	tooFewCount     = "signatures count"
)

func init() { mutations = slices.Concat(mutations, signerMutations, notedFloorMutations) }

// signerMutations break the rules by which a replica counts signatures. A caller of Read relies on that count.
var signerMutations = []mutation{
	{id: "g1", what: "a signature from an earlier attempt counts whatever it covers", pkg: gatewayPackage, scenario: earlierAttempts, says: tooFewCount, patches: []patch{
		{pollFile, "!signed.Has(m.peer) && p.confirms(r, m) {", "!signed.Has(m.peer) {"},
	}},
	{id: "g2", what: "a signature counts if it merely names the right result", pkg: gatewayPackage, scenario: "TestASignerThatRefusesOrLiesIsReplacedAtOnceHoweverQuickItIs", says: tooFewCount, patches: []patch{
		{signaturesFile, "return g.verifier.Strict(", "return true || g.verifier.Strict("},
	}},
	{id: "g3", what: "a replica counts its own signature without having a vote", pkg: gatewayPackage, scenario: "TestAReplicaWhoseSignatureDoesNotCountAsksOneMorePeer", says: tooFewCount, patches: []patch{
		{signaturesFile, "counts := isClaim(m, d) && ", "counts := "},
	}},
	{id: "g4", what: "a replica counts its own signature with the key of another epoch", pkg: gatewayPackage, scenario: "TestAReplicaWhoseSignatureDoesNotCountAsksOneMorePeer", says: tooFewCount, patches: []patch{
		{signaturesFile, "bytes.Equal(key.Public(), d.Anchor.Keys[m.peer])", "bytes.Equal(nil, nil)"},
	}},
	{id: "g5", what: "an early signature counts whatever it covers, even another epoch", pkg: gatewayPackage, scenario: "TestAnEarlySignatureOfAnotherEpochDoesNotCount", says: tooFewCount, patches: []patch{
		{pollFile, "case p.confirms(r, m):", "case m.early || p.confirms(r, m):"},
	}},
}

const (
	notedFloorsFile = "server/replica/serve_answer_floor.go"

	sameReadOnly = "TestOnlyAFurtherAttemptAtTheSameReadKeepsItsFloor"
)

// notedFloorMutations break the rules by which a signer reuses a read floor (docs/internals/extensions.md).
var notedFloorMutations = []mutation{
	{id: "g6", what: "a read takes the floor of an earlier read", pkg: "server/replica", scenario: sameReadOnly, says: "another nonce: a read is answered from", patches: []patch{
		{notedFloorsFile, " && earlier.nonce == q.Nonce", ""},
	}},
	{id: "g7", what: "a read keeps its floor although this replica may no longer answer", pkg: "server/replica", scenario: sameReadOnly, says: "a refusal now: a read is answered from", patches: []patch{
		{notedFloorsFile, " && now.OK", ""},
	}},
	{id: "g8", what: "a caller that reuses a nonce gets the floor of its earlier read", pkg: "server/replica", scenario: sameReadOnly, says: "a reused nonce: a read is answered from", patches: []patch{
		{notedFloorsFile, "earlier.id == q.ID-1 && ", ""},
	}},
	{id: "g9", what: "a read keeps the floor of an earlier epoch", pkg: "server/replica", scenario: sameReadOnly, says: "a new epoch: a read is answered from", patches: []patch{
		{notedFloorsFile, " && earlier.floor.Epoch == now.Epoch", ""},
	}},
}
