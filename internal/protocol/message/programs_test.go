package message

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Releases up to 0.5 find these batches invalid, so a faulty primary could otherwise split a cluster that has both.
func TestABatchWithAProgramIsValidOnlyWhereProgramsRun(t *testing.T) {
	plain := (&request.Program{Source: "x"}).AppendOp(nil)
	noted := request.Note{Reason: "a reason"}.Wrap(plain)

	for _, op := range [][]byte{plain, noted, request.Rescue(plain), request.Rescue(noted)} {
		g := request.Group{
			Client:    "admin/1",
			Signature: make([]byte, request.GroupSignatureSize),
			Requests:  []request.Request{{Number: 1, Kind: request.KindConfig, Op: op}},
		}
		view, err := request.ParseGroup(g.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		b := NewBatch(crypto.ClusterID{}, Header{N: 1}, []request.GroupView{view})

		limits := Limits{MaxBatch: 256, MaxBatchBytes: 1 << 20, Signed: true}
		_, err = ParseBatch(crypto.ClusterID{}, limits, b.Header, b.Body)
		if err == nil || !strings.Contains(err.Error(), "this cluster does not run programs") {
			t.Errorf("the operation %x got the error %v, want a refusal", op, err)
		}

		limits.Programs = true
		if _, err := ParseBatch(crypto.ClusterID{}, limits, b.Header, b.Body); err != nil {
			t.Errorf("the operation %x is invalid in a cluster that runs programs: %v", op, err)
		}
	}
}
