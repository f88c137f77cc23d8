package pbftclient

import (
	"testing"
	"testing/synctest"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// outcomeAfter returns what a client reports about request 7 of session 5, once three replicas have sent each reply.
func outcomeAfter(t *testing.T, replies ...wire.Single) (outcome Outcome, err error) {
	t.Helper()
	testport.Bubble(t, func(t *testing.T) {
		c, s := settled(t, 4)
		go func() { outcome, err = s.OutcomeOf(withinAnHour(t), RequestID{Client: s.id, Number: 7, Session: 5}) }()
		synctest.Wait()

		for _, reply := range replies {
			reply.Client = s.id
			for i := range 3 {
				c.hear(i, wire.SessionResponse{Singles: []wire.Single{reply}})
			}
		}
		synctest.Wait()
	})
	return outcome, err
}

// The caller would send a lost request again under a new number, and both might be executed.
func TestARequestThatMayStillBeExecutedIsNotLost(t *testing.T) {
	unexecuted := wire.Single{Result: request.Result{Number: 7, Status: request.StatusNotExecuted}}
	if o, err := outcomeAfter(t, unexecuted); err != nil || o.Executed || o.Lost {
		t.Errorf("the outcome is %+v (error: %v), want one that is neither executed nor lost", o, err)
	}
}

func TestTheRejectionOfAnotherRequestIsNoOutcomeOfItsNumber(t *testing.T) {
	rejected := wire.Single{Session: 6, Result: request.Result{Number: 7, Status: request.StatusRejected}}
	executed := wire.Single{Session: 5, Result: full(5, 7, "x").Results[0]}
	if o, err := outcomeAfter(t, rejected, executed); err != nil || !o.Executed {
		t.Errorf("the outcome is %+v (error: %v), want an execution", o, err)
	}
}
