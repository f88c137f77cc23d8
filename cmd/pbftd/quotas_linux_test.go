package main

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
)

// This file exceeds the limits on what a client may have a replica order, execute and store.

func TestRealProcessesKeepTheirLimitsOnWork(t *testing.T) {
	longtest.Slow(t)
	l := newLab(t, "history_bytes: 1 MiB", "max_pending: 1024", "max_state_bytes: 24 MiB", "depth: 2")
	bob := &trial{T: t, lab: l, port: l.ports["public0"], who: "bob"}
	sweeps := storeGarbage(bob)
	bob.succeeds(putsOf("k", manyKeys, 30))
	storeLargeValues(&trial{T: t, lab: l, port: l.ports["etcd0"]})
	all := op.Request{Kind: op.Range, Span: op.Span{Key: []byte("big"), End: []byte("bih")}}
	overwrite := op.Request{Kind: op.Put, Span: op.Span{Key: []byte("big9")}, PrevKV: true}
	for _, e := range []struct {
		port string
		excess
	}{
		{"public0", excess{"requests in flight", "bob", "^reads limited, puts unlimited$", burstsUnderNewNames}},
		{"public0", excess{"number of spaces", "bob", "(?s)^refused.*at most 256 spaces", setsTooManySpaces}},
		{"public0", excess{"writers of a space", "bob", "more than 64 writers", listsTooManyWriters}},
		{"public0", excess{"prefix of a space", "bob", "at most 128 bytes", setsTooLongAPrefix}},
		{"public0", excess{"leases within a quota", "bob", "^errors 9$", grantsLeases(space("a/", 1, kib), kib)}},
		{"public0", excess{"share of the leases", "bob", "^errors 9$", grantsLeases(space("a/", 64, mib), 24*mib/16/64)}},
		{"public0", excess{"share of the history", "bob", "^errors( 0){12} 9 0 0$", overwritesTooFast}},
		{"public0", excess{"entries of a transaction", "bob", "^errors 66$", sendsTooManyEntries}},
		{"public0", excess{"levels of a transaction", "bob", "^errors 0 66$", nestsTooDeeply}},
		{"public0", excess{"compared values", "bob", "^errors 0 74$", comparesKeys(op.TargetValue, 20_000)}},
		{"public0", excess{"compared versions", "bob", "^errors 0 74$", comparesKeys(op.TargetVersion, 80_000)}},
		{"public0", excess{"pairs of a large transaction", "bob", "^256 and 272$", readsInALargeTxn}},
		{"public0", excess{"expired leases", "bob", `^\[29 11\]$`, expiresLeases}},
		{"public0", excess{"size of a long read", "bob", "^7693 and more, 15386 and more, 20000$", readsManyPairs}},
		{"public0", excess{"steps of a long read", "proxy", "^512 further steps$", takesTooManySteps}},
		{"public0", excess{"time for feeds", "carol", "slowed down", followsCostly}},
		{"public0", excess{"time for repeated answers", "bob", "slowed down", repeatsCostly}},
		{"public0", excess{"time for long reads", "alice", "slowed down", floodsWithLongReads}},
		{"public0", excess{"the sweep", "bob", "^at most 1000$", sweeps}},
		{"public0", excess{"work of a batch", "bob", "^errors 0 to 64$", overworksABatch}},
		{"public0", excess{"pairs of a read", "bob", "^[12] pairs, incomplete: true$", asksForPairs("read", all)}},
		{"public0", excess{"pairs of a write", "bob", "^0 pairs, incomplete: true$", asksForPairs("write", overwrite)}},
		{"public0", excess{"client_window", "dave", "span less than 1024", leavesPending(1, 2, 1024, nil)}},
		{"public0", excess{"client_pending_bytes", "alice", "too many requests or bytes",
			leavesPending(1, 3, 1, make([]byte, 1500*kib))}},
		{"public0", excess{"max_pending", "carol", "than max_pending", leavesPending(5, 1, 0, make([][]byte, 256)...)}},
		{"public0", excess{"max_clients", "eve", "(?s)^refused.*max_clients", func(x *trial) {
			isRefused("pbft grant eve --ids 9999 " + crypto.FormatPublicKey(x.signer().Public()))(x)
		}}},
		{"etcd0", excess{"quota of a space", "", "space exceeded", fillsASpace}},
		{"public0", excess{"quotas of all spaces", "", "(?s)^refused.*max_state_bytes",
			isRefused("pbft space set all/ --write bob --quota 10MiB")}},
		{"etcd0", excess{"max_state_bytes", "", "space exceeded", fills("state/", 24)}},
	} {
		t.Run(e.row, func(t *testing.T) { e.try(t, l, l.ports[e.port]) })
	}
	output(t, l.command("pbft revoke bob")) // The cluster still works.
}

