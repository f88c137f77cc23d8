package sim

import (
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/server/message"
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
	p.Net, p.Limits.MaxBatchBytes, p.MaxTimeout = NetPlan{Delay: c.delay, FIFO: true}, 8<<10, p.Timeout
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
// messages between replicas are lost. The baseline is the mean latency, in microseconds, of replicas that
// resent everything at fixed intervals instead of waiting for evidence of loss. The client must not wait
// longer than that. The margin allows for chance, since any change to the protocol alters which messages are
// lost. Single runs differ by up to a fifth, so the full sweep averages several.
func TestLostMessagesAreRepairedQuickly(t *testing.T) {
	t.Parallel()
	for _, c := range []lossCase{
		{mode: ModeStream, delay: 500, before: 205_000},
		{mode: ModeUnary, delay: 500, before: 255_000},
		{mode: ModeStream, delay: 25_000, before: 336_000},
		{mode: ModeUnary, delay: 25_000, before: 401_000},
		{mode: ModeStream, delay: 500, opBytes: 6000, before: 188_000},
		{mode: ModeUnary, delay: 25_000, opBytes: 6000, before: 394_000},
	}[:longtest.Pick(2, 6)] {
		var total int64
		runs := longtest.Pick(1, 8)
		for seed := range runs {
			total += c.meanLatency(t, uint64(seed+1))
		}
		got := total / int64(runs)
		t.Logf("%+v: %.2f times the baseline", c, float64(got)/float64(c.before))
		if got > c.before*115/100 {
			t.Errorf("%+v: the mean latency is %d microseconds", c, got)
		}
	}
}
