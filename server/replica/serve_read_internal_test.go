package replica

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/statemachine/kv"
	"github.com/pbft-go/pbft/wire"
)

// endless is a stepper that never finishes. Its result has a byte for each step.
type endless func()

func (work endless) ContinueRead(step, joined, _ []byte) (next, all []byte) {
	work()
	return step, append(joined, 0)
}

func TestALongReadYieldsIsChargedToItsOwnerAndEnds(t *testing.T) {
	for each, want := range map[time.Duration]int{10 * time.Millisecond: maxReadSteps, request.LongReadTime / 10: 0} {
		testport.Bubble(t, func(t *testing.T) {
			x, waiting := testExecutor(4), false
			e, err := execution.New(execution.Config{Params: message.Params{ClientWindow: 64, MaxClients: 8}}, kv.New())
			if err != nil {
				t.Fatal(err)
			}
			x.Engine, x.keyed, x.r.exec = e, true, x
			x.r.lies.init(x.r)
			x.r.stepper = endless(func() {
				if waiting {
					t.Error("another read has waited for more than one step")
				}
				waiting = x.ask(0, func() { waiting = false })
				time.Sleep(each)
			})
			var got *wire.ReadAnswer
			r := &longRead{caller: "north", out: wire.ReadAnswer{Order: true}, answer: func(a wire.ReadAnswer) {
				got = &a
				x.close()
			}}
			backend{x.r}.continueRead(r, []byte("get k"), nil)
			x.run()
			if got == nil || len(got.Result) != want || got.Order != (want == 0) {
				t.Errorf("with steps of %v, got %+v, want the result of %d steps", each, got, want)
			}
			if !x.queue.Heavy(0, "north") {
				t.Error("the owner was not charged")
			}
		})
	}
}
