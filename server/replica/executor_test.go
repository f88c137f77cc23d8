package replica

import (
	"log/slog"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/monitor"
	"github.com/pbft-go/pbft/server/statemachine/log"
)

// testExecutor returns an executor for replica 0 that is not running yet.
func testExecutor(replicas int) *executor {
	r := &Replica{
		trace: monitor.NewTracer(),
		cfg:   &config.Config{Nodes: make([]config.Node, replicas)}, log: slog.New(slog.DiscardHandler),
		inbox: newInbox(replicas), halted: make(chan struct{}),
	}
	e, err := execution.New(execution.Config{Params: message.Params{ClientWindow: 64, MaxClients: 8}}, log.New())
	if err != nil {
		panic(err)
	}
	return newExecutor(r, e)
}

// A replica stops its links before its executor, and a link ends only when its reader returns. That reader may be
// trying to pass state to the failed executor, so it must not block.
func TestAFailedExecutorBlocksNoCaller(t *testing.T) {
	x := testExecutor(4)
	x.ask(1, func() { panic("the application is broken") })
	x.run()
	<-x.r.halted
	for range maxStateFrames + 1 {
		x.receiveState(1, nil)
	}
}

// Checkpoints are normally digested when the executor is idle. If queries could starve that work, the window would fill
// up.
func TestAFloodOfQueriesDoesNotDelayACheckpoint(t *testing.T) {
	x := testExecutor(4)
	x.execute(&consensus.Exec{N: 1, Checkpoint: true})
	var flood func()
	flood = func() {
		if x.Engine.HasWork() {
			x.ask(3, flood)
		} else {
			x.close()
		}
	}
	x.ask(3, flood)
	x.run()
	found := false
	items, _ := x.r.inbox.take(nil)
	for i := range items {
		found = found || items[i].Input.Kind == consensus.InCheckpointReady && items[i].Input.State.N == 1
	}
	if !found {
		t.Error("the core was not told of the checkpoint")
	}
}

func TestAFollowerDoesNotWaitForAnotherNamesBacklog(t *testing.T) {
	x := testExecutor(4)
	x.keyed, x.r.exec = true, x
	for i := range uint64(100) {
		(*env)(x.r).Resend(&consensus.Resend{Peer: 0, Group: request.GroupView{Client: []byte("mallory/1")}})
		x.sharePage("mallory", pageName{kind: feed.Events, from: feed.Position{Batch: 100 - i}}, time.Time{})
	}
	p := x.sharePage("alice", pageName{kind: feed.Events, from: feed.First}, time.Time{}) // Mallory asked for it last.
	x.queue.Next()
	second, _ := x.queue.Next()
	second.Do()
	select {
	case <-p.done:
	default:
		t.Error("the second query did not fill in alice's page")
	}
}
