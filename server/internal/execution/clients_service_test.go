package execution

import (
	"reflect"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

func TestAServiceIsAdvisedToReuseIDsAndToLeaveHalfOfThemFree(t *testing.T) {
	a := &authority{lab: newLab(t, &echo{}, retiring)}
	a.ask(0, grantFor("alice", 1, request.RightSubmit, 7))

	wantAfter := func(pause time.Duration, g request.GroupView, want clienttable.ServiceIDs) {
		t.Helper()
		a.at(a.timeUS+pause.Microseconds(), g)
		if got := a.ServiceIDs("alice"); !reflect.DeepEqual(got, want) {
			t.Errorf("after a request of %s, the advice is %+v, want %+v", g.Client, got, want)
		}
	}
	write := func(id string) request.GroupView {
		a.number++
		return signedBy(t, 1, id, request.KindOperation, a.number, []byte("x"))
	}

	wantAfter(time.Minute, write("alice"), clienttable.ServiceIDs{Busy: []uint32{0}, Creatable: 1})
	wantAfter(0, write("alice/~1"), clienttable.ServiceIDs{Busy: []uint32{0, 1}, Creatable: 2})
	wantAfter(time.Second, write("alice/~2"), clienttable.ServiceIDs{Idle: []uint32{0, 1}, Busy: []uint32{2}})

	// A retired id is skipped, and its place in the quota is free again. Other ids take places too.
	wantAfter(0, retirement(t, 1, "alice/~1"), clienttable.ServiceIDs{Idle: []uint32{0}, Busy: []uint32{2}, Creatable: 3})
	wantAfter(time.Second, write("alice/billing"), clienttable.ServiceIDs{Idle: []uint32{0, 2}})
}
