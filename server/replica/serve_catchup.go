package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// Answers such as "this key is unknown" and "this request was not executed" can be trusted only if they come from a
// current state. Like reads, they therefore wait until the replica has executed every batch up to its read floor. This
// ensures that at least one replica in any quorum would contradict an outdated answer (extensions.md section 10).

// catchUpTimeout bounds the wait for a batch that may never be committed.
const catchUpTimeout = 3 * time.Second

// CatchUp waits until the replica has executed and answered every batch up to its current read floor.
func (b served) CatchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()

	floor, err := askLoop(ctx, b.Replica, func() consensus.ReadFloor { return b.core.ReadFloor() })
	if err != nil {
		return err
	}
	if !floor.OK {
		return fmt.Errorf("replica %d is not currently taking part, so its state may be out of date", b.o.Index)
	}

	for {
		reached := make(chan bool, 1)
		read := &driver.Read{From: floor, WaitOnly: true, Answer: func(_ []byte, ok bool) { reached <- ok }}
		read.Owner = api.CallerName(ctx)
		if !b.exec.askFor(b.o.Index, read.Owner, readCost, func() { b.exec.Read(read) }) {
			return errors.New("too many queries are waiting")
		}

		ok, err := await(ctx, b.Replica, reached)
		if err != nil {
			return fmt.Errorf("replica %d has not executed batch %d yet", b.o.Index, floor.N)
		}

		// The executor sends a batch's replies before it takes the next query, so one more query waits for them.
		if ok {
			_, err := askExecutor(ctx, b.exec, (*execution.Engine).LastExecuted)
			return err
		}

		// The executor holds a read only briefly, and refuses it if too many are waiting, so try again.
		wait.Sleep(ctx, 10*time.Millisecond)
	}
}

// answerFetch sends the outcome of a request to another replica. It runs on the executor. If the query is for any
// session (session 0) and the request has not been executed, the answer must come from a current state. If the replica
// does not catch up in time, no answer is sent, and the other replica asks again.
func (r *Replica) answerFetch(to int, client string, session, number uint64) {
	res, _ := r.exec.Engine.Lookup(client, session, number)
	if session != 0 || res.Status != request.StatusNotExecuted {
		r.exec.Reply(to, client, session, number)
		return
	}

	if floor := r.readFrom.Load(); floor != nil {
		r.exec.Read(&driver.Read{From: *floor, WaitOnly: true, Answer: func(_ []byte, ok bool) {
			if ok {
				r.exec.Reply(to, client, session, number)
			}
		}})
	}
}
