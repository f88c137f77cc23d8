package request

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

// The key earns a table along the way.
func TestVerifyClientAcceptsOnlyWhatWasSigned(t *testing.T) {
	var cluster crypto.ClusterID
	signer := crypto.DevelopmentSigner(cluster, 0)
	for i := range byte(20) {
		signature := signer.Sign(cluster, crypto.TagGroup, []byte{i})
		if err := VerifyClient(signer.Public(), cluster, crypto.TagGroup, []byte{i}, signature[:]); err != nil {
			t.Fatal(err)
		}

		for what, err := range map[string]error{
			"message": VerifyClient(signer.Public(), cluster, crypto.TagGroup, []byte{i + 1}, signature[:]),
			"tag":     VerifyClient(signer.Public(), cluster, crypto.TagReply, []byte{i}, signature[:]),
			"cluster": VerifyClient(signer.Public(), crypto.ClusterID{1}, crypto.TagGroup, []byte{i}, signature[:]),
			"key":     VerifyClient(signer.Public()[1:], cluster, crypto.TagGroup, []byte{i}, signature[:]),
		} {
			if err == nil {
				t.Errorf("signature %d is valid for another %s", i, what)
			}
		}
	}
}
