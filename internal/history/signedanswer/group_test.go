package signedanswer

import (
	"bytes"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// The group comes from any stranger, and the question from any peer.
func FuzzGroup(f *testing.F) {
	longest := request.Group{Client: string(bytes.Repeat([]byte("a"), request.MaxClientName)), Session: 1}
	for number := range uint64(request.MaxGroup) {
		longest.Requests = append(longest.Requests, request.Request{Number: number, Kind: request.KindOperation})
	}
	f.Add(longest.AppendSigned(nil))
	f.Add(GroupQuery{Session: 1, Client: "a", Numbers: []uint64{1, 2}}.Question().GetOp())

	f.Fuzz(func(t *testing.T, b []byte) {
		if q, err := ParseGroupQuery(b); err == nil && !bytes.Equal(q.Question().GetOp(), b) {
			t.Errorf("the question %x is taken for %+v", b, q)
		}

		g, err := ParseGroup(&pbftv1.SubmitGroupRequest{Group: b, Signature: make([]byte, request.GroupSignatureSize)})
		if err != nil {
			return
		}

		op := QueryOf(&g).Question().GetOp()
		if _, err := ParseGroupQuery(op); err != nil || len(op) > message.MaxReadBytes || !bytes.Equal(g.Signed(), b) {
			t.Errorf("the group %x has the signed bytes %x, and a question of %d bytes: %v", b, g.Signed(), len(op), err)
		}
	})
}
