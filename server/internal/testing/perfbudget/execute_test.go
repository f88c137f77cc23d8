//go:build !quick

package perfbudget

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// executePath executes batches of puts on existing keys, and digests the state at every
// checkpoint.
type executePath struct {
	tb     testing.TB
	engine *execution.Engine
	made   uint64 // made is the number of batches prepared so far.
	execs  []consensus.Exec
	states int // states is the number of checkpoint digests completed so far.
}

func newExecutePath(tb testing.TB) path {
	e, err := execution.New(execution.Config{
		Params: message.Params{
			Cluster: cluster, ClientWindow: clientWindow, MaxCachedResult: 4 << 10, ReplyBytes: 64 << 10,
			MaxClients: 10_000,
		},
		// These limits are small so that the steady state, in which new entries replace old ones, is reached quickly.
		HistoryBytes: 4 << 20,
		ResultCache:  1 << 20,
	}, kv.New())
	if err != nil {
		tb.Fatal(err)
	}
	return &executePath{tb: tb, engine: e}
}

func (p *executePath) prepare(batches int) {
	p.execs = p.execs[:0]
	for range batches {
		list := groups(p.tb, p.made)
		p.made++
		b := message.NewBatch(cluster, message.Header{N: p.made, WallUS: int64(p.made)}, list)
		p.execs = append(p.execs, consensus.Exec{
			N: p.made, TimeUS: int64(p.made), Digest: b.Digest, Batch: b, Checkpoint: p.made%interval == 0, Answer: true,
			Stable: (max(p.made, interval/2) - interval/2) / interval * interval,
		})
	}
}

func (p *executePath) handle() {
	x := &p.execs[0]
	out := p.engine.Execute(x)
	p.check(x, out)
	if out.State != nil {
		p.states++
	}
	for p.engine.HasWork() {
		if p.engine.Advance() != nil {
			p.states++
		}
	}
	if want := int(x.N / interval); p.states != want {
		p.tb.Fatalf("%d checkpoints after batch %d, want %d", p.states, x.N, want)
	}
	*x = consensus.Exec{}
	p.execs = p.execs[1:]
}

// check checks the last result of each block.
func (p *executePath) check(x *consensus.Exec, out *execution.Output) {
	if out.Executed.N != x.N || len(out.Blocks) != clients {
		p.tb.Fatalf("batch %d gave %d blocks and was reported as batch %d, want %d blocks",
			x.N, len(out.Blocks), out.Executed.N, clients)
	}
	for i := range out.Blocks {
		results := out.Blocks[i].Results
		if r := &results[len(results)-1]; len(results) != groupSize || r.Status != request.StatusOK ||
			string(r.Value) != "OK" {
			p.tb.Fatalf("batch %d, client %s: got %d results, ending with status %d and value %q; want a full group and OK",
				x.N, out.Blocks[i].Client, len(results), r.Status, r.Value)
		}
	}
}
