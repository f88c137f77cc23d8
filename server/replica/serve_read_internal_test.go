package replica

import (
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/cputime"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// endless is a stepper that never finishes. Its result has a byte for each step.
type endless func()

func (work endless) ContinueRead(step, joined, _ []byte) (next, all []byte) {
	work()
	return step, append(joined, 0)
}

func (endless) IsBulkRead(op []byte) bool { return string(op) == "page" }

func steppingExecutor(t *testing.T) *executor {
	t.Helper()
	e, err := execution.New(execution.Config{Params: message.Params{ClientWindow: 64, MaxClients: 8}}, kv.New())
	if err != nil {
		t.Fatal(err)
	}
	x := testExecutor(4)
	x.Engine, x.keyed, x.r.exec = e, true, x
	x.r.lies.init(x.r)
	return x
}

func TestALongReadYieldsIsChargedToItsOwnerAndEnds(t *testing.T) {
	for each, want := range map[time.Duration]int{10 * time.Millisecond: maxReadSteps, request.LongReadTime / 10: 0} {
		testport.Bubble(t, func(t *testing.T) {
			x, waiting := steppingExecutor(t), false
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
			served{x.r}.continueRead(r, []byte("get k"), nil)
			x.run()
			if got == nil || len(got.Result) != want || got.Order != (want == 0) {
				t.Errorf("with steps of %v, got %+v, want the result of %d steps", each, got, want)
			}
			if !x.queue.Heavy(0, cputime.Background+"north") {
				t.Error("the owner was not charged")
			}
		})
	}
}

func TestALongReadThatExpiresInTheQueueTakesNoFurtherStep(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		x := steppingExecutor(t)
		x.r.stepper = endless(func() { t.Error("a step was taken") })
		r := &longRead{caller: "north", answer: func(wire.ReadAnswer) { x.close() }}
		served{x.r}.continueRead(r, []byte("get k"), nil)
		time.Sleep(request.LongReadTime + time.Second)
		x.run()
	})
}

func TestASmallReadDoesNotWaitForThePauseAfterItsOwnersBulkRead(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		const pageTime = 200 * time.Millisecond
		x, answered := steppingExecutor(t), map[string]time.Duration{}
		x.r.stepper, x.began = endless(nil), time.Now()
		read := func(op string, then func()) {
			x.queueReads(0, "proxy", nil, &driver.Read{Op: []byte(op), Answer: func([]byte, bool) {
				answered[op] = time.Since(x.began)
				then()
			}})
		}
		x.askFor(0, "neighbour", 0, func() {})
		read("page", func() {
			time.Sleep(pageTime)
			read("page", x.close)
			read("get", func() {})
		})
		x.run()
		if answered["get"] != pageTime || answered["page"] <= pageTime {
			t.Errorf("the reads were answered after %v, want a pause only before the second page", answered)
		}
	})
}

func TestNoGapForLackOfARightIsSignedForEverybody(t *testing.T) {
	params := message.Params{ClientWindow: 64, MaxClients: 8, Limits: message.Limits{Signed: true}}
	e, err := execution.New(execution.Config{Params: params}, kv.New())
	if err != nil {
		t.Fatal(err)
	}

	question := &message.FetchSignature{Subject: int32(pbftv1.Subject_SUBJECT_CHANGES), Op: []byte("1.0@ a/")}
	if _, err := callerOfPage(e, question); err == nil {
		t.Error("a gap would be signed for no caller in particular")
	}

	question.Caller = "stranger"
	if caller, err := callerOfPage(e, question); caller != "stranger" || err != nil {
		t.Errorf("the gap would name %q (%v), want its caller", caller, err)
	}
}
