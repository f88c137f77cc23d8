package main

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/wire"
)

// This file exceeds the limits on how much of a replica's time and of its log a caller can take.

// keepCalling calls f over and over in the background. The trial ends only after the last call has returned.
func (x *trial) keepCalling(f func()) {
	var caller sync.WaitGroup
	x.Cleanup(caller.Wait)
	caller.Go(func() {
		for x.Context().Err() == nil {
			f()
		}
	})
}

// pauses samples replica 0's stacks, and reports "slowed down" once it has paused factor times as often as it has
// worked. The pauses are proportional to the work, so they outnumber it at any speed, and the sampling goes on until
// chance cannot explain it. A sample counts only if its stacks match wanted, which shows that there is work to do.
func (x *trial) pauses(factor int, wanted, work string) {
	isWanted, isWork := regexp.MustCompile(wanted), regexp.MustCompile(work)
	working, pausing := 0, 0
	defer func() { x.Logf("the replica was working in %d samples, and pausing in %d", working, pausing) }()
	testport.Until(x, "the replica pauses far more than it works", func() bool {
		for range 50 {
			time.Sleep(5 * time.Millisecond)
			switch s := x.stacks(); {
			case !isWanted.MatchString(s):
			case isWork.MatchString(s):
				working++
			case working > 0:
				pausing++
			}
		}
		return pausing > factor*working+100
	})
	x.saw("slowed down")
}

func attestsHistory(x *trial) {
	in := &pbftv1.AttestHistoryRequest{First: 1, Last: 1 << 30, State: make([]byte, len(crypto.Digest{}))}
	asCrowd(4, func(x *trial) {
		c := pbftv1.NewClusterServiceClient(x.client())
		x.keepCalling(func() { _, _ = c.AttestHistory(x.Context(), in) }) // Calls that fail yield no samples.
	})(x)
	x.pauses(2, `\.scanHistory[.(]`, `\.scanHistory\.func`)
}

// keepsDeliveringProofs makes one call at a time with each key, so calls wait only if all strangers share one turn.
func keepsDeliveringProofs(x *trial) {
	x.floodsWithProofs([]string{"alice", "bob", "carol", "dave", "eve", "grace", "heidi", "proxy"}, "replica-1")
}

// floodsWithProofs expects the callers to share one turn with pauses, and each of the others to overtake their queue.
func (x *trial) floodsWithProofs(callers []string, others ...string) {
	const waits = `\[select\]:\n.*\.ExchangeProofs\(`
	in := &wire.Raw{Data: must(proto.Marshal(&pbftv1.ExchangeProofsRequest{Proofs: make([][]byte, 50*kib)}))}
	var ended atomic.Int64
	for _, who := range callers {
		caller := x.as(who, "peer0")
		x.keepCalling(func() {
			c := caller.client() // A connection without a link may carry only one such call.
			defer c.Close()
			_ = c.Invoke(x.Context(), proofs, in, new(wire.Raw)) // The proofs are invalid.
			ended.Add(1)
		})
	}
	x.pauses(2, waits, `proto\.Unmarshal\(.*\n.*\n.*\.ExchangeProofs\(`)
	for _, who := range others {
		testport.Until(x, who+" overtakes most of the waiting calls", func() bool {
			before, c := ended.Load(), x.as(who, "peer0").client()
			defer c.Close()
			waiting := len(regexp.MustCompile(waits).FindAllString(x.stacks(), -1))
			err := c.Invoke(x.Context(), proofs, new(wire.Raw), new(wire.Raw))
			return err == nil && waiting-int(ended.Load()-before) > len(callers)/2
		})
	}
}

// costlyOp returns a small operation that compares 16,384 keys.
func (x *trial) costlyOp() []byte {
	var puts pb.TxnRequest
	for i := range 128 {
		puts.Success = append(puts.Success, putOp(&pb.PutRequest{Key: fmt.Append(nil, "c", i)}))
	}
	must(pb.NewKVClient(x.as("", "etcd0").client()).Txn(x.Context(), &puts))
	exist := op.Compare{Span: op.Span{Key: []byte("c"), End: []byte("d")}, Target: op.TargetVersion, Relation: op.Greater}
	all := op.Request{Kind: op.Txn, Compares: slices.Repeat([]op.Compare{exist}, 128)}
	return (&op.Op{Kind: op.KindRequest, Request: all}).Encode()
}

// keepsReading keeps n reads in flight, and pauses before each.
func (x *trial) keepsReading(n int, op []byte, pause time.Duration) {
	s, in := x.session(x.who, 1, 1), &pbftv1.SessionRequest{Reads: []*pbftv1.ReadQuery{{Op: op}}}
	x.keepCalling(func() {
		for ; n > 0; n-- {
			time.Sleep(pause)
			_ = s.Send(in) // The stream ends with the trial.
		}
		m, _ := s.Recv()
		n = len(m.GetReads())
	})
}

// yieldsToAReader expects costly operations to pause for a light client. That client reads at every replica, because
// any of them may be the primary.
func (x *trial) yieldsToAReader(factor int) {
	for i := range 4 {
		x.as("dave", fmt.Sprint("public", i)).keepsReading(8, readOf("none"), 10*time.Millisecond)
	}
	x.pauses(factor, `\(\*executor\)\.run\(`, `\(\*plan\)\.holds\(`)
}

func readsCostly(x *trial) {
	x.keepsReading(32, x.costlyOp(), 0)
	x.yieldsToAReader(5) // The share is a sixteenth.
}

func submitsCostly(x *trial) {
	op, c := x.costlyOp(), pbftv1.NewClientServiceClient(x.client())
	var number atomic.Uint64
	for range 32 {
		x.keepCalling(func() { // The calls are not cancelled, so that they leave no work for the next trial.
			_, _ = c.Submit(context.Background(), x.signedOp("costly", number.Add(1), "", op))
		})
	}
	x.yieldsToAReader(3) // The share is an eighth.
}

// logsAtMost reports "logged rarely" if the log has a line that matches, but no more than a burst of them plus one for
// each interval of the lab's life. A slow machine cannot fail this check.
func (x *trial) logsAtMost(burst int, interval time.Duration, line string) {
	lines := 0
	testport.Until(x, "the log matches "+line, func() bool {
		lines = len(regexp.MustCompile(line).FindAll(must(os.ReadFile(x.log)), -1))
		return lines > 0
	})
	if age := time.Since(x.began); lines > burst+int(age/interval) {
		x.Fatalf("%d lines match %q after %v, want at most %d plus one per %v", lines, line, age, burst, interval)
	}
	x.saw("logged rarely")
}

// losesConnections watches the replica's health on more connections than the limit on strangers' calls allows.
func losesConnections(x *trial) {
	const each, lost = 250, 12
	var closed atomic.Int32
	for range 2048/each + lost {
		d := x.deaf()
		for range each {
			d.call(health.Health_Watch_FullMethodName, framed(new(health.HealthCheckRequest)))
		}
		go func() {
			for range d.answered {
			}
			closed.Add(1)
		}()
	}
	testport.Until(x, "the connections beyond the limit are closed", func() bool { return closed.Load() >= lost })
	x.logsAtMost(1, time.Minute, `open calls of strangers.*limit\W+2048.*client.*addr\W+127\.0\.1\.`)
}

func isTurnedAway(x *trial) {
	for range 100 {
		x.fetch(x.tcp(), "/") // The port expects TLS.
	}
	x.logsAtMost(5, 5*time.Second, "on the peer port")
}
