package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/internal/voucher"
)

// This file exceeds the limits on work that waits inside a replica.

// stacks returns the stacks of replica 0's goroutines. Nothing else tells a call that waits from one that is slow.
func (x *trial) stacks() string {
	c := x.as("", "pprof0").dial()
	defer c.Close()
	return x.fetch(c, "/debug/pprof/goroutine?debug=2")
}

// asksWithoutRights suspends the replica while it sends its calls, so that they all arrive at once.
func asksWithoutRights(x *trial) {
	const each = 200
	in, conns := framed(new(pbftv1.ReadRequest)), []*deaf{x.deaf(), x.deaf(), x.deaf(), x.deaf(), x.deaf()}
	x.repeat(50, func() {
		must(0, x.Signal(syscall.SIGSTOP))
		for _, d := range slices.Repeat(conns, each) {
			d.call(pbftv1.ReadService_Read_FullMethodName, in)
		}
		must(0, x.Signal(syscall.SIGCONT))
		for _, d := range slices.Repeat(conns, each) {
			<-d.answered
		}
	})
}

// tickets returns a ticket for each peer of replica 0. Only a client could tell that they are made up.
func tickets() (all []*pbftv1.Ticket) {
	for i := range uint32(3) {
		all = append(all, &pbftv1.Ticket{Replica: i + 1, Ticket: bytes.Repeat([]byte{1}, len(voucher.Ticket{}))})
	}
	return all
}

// wantsVouchers submits a request in the session beyond the limit, and then one in the first session.
func wantsVouchers(x *trial) {
	const limit = 16384
	id := request.SessionOfData(x.cluster, nil)
	s := x.session(x.who+"/within", id, limit, tickets()...)
	beyond := &pbftv1.Open{Handle: limit, Client: x.who + "/beyond", Session: id, Tickets: tickets()}
	must(0, s.Send(&pbftv1.SessionRequest{Opens: []*pbftv1.Open{beyond}}))
	x.settle(s)
	x.execute(x.signed("beyond", 0, ""))
	x.execute(x.signed("within", 0, ""))
	for {
		if v := must(s.Recv()).GetVouchers(); len(v) > 0 {
			x.saw(fmt.Sprint("the first voucher is for session ", v[0].GetHandle()))
			return
		}
	}
}

// readsVouched reports whether a quorum vouches for a read on a stream that has no other reads.
func readsVouched(s pbftv1.ClientService_SessionClient) bool {
	must(0, s.Send(&pbftv1.SessionRequest{Reads: []*pbftv1.ReadQuery{{Op: readOf("none"), Vouched: true}}}))
	for {
		if answers := must(s.Recv()).GetReads(); len(answers) > 0 {
			return !answers[0].GetOrder()
		}
	}
}

// readsWithoutAQuorum sends reads in steps, and reports the first that it is told to order. If the earliest reads time
// out before it reaches the limit, it starts again.
//
// Reads wait only for peers that have a link, and a long suspension, here or in an earlier trial, breaks the links. So
// each attempt begins by waiting for vouchers from the two replicas that it will suspend.
func readsWithoutAQuorum(steps, each int, op []byte) func(*trial) {
	return func(x *trial) {
		var longest time.Duration
		x.repeat(5, func() {
			s := x.session(x.who, 1, 1, tickets()[1:]...)
			testport.Until(x, "replicas 2 and 3 vouch for a read", func() bool { return readsVouched(s) })
			resume := x.suspendQuorum()
			defer resume()
			readsVouched(s) // After a success, this times out quickly, and the replica then gives later reads five seconds.
			var ordered []uint64
			began, plain := time.Now(), 0
			receive := func() {
				for _, a := range must(s.Recv()).GetReads() {
					if a.GetId() == 0 {
						plain++
					} else if a.GetOrder() {
						ordered = append(ordered, a.GetId())
					}
				}
			}
			for step := range steps {
				var reads []*pbftv1.ReadQuery
				for i := range each {
					reads = append(reads, &pbftv1.ReadQuery{Id: uint64(step*each + i + 1), Op: op, Vouched: true})
				}
				// Waiting for a plain read keeps the executor's queue, which has its own limit, from filling up.
				must(0, s.Send(&pbftv1.SessionRequest{Reads: append(reads, &pbftv1.ReadQuery{Op: readOf("none")})}))
				for plain <= step {
					receive()
				}
			}
			longest = max(longest, time.Since(began))
			x.saw(fmt.Sprint("ordered ", ordered))
			for !x.done() && len(ordered) < steps*each {
				receive()
			}
		})
		if !x.done() && longest >= 5*time.Second {
			x.Skip("this machine cannot reach the limit before the first reads time out")
		}
	}
}

func searchesForReceipts(x *trial) {
	x.execute(x.signed("old", 0, ""))
	x.execute(x.signed("old", 1<<20, "")) // The client table now forgets the first request.
	busy := x.session(x.who, 1, 1)
	go func() { // A busy executor makes the searches last long enough to be seen.
		in := &pbftv1.SessionRequest{Reads: []*pbftv1.ReadQuery{{Op: readLarge, Digest: true}}}
		for busy.Send(in) == nil {
			_, _ = busy.Recv() // The next Send fails too.
		}
	}()
	x.repeat(100, func() {
		calls(30, pbftv1.ReceiptService_GetReceipt_FullMethodName, &pbftv1.GetReceiptRequest{Client: x.who + "/old"})(x)
		x.repeat(20, func() {
			s := x.stacks()
			if n := strings.Count(s, ".useHistory("); n > 1 {
				x.Fatalf("%d searches of one caller are running", n)
			}
			x.saw(fmt.Sprint(strings.Count(s, "locate.lock.acquire("), " searches wait"))
			time.Sleep(5 * time.Millisecond)
		})
	})
}

// stallsHistory asks for the history once as each caller, and reads none of it.
func stallsHistory(callers ...string) func(*trial) {
	return func(x *trial) {
		in := framed(&pbftv1.ReadHistoryRequest{First: 1, Last: 1 << 30})
		for _, x.who = range callers {
			x.deaf().call(pbftv1.ClusterService_ReadHistory_FullMethodName, in)
		}
		testport.Until(x, "one call waits for the others", func() bool {
			s := x.stacks()
			x.saw(fmt.Sprint(strings.Count(s, "historyReaders).enter("), " of ", strings.Count(s, ".backend.ReadHistory(")))
			return x.done()
		})
	}
}
