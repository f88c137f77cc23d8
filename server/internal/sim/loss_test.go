package sim

import (
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// lossCase describes a cluster that loses a tenth of the messages between replicas, and has one backup down.
// Every batch then needs all the remaining replicas, so every loss has to be repaired.
type lossCase struct {
	mode    Mode
	delay   int64
	opBytes int
	before  int64
}

// meanLatency returns how long a client waits for each of its requests, on average. The seed determines which
// messages are lost.
func (c lossCase) meanLatency(t *testing.T, seed uint64) int64 {
	t.Helper()
	const requests = 1000
	p := draw(1)
	plain(p)
	p.Net, p.MaxTimeout = NetPlan{Delay: c.delay, FIFO: true}, p.Timeout
	p.Limits.MaxBatchBytes = max(8<<10, c.opBytes*11/10)
	p.Clients[0] = ClientPlan{
		Mode: c.mode, Window: 1, Group: 1, Requests: requests, Pause: 1000, OpBytes: c.opBytes, OneReplica: true,
	}
	p.Faults, p.End = []Fault{{Kind: Stop, Nodes: []int{3}}}, 1<<40
	w, loss := newWorld(p, &Options{}), rand.New(rand.NewPCG(seed, 1))
	w.net.drop = func(_, _ int, _ message.Message) bool {
		w.clients[0].gateway = 1
		w.done = w.done || w.clients[0].answered == requests
		return loss.IntN(10) == 0
	}
	wantNoViolation(t, w)
	return w.now / requests
}

// TestLostMessagesAreRepairedQuickly has a client send one request after another while a tenth of the
// messages between replicas are lost. The baseline was measured with replicas that resent everything at fixed intervals
// instead of waiting for evidence of loss. It is their latency in microseconds, averaged over 24 seeds, and the client
// must not wait longer than that. A margin allows for chance, since any change to the protocol alters which messages
// are lost. The margin is smaller in the full sweep, which averages more runs.
func TestLostMessagesAreRepairedQuickly(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	runs, marginPercent := longtest.Pick(1, 24), int64(longtest.Pick(15, 3))
	for _, c := range []lossCase{
		{mode: ModeStream, delay: 500, opBytes: 6000, before: 187_500},
		{mode: ModeUnary, delay: 500, before: 227_900},
		{mode: ModeStream, delay: 500, before: 187_500},
		{mode: ModeStream, delay: 25_000, before: 323_000},
		{mode: ModeUnary, delay: 25_000, before: 407_000},
		{mode: ModeUnary, delay: 25_000, opBytes: 6000, before: 408_200},
		{mode: ModeStream, delay: 500, opBytes: 25_000, before: 189_000},
	}[:longtest.Pick(2, 7)] {
		var total int64
		for seed := range runs {
			total += c.meanLatency(t, uint64(seed+1))
		}
		got := total / int64(runs)
		t.Logf("%+v: %.2f times the baseline", c, float64(got)/float64(c.before))
		if limit := c.before * (100 + marginPercent) / 100; got > limit {
			t.Errorf("%+v: the mean latency is %d microseconds, want at most %d", c, got, limit)
		}
	}
}
