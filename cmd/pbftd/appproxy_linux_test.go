package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testport"
)

// This file exceeds the limits on the etcd proxy's writes and long reads.

// putsOfFallingValues fills the span many, so that sorting by value reverses it.
func putsOfFallingValues() op.Op {
	o := putsOf("k", manyKeys, 2)
	for i, q := range o.Request.Success {
		binary.BigEndian.PutUint16(q.Value, uint16(manyKeys-i))
	}
	return o
}

// ranksTooManyCandidates expects a replica to give only a bound, and the proxy to return the right pairs nonetheless.
func ranksTooManyCandidates(x *trial) {
	pairs := must(pb.NewKVClient(x.as("", "etcd0").client()).Range(x.Context(), &pb.RangeRequest{
		Key: many.Key, RangeEnd: many.End, Limit: 10_001,
		SortTarget: pb.RangeRequest_VALUE, SortOrder: pb.RangeRequest_ASCEND,
	})).GetKvs()
	if len(pairs) != 10_001 {
		x.Fatalf("the proxy returned %d pairs, want 10001", len(pairs))
	}
	for i, p := range pairs {
		if got := int(binary.BigEndian.Uint16(p.GetValue())); got != i+1 {
			x.Fatalf("pair %d has the value %d", i+1, got)
		}
	}
	page := func(limit int64, best []byte) *op.Result {
		return x.read(op.Op{
			Kind: op.KindPage, Extended: true, Long: true, At: op.After(x.store().Revision), Best: best,
			Request: op.Request{Kind: op.Range, Span: many, Limit: limit, Order: op.Order{By: op.ByValue}},
		})
	}
	within, beyond := page(10_001, nil).Response, page(10_002, nil).Response
	if beyond.Rest == nil {
		x.Fatalf("the replica returned %d pairs and no bound", len(beyond.Pairs))
	}
	x.concludes(len(within.Pairs), " pairs, ", len(beyond.Pairs), " pairs and a bound, ", errorsOf(
		page(10_001, bytes.Repeat(beyond.Rest.Best, 10_001)), page(10_001, bytes.Repeat(beyond.Rest.Best, 10_002))))
}

// disposableProxy starts an etcd proxy for the trial to end.
func (x *trial) disposableProxy() *trial {
	x.serve(x.T, "disposable", "pbft", "serve --etcd ")
	proxy := x.as("", "disposable")
	must(pb.NewKVClient(proxy.client()).Range(x.Context(), &pb.RangeRequest{Key: []byte("none")}))
	return proxy
}

func (x *trial) awaitProxyCalls(method string, n int) {
	name := `grpc_server_started_total{grpc_method="` + method + `",grpc_service="etcdserverpb.KV",grpc_type="unary"}`
	testport.Until(x, "the proxy has all calls", func() bool { return x.metric(name) >= uint64(n) })
}

// quitProxy ends the proxy, and returns the stacks that Go's runtime then prints.
func (x *trial) quitProxy() []string {
	if peak := x.peakMiB(); peak > 640 {
		x.Errorf("the proxy's peak memory is %d MiB, want at most 640", peak)
	}
	must(0, x.Signal(syscall.SIGQUIT))
	must(x.Wait())
	return strings.Split(string(must(os.ReadFile(x.log))), "\n\n")
}

