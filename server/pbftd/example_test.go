//go:build !quick

package pbftd_test

import (
	"strconv"

	"github.com/pbft-go/pbft/server/pbftd"
	"github.com/pbft-go/pbft/server/statemachine"
)

// tickets answers every operation with the next number.
type tickets struct{}

func (tickets) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	last, _ := st.Get([]byte("last"))
	number, _ := strconv.Atoi(string(last)) // The first number is 1.
	for range b.Ops {
		number++
		r.AddString(strconv.Itoa(number))
	}
	st.Put([]byte("last"), []byte(strconv.Itoa(number)))
}

// This is a complete server. Start it with --all, and draw a ticket with "pbft submit next".
func ExampleMain() {
	pbftd.Main(pbftd.Application{
		Name: "tickets",
		New:  func() statemachine.StateMachine { return tickets{} },
	})
}
