package execution

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/cputime"
	"github.com/pbft-go/pbft/server/statemachine"
)

// timeWaster takes a millisecond for each byte of an operation.
type timeWaster struct{ now int64 }

func (w *timeWaster) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		w.now += 1000 * int64(len(op.Data))
		r.Add(nil)
	}
}

// A primary can repeat or forge requests at will, so those must not be charged to anybody.
func TestOnlyFreshRequestsAreChargedToTheirOwners(t *testing.T) {
	app := &timeWaster{}
	a := &authority{lab: newLab(t, app, signedConfig)}
	a.MeasureCosts(func() int64 { return app.now })
	a.ask(0, grantFor("alice", 1, request.RightSubmit, 3))
	a.ask(0, grantFor("bob", 2, request.RightSubmit, 1))
	op := func(key int, client string, number uint64, size int) request.GroupView {
		return signedBy(t, key, client, request.KindOperation, number, make([]byte, size))
	}
	got := a.exec(op(1, "alice/1", 1, 4), op(1, "alice/2", 1, 5), op(2, "bob", 1, 1), op(2, "bob", 1, 1),
		op(1, "bob", 2, 7),
		signedBy(t, 0, "admin", request.KindConfig, 9, (&request.Grant{Name: "eve"}).AppendOp(nil))).Executed.Costs
	want := []cputime.Cost{
		{Owner: "alice", Requests: 2, Bytes: 9, Took: 9000},
		{Owner: "bob", Requests: 1, Bytes: 1, Took: 1000},
		{Owner: "admin", Requests: 1},
	}
	if !slices.Equal(got, want) {
		t.Errorf("the costs are %+v, want %+v", got, want)
	}
}
