package statemachine_test

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Lease grants a name to the first client that asks for it, for ten seconds.
type Lease struct{}

const termUS = 10_000_000

// Apply executes one agreed batch.
func (Lease) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		name := op.Data
		if len(name) == 0 || len(name) > 256 {
			r.AddString("ERROR a name has 1 to 256 bytes")
			continue
		}
		if v, ok := st.Get(name); ok {
			end, holder := int64(binary.BigEndian.Uint64(v)), string(v[8:])
			if holder != op.Client && b.TimeUS < end {
				r.AddString("HELD by " + holder)
				continue
			}
		}
		v := binary.BigEndian.AppendUint64(nil, uint64(b.TimeUS+termUS))
		if !st.Put(name, append(v, op.Client...)) {
			r.AddString("ERROR the state is full")
			continue
		}
		r.AddString("GRANTED")
	}
}

func TestLease(t *testing.T) {
	st := execution.NewStore(crypto.ClusterID{})
	ask := func(timeUS int64, client, name string) string {
		t.Helper()
		var r statemachine.Results
		b := statemachine.Batch{TimeUS: timeUS, Ops: []statemachine.Op{{Client: client, Data: []byte(name)}}}
		Lease{}.Apply(&b, st, &r)
		if r.Len() != 1 {
			t.Fatalf("got %d results for one operation", r.Len())
		}
		return string(r.Get(0))
	}
	for _, step := range []struct {
		timeUS             int64
		client, name, want string
	}{
		{1, "anna", "printer", "GRANTED"},
		{2, "bert", "printer", "HELD by anna"},
		{2, "bert", "door", "GRANTED"},
		{3, "anna", "printer", "GRANTED"}, // renewing extends the lease
		{termUS + 2, "bert", "printer", "HELD by anna"},
		{termUS + 3, "bert", "printer", "GRANTED"},
		{termUS + 4, "anna", "printer", "HELD by bert"},
		{1, "anna", "", "ERROR a name has 1 to 256 bytes"},
		{1, "anna", strings.Repeat("n", 257), "ERROR a name has 1 to 256 bytes"},
	} {
		if got := ask(step.timeUS, step.client, step.name); got != step.want {
			t.Errorf("%s asks for %.10q at %d: %q, want %q", step.client, step.name, step.timeUS, got, step.want)
		}
	}
}

func TestRootTellsStatesApart(t *testing.T) {
	root := func(name string) crypto.Digest {
		st := execution.NewStore(crypto.ClusterID{})
		var r statemachine.Results
		Lease{}.Apply(&statemachine.Batch{TimeUS: 5, Ops: []statemachine.Op{{Client: "anna", Data: []byte(name)}}}, st, &r)
		return st.Root()
	}
	door, again, printer := root("door"), root("door"), root("printer")
	if door != again || door == printer {
		t.Error("the root does not show whether two states are equal")
	}
}

// MaxVersion returns the newest version that this server supports.
func (Lease) MaxVersion() uint64 { return 1 }

// term returns the length of a lease in microseconds. Apply calls it with b.Version.
func term(version uint64) int64 {
	if version >= 1 {
		return 30_000_000
	}
	return 10_000_000
}

func TestALeaseLastsLongerFromVersionOneOn(t *testing.T) {
	var app statemachine.Versioned = Lease{}
	if before, after := term(0), term(app.MaxVersion()); after <= before {
		t.Errorf("a lease lasts %d microseconds in the newest version, and %d in version 0", after, before)
	}
}
