package crypto_test

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// The test uses signatures on which Ed25519 libraries disagree.
func TestGroupsGetTheSameVerdictAloneAndTogether(t *testing.T) {
	parse := func(g request.Group) request.GroupView {
		v, err := request.ParseGroup(g.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	one := []request.Request{{Kind: request.KindOperation}}
	good := request.Group{Client: "good", Session: 1, Requests: one}
	sig := request.SignGroup(crypto.DevelopmentSigner(crypto.TestCluster, 1), crypto.TestCluster, good.AppendSigned(nil))
	good.Signature = sig[:]
	for _, key := range crypto.SmallOrder {
		for _, point := range crypto.SmallOrder {
			sig, err := hex.DecodeString(key + point + strings.Repeat("00", 32))
			if err != nil {
				t.Fatal(err)
			}
			odd := parse(request.Group{Client: "odd", Session: 1, Requests: one, Signature: sig})
			alone := request.VerifyGroups(crypto.TestCluster, []request.GroupView{odd})
			together := request.VerifyGroups(crypto.TestCluster, []request.GroupView{parse(good), odd})
			if alone != nil || together != nil {
				t.Errorf("key %s, point %s: got error %v alone and %v in a batch, want none", key, point, alone, together)
			}
		}
	}
}
