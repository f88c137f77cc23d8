package statemachine_test

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Seats reserves each seat for the first caller who asks for it, and frees it again a minute later.
type Seats struct{}

func (Seats) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, t := range b.Timers {
		st.Delete(t.Key)
	}
	for _, op := range b.Ops {
		// Either the seat is reserved and has a timer, or nothing has changed.
		err := statemachine.Atomically(st, func(st statemachine.State) error {
			if _, taken := st.Get(op.Data); taken {
				return errors.New("the seat is taken")
			}
			st.Put(op.Data, []byte(op.Caller()))
			return statemachine.SetTimer(st, op.Data, b.TimeUS+60_000_000)
		})
		if err != nil {
			r.AddString("ERROR " + err.Error())
		} else {
			r.AddString("OK")
		}
	}
}

// In a cluster, the replicas call Apply when a timer is due. This example calls it directly instead.
func ExampleSetTimer() {
	st := execution.NewStore(crypto.ClusterID{})
	apply := func(second int64, ops ...statemachine.Op) {
		timeUS := second * 1_000_000
		Seats{}.Apply(&statemachine.Batch{TimeUS: timeUS, Ops: ops, Timers: st.TakeDue(timeUS)}, st, &statemachine.Results{})
		fmt.Printf("after %d s:", second)
		for seat, holder := range statemachine.Scan(st, nil) {
			fmt.Printf(" %s=%s", seat, holder)
		}
		fmt.Println()
	}
	apply(0, statemachine.Op{Client: "anna/phone", Data: []byte("12A")})
	apply(30, statemachine.Op{Client: "bert", Data: []byte("12A")}, statemachine.Op{Client: "bert", Data: []byte("12B")})
	apply(60)
	// Output:
	// after 0 s: 12A=anna
	// after 30 s: 12A=anna 12B=bert
	// after 60 s: 12B=bert
}

func ExampleAtomically() {
	st := execution.NewStore(crypto.ClusterID{})
	st.SetLimit(40)
	st.Put([]byte("anna"), []byte("100"))

	err := statemachine.Atomically(st, func(st statemachine.State) error {
		st.Put([]byte("anna"), []byte("70"))
		st.Put([]byte("an account for which there is no room"), []byte("30"))
		return nil
	})
	balance, _ := st.Get([]byte("anna"))
	fmt.Printf("%v; anna has %s\n", err, balance)
	// Output: the state is full; anna has 100
}
