package main

const (
	gatewayPackage = "server/gateway"
	pollFile       = gatewayPackage + "/vouch_signatures_poll.go"
	signaturesFile = gatewayPackage + "/vouch_signatures.go"

	earlierAttempts = "TestSignaturesOfEarlierAttemptsAtAReadStillCount"
	tooFewCount     = "signatures count"
)

func init() { mutations = append(mutations, signerMutations...) }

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
}
