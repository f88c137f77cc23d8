package execution

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

func TestANumberUsedUpByAnotherKindEntersTheRoot(t *testing.T) {
	often, once := newLab(t, &echo{}, nil), newLab(t, &echo{}, nil)
	var a, b *Output
	for i, k := range []request.Kind{request.KindOperation, request.KindRead} {
		g := request.Group{Client: "a", Session: 1,
			Requests: []request.Request{{Number: uint64(i), Kind: k, Op: []byte("x")}}}
		a = often.exec(view(t, &g)) // The second time, the client's page has already been digested once.
		x := once.next(view(t, &g))
		x.Checkpoint = i == 1
		b = once.Execute(x)
	}
	if *a.State != *b.State {
		t.Errorf("the state is %+v, but digesting it in one step gives %+v", a.State, b.State)
	}
}