// group returns a group of session 1 that the trial's key has signed. Its requests are numbered from first.
func (x *trial) group(client string, first uint64, ops ...[]byte) request.Group {
	g := request.Group{Client: client, Session: 1}
	for i, op := range ops {
		g.Requests = append(g.Requests,
			request.Request{Number: first + uint64(i), Kind: request.KindOperation, ClientTime: request.NoClientTime, Op: op})
	}
	signature := request.SignGroup(x.signer(), x.cluster, g.AppendSigned(nil))
	g.Signature = signature[:]
	return g
}

func onStream(handle uint32, g request.Group) []*pbftv1.Group {
	out := &pbftv1.Group{Handle: handle, Signature: g.Signature, Alone: true}
	for _, r := range g.Requests {
		out.Requests = append(out.Requests, &pbftv1.Request{Number: r.Number, Op: r.Op})
	}
	return []*pbftv1.Group{out}
}

// entriesOf returns a client id's entries in the log of the trial's replica, from the given batch on.
func (x *trial) entriesOf(client string, from uint64) (entries []*pbftv1.FeedEntry) {
	last, c := x.metric("pbft_last_executed"), x.client()
	defer c.Close()
	log := must(pbftv1.NewFollowServiceClient(c).Follow(x.Context(),
		&pbftv1.FollowRequest{From: &pbftv1.FeedPosition{Batch: from}}))
	for from <= last {
		page := must(log.Recv())
		for _, e := range page.GetEntries() {
			if e.GetClient() == client {
				entries = append(entries, e)
			}
		}
		from = page.GetNext().GetBatch()
	}
	return entries
}

// order submits a group, and returns its entries in the log of the trial's replica.
func (x *trial) order(g request.Group) (entries []*pbftv1.FeedEntry) {
	from, c := x.metric("pbft_last_executed"), x.client()
	defer c.Close()
	must(0, must(pbftv1.NewClientServiceClient(c).Session(x.Context())).Send(&pbftv1.SessionRequest{
		Opens: []*pbftv1.Open{{Client: g.Client, Session: g.Session}}, Groups: onStream(0, g),
	}))
	testport.Until(x, "the group is executed", func() bool {
		entries = x.entriesOf(g.Client, from+1)
		return len(entries) == len(g.Requests)
	})
	return entries
}

// followsCostly asks for pages that are cheap to send but costly to make, because they begin after the only entry of a
// large batch that is on disk. Each call has its own position, so that they cannot share that page.
func followsCostly(x *trial) {
	batch := x.order(x.group(x.who, 0, make([]byte, 1900*kib)))[0].GetPosition().GetBatch()
	x.order(x.group(x.who, 1, []byte("small"))) // This pushes the large batch out of memory, and ends each call.
	c := pbftv1.NewFollowServiceClient(x.client())
	var index atomic.Uint32
	for range 32 {
		x.keepCalling(func() {
			from := &pbftv1.FeedPosition{Batch: batch, Index: index.Add(1)}
			s, err := c.Follow(x.Context(), &pbftv1.FollowRequest{From: from, LimitBytes: 1})
			for err == nil {
				_, err = s.Recv()
			}
		})
	}
	x.restsBetween(`\(\*Engine\)\.Page\(`)
}

// repeatsCostly retransmits a request whose large result the replica has to hash each time. Receiving those results
// would slow the test down more than the replica, so it closes their session, and waits for a small one behind them.
func repeatsCostly(x *trial) {
	large, small := x.group(x.who+"/large", 0, readLarge), x.group(x.who+"/small", 0, nil)
	x.order(large)
	x.order(small)
	s, in := x.session(small.Client, 1, 1), &pbftv1.SessionRequest{
		Opens:  []*pbftv1.Open{{Handle: 1, Client: large.Client, Session: 1}},
		Groups: append(slices.Repeat(onStream(1, large), 30), onStream(0, small)...),
		Closes: []uint32{1},
	}
	rounds := 4
	x.keepCalling(func() {
		for ; rounds > 0; rounds-- {
			_ = s.Send(in) // The stream ends with the trial.
		}
		m, _ := s.Recv()
		for _, reply := range m.GetSingles() {
			if reply.GetHandle() == 0 {
				rounds++
			}
		}
	})
	x.restsBetween(`\(\*Executor\)\.Reply\(`)
}

