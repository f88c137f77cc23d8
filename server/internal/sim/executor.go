package sim

import (
	"bytes"
	"slices"

	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// enqueueFunc queues f to run on the executor.
func (h *host) enqueueFunc(f func()) { h.enqueueTask(driver.Task{Do: f}) }

func (h *host) enqueueTask(t driver.Task) {
	if !h.down {
		h.queue.Put(t)
		h.scheduleStep()
	}
}

// enqueueQuery queues a query from a replica for the executor. bytes is the size of the request data that the
// query holds.
func (h *host) enqueueQuery(from, bytes int, f func()) {
	if !h.down && h.queue.Ask(from, bytes, f) {
		h.scheduleStep()
	}
}

// scheduleStep schedules the executor's next step, if there is work and none is scheduled.
func (h *host) scheduleStep() {
	if all, _ := h.queue.Waiting(); h.stepDue || h.down || h.pauses > 0 || (all == 0 && !h.engine.HasWork()) {
		return
	}
	h.stepDue = true
	h.later(h.w.randomDelay(h.w.plan.Exec*h.slowdown), func() {
		h.stepDue = false
		h.step()
	})
}

// queriesPerStep is the number of queries that take as long as a batch.
const queriesPerStep = 32

// step executes one batch or answers some queries. If neither is waiting, it continues work on a checkpoint.
func (h *host) step() {
	defer h.reportPanic()
	if h.pauses > 0 {
		return
	}
	if all, _ := h.queue.Waiting(); all == 0 {
		h.exec.Advance()
	}
	for left := queriesPerStep; left > 0 && !h.down; {
		t, ok := h.queue.Next()
		if !ok {
			break
		}
		if t.Do != nil {
			t.Do()
		} else {
			h.exec.Execute(&t.Exec)
		}
		cost := queriesPerStep
		if t.Query {
			cost = 1
		}
		h.queue.Took(&t, int64(cost))
		left -= cost
	}
	h.scheduleStep()
}

// The remaining methods implement driver.Outlet. Power may fail at each effect.

// Input queues an input from the executor for the event loop.
func (h *host) Input(in consensus.Input) {
	h.hideTimers(&in)
	h.enqueueInput(in)
}

// View returns the core's view.
func (h *host) View() uint64 { return h.core.View() }

// Reply delivers the replica's own reply to the callers that are waiting at this replica.
func (h *host) Reply(m *message.Reply) { h.deliverReply(h.id, m) }

// Answer sends a client its results from batch n. It copies the values, which are valid only during the call.
func (h *host) Answer(n, view uint64, b *execution.Block) {
	results := slices.Clone(b.Results)
	for i := range results {
		results[i].Value = bytes.Clone(results[i].Value)
	}
	h.sendAnswer(&Answer{Client: b.Client, Session: b.Session, View: view, N: n, Digest: b.Digest, Results: results})
}

// Callback posts a result to the client's URL.
func (h *host) Callback(c *driver.Callback) {
	h.sendAnswer(&Answer{
		Client: c.Client, Session: c.Session, View: c.View, Results: []request.Result{c.Result}, Posted: true,
	})
}

// Executed checks the outcome of a batch, and applies any changes to the rights of clients.
func (h *host) Executed(x *consensus.Exec, out *execution.Output) {
	h.w.check.executed(h, x, out)
	h.noteRecord(x.N)
	if len(out.Grants)+len(out.NewIDs)+len(out.GoneIDs)+len(out.Executed.Revoked) > 0 {
		h.auth.SetAdministration(h.engine.Administration())
		h.auth.Change(x.N, out.Grants, out.NewIDs)
		h.auth.Release(out.GoneIDs)
	}
}

// State checks the state of a checkpoint.
func (h *host) State(s *message.State) { h.w.check.state(h, s) }

// Installed checks a state that came from other replicas.
func (h *host) Installed(s *execution.Installed) {
	h.w.cover.add("states transferred")
	h.w.check.installed(h, s.State)
	h.loadRights()
}

// StateRejected checks that only a liar can have sent a rejected piece of a state.
func (h *host) StateRejected(from message.ReplicaID, why error) {
	h.w.check.stateRejected(h, why)
	h.blame(int(from), evidence.State, nil)
}