// overfillsTheProxysLanes ends a proxy whose writes get no answers, and counts those that it had sent. Each lane of a
// new proxy has room for 64 KiB, even if the others are full.
func overfillsTheProxysLanes(x *trial) {
	const each = 70
	proxy := x.disposableProxy()
	kv, resume := pb.NewKVClient(proxy.client()), x.suspendQuorum()
	sent := 0
	for lane, size := range []int{990, 20 * kib, 40 * kib} {
		for i := range each {
			in := &pb.PutRequest{Key: fmt.Appendf(nil, "w%d%02d", lane, i), Value: make([]byte, size)}
			go func() { _, _ = kv.Put(x.Context(), in) }() // The call fails when the proxy ends.
		}
		proxy.awaitProxyCalls("Put", (lane+1)*each)
		sent += 64 * kib / (size + 80) * size // A write counts about 80 bytes more than its value.
		testport.Until(x, "the lane is full", func() bool { return x.metric("pbft_pending_bytes") >= uint64(sent) })
	}
	proxy.quitProxy()
	resume()
	testport.Until(x, "nothing is pending", func() bool { return x.metric("pbft_pending_requests") == 0 })
	var counts []int64
	for lane := range 3 {
		keys := op.Span{Key: fmt.Append(nil, "w", lane), End: fmt.Append(nil, "w", lane+1)}
		r := x.results(extended(op.Request{Kind: op.Range, Span: keys, CountOnly: true}))[0]
		counts = append(counts, r.Response.Count)
	}
	x.concludes(counts)
}

// startsTooManyLongReads looks at the stacks of eight calls, because their results are the same either way. A proxy
// shows its stacks only as it ends, so it takes another one if some calls were not in a read at that moment.
func startsTooManyLongReads(x *trial) {
	in := new(pb.TxnRequest)
	for range 128 {
		in.Success = append(in.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{
			RequestRange: &pb.RangeRequest{Key: many.Key, RangeEnd: many.End, MinCreateRevision: 1 << 40},
		}})
	}
	var pause time.Duration
	testport.Until(x, "four calls use long reads, and the others take steps", func() bool {
		proxy := x.disposableProxy()
		kv := pb.NewKVClient(proxy.client())
		for range 8 {
			go func() { _, _ = kv.Txn(x.Context(), in) }() // The call fails when the proxy ends.
		}
		proxy.awaitProxyCalls("Txn", 8)
		pause += 200 * time.Millisecond
		time.Sleep(pause)
		var long, stepwise int
		for _, stack := range proxy.quitProxy() {
			if strings.Contains(stack, ").readLong.") && strings.Contains(stack, ").TryRead(") {
				long++
			} else if strings.Contains(stack, ").readPage(") && strings.Contains(stack, "(*store).do(") {
				stepwise++
			}
		}
		if long > 4 {
			x.Fatalf("%d long reads are in progress, want at most 4", long)
		}
		x.saw(fmt.Sprint(long, " long, ", stepwise, " stepwise"))
		return x.done()
	})
}

// outlastsALongRead suspends two replicas in the middle of a read. The one that resumes in time shows that a suspension
// alone causes no refusal.
func outlastsALongRead(x *trial) {
	o, began := x.longComparison(300), time.Now()
	suspend := func(name string, pause time.Duration) pbftv1.ClientService_SessionClient {
		replica := x.as(x.who, name)
		s := replica.session(x.who, 1, 1)
		must(0, s.Send(&pbftv1.SessionRequest{Reads: []*pbftv1.ReadQuery{{Op: o.Encode()}, {Id: 1, Op: readOf("none")}}}))
		if a := nextReadAnswer(s); a.GetId() != 1 { // The short read runs between the first two steps.
			x.Fatalf("the long read ended before the short one: %v", a)
		}
		must(0, replica.Signal(syscall.SIGSTOP))
		time.AfterFunc(pause, func() { _ = replica.Signal(syscall.SIGCONT) }) // After a failure, the process may be gone.
		return s
	}
	timely, late := suspend("public2", 10*time.Second), suspend("public3", 31*time.Second)
	refused := nextReadAnswer(timely).GetOrder()
	if refused && time.Since(began) >= 30*time.Second {
		x.Skip("this machine cannot finish the timely read before it times out")
	}
	x.concludes("refused ", []bool{refused, nextReadAnswer(late).GetOrder()})
}

func nextReadAnswer(s pbftv1.ClientService_SessionClient) *pbftv1.ReadAnswer {
	for {
		if answers := must(s.Recv()).GetReads(); len(answers) > 0 {
			return answers[0]
		}
	}
}