// restsBetween expects some work to get an eighth of the time beside a light client. An executor that has nothing to
// do waits on a channel instead of in a select, so a test that sends too slowly cannot make it seem to rest.
func (x *trial) restsBetween(work string) {
	x.as("dave", "public0").keepsReading(8, readOf("none"), 10*time.Millisecond)
	x.pauses(3, `\[select\]:\n.*\(\*executor\)\.run\(|`+work, work)
}

func overworksABatch(x *trial) {
	entries := x.order(x.group(x.who+"/work", 0, slices.Repeat([][]byte{x.costlyOp()}, 20)...))
	first, last := must(op.DecodeResult(entries[0].GetValue())), must(op.DecodeResult(entries[19].GetValue()))
	x.concludes("errors ", int(first.Error), " to ", int(last.Error))
}

func asksForPairs(id string, q op.Request) func(*trial) {
	return func(x *trial) {
		entries := x.order(x.group(x.who+"/"+id, 0, (&op.Op{Kind: op.KindRequest, Request: q}).Encode()))
		r := must(op.DecodeResult(entries[0].GetValue())).Response
		x.concludes(len(r.Pairs), " pairs, incomplete: ", r.Rest != nil)
	}
}

// leavesPending sends groups under each of some client ids while nothing can be ordered. The first numbers of an id's
// groups are step apart.
func leavesPending(ids, groups, step uint64, ops ...[]byte) func(*trial) {
	return func(x *trial) {
		testport.Until(x, "nothing is pending", func() bool { return x.metric("pbft_pending_requests") == 0 })
		x.suspendQuorum()
		for id := range ids {
			client := fmt.Sprint(x.who, "/pending", id)
			s := x.session(client, 1, 1)
			for i := range groups {
				must(0, s.Send(&pbftv1.SessionRequest{Groups: onStream(0, x.group(client, i*step, ops...))}))
			}
			x.keepCalling(func() {
				m, err := s.Recv()
				x.saw(fmt.Sprint(m.GetRefusals(), err))
			})
		}
	}
}

func isRefused(command string) func(*trial) {
	return func(x *trial) {
		out, err := x.command(command).CombinedOutput()
		if err == nil {
			x.Fatalf("%q succeeded: %s", command, out)
		}
		x.concludes("refused: ", string(out))
	}
}

// fills puts up to n values of 1 MiB under a prefix. The first must fit.
func fills(prefix string, n int) func(*trial) {
	return func(x *trial) {
		kv, in := pb.NewKVClient(x.client()), &pb.PutRequest{Key: []byte(prefix), Value: make([]byte, mib)}
		must(kv.Put(x.Context(), in))
		x.repeat(n-1, func() {
			in.Key = append(in.Key, 'x')
			_, err := kv.Put(x.Context(), in)
			x.saw(err)
		})
	}
}

func fillsASpace(x *trial) {
	output(x.T, x.command("pbft space set small/ --write proxy --quota 3MiB"))
	fills("small/", 3)(x)
	output(x.T, x.command("pbft space remove small/"))
}

// burstsUnderNewNames compares requests that might turn expensive with puts, which are exempt from the limit.
func burstsUnderNewNames(x *trial) {
	cheap := op.Op{Kind: op.KindRequest, Request: putOf("p", 0)}
	x.concludes("reads ", x.burst("reader", readOf("none")), ", puts ", x.burst("putter", cheap.Encode()))
}

// burst queues up requests under a new name, and reports whether the batches kept to its limit in flight. That starts
// at 32, and grows by at most one for each executed request. With a depth of 2, three batches could hold them all.
func (x *trial) burst(name string, op []byte) string {
	const groups, each = 16, 32
	x.addKey(x.T, name, 1)
	x.order(x.group(x.newID(), 0, nil)) // The replica now knows the name.
	x = x.as(name, "public0")
	from, s, in := x.metric("pbft_last_executed"), x.session(name, 1, 1), new(pbftv1.SessionRequest)
	for i := range uint64(groups) {
		in.Groups = append(in.Groups, onStream(0, x.group(name, i*each, slices.Repeat([][]byte{op}, each)...))...)
	}
	resume := x.suspendQuorum()
	must(0, s.Send(in))
	testport.Until(x, "the burst is pending", func() bool { return x.metric("pbft_pending_requests") >= groups*each })
	resume()
	var entries []*pbftv1.FeedEntry
	testport.Until(x, "the burst is executed", func() bool {
		entries = x.entriesOf(name, from+1)
		return len(entries) == groups*each
	})
	inBatch := map[uint64]int{}
	for i, e := range entries {
		batch := e.GetPosition().GetBatch()
		if earlier := i - inBatch[batch]; inBatch[batch] >= 32+earlier {
			return "unlimited"
		}
		inBatch[batch]++
	}
	return "limited"
}
