package request

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

func TestOnlyAWholeGrantCanCiteARevision(t *testing.T) {
	key := Key(crypto.DevelopmentSigner(crypto.ClusterID{1}, 0).Public())
	g := Grant{Name: "erp@north", Key: key, Rights: RightQuery, IDs: 4}
	op := Note{Reason: "why"}.Wrap(g.AppendCitingOp(nil, 7))
	if got, err := ParseConfigOp(op); err != nil || got.Grant != g || got.Revision == nil || *got.Revision != 7 {
		t.Errorf("got %+v (%v), want the grant with the revision 7", got, err)
	}

	for size := range op {
		if _, err := ParseConfigOp(op[:size]); err == nil {
			t.Errorf("the first %d bytes are accepted", size)
		}
	}
	if _, err := ParseConfigOp((&Grant{Name: g.Name}).AppendCitingOp(nil, 7)); err == nil {
		t.Error("a revocation can cite a revision")
	}
}
