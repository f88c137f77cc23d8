package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/wire"
)

// This file overfills the queues in architecture.md.

// A flowTally finds the length of a full queue from the answers to reads that are numbered from 1. Reads leave the
// queue in order, even if they time out, so only one that found no room can overtake others.
type flowTally struct{ answers, overtaken int }

func (t *flowTally) add(id uint64, refused bool) {
	if t.answers++; refused && t.overtaken == 0 {
		t.overtaken = max(int(id)-t.answers, 0)
	}
}

// flowReaches repeats an attempt until it has filled a queue. The read that is being executed counts as well.
func flowReaches(x *trial, limit int, attempt func() flowTally) {
	testport.Until(x, fmt.Sprint("a read is refused behind ", limit, " others"), func() bool {
		n := attempt().overtaken
		flowWithin(x, "reads ahead of the first refusal", n, 0, limit+1)
		return n >= limit
	})
}

// read sends n copies of a read. They are numbered from first, or all have the number 0 if first is 0.
func (c *flowClient) read(first, n int, q *pbftv1.ReadQuery) {
	all := make([]*pbftv1.ReadQuery, n)
	for i := range all {
		if all[i] = proto.CloneOf(q); first > 0 {
			all[i].Id = uint64(first + i)
		}
	}
	for some := range slices.Chunk(all, min(1024, 1+mib/len(q.GetOp()))) {
		must(0, c.stream.Send(&pbftv1.SessionRequest{Reads: some}))
	}
}

// count receives answers until t has at least n, and at least the given number of others have had the number 0.
func (c *flowClient) count(t *flowTally, n, others int) {
	for t.answers < n || others > 0 {
		for _, a := range must(c.stream.Recv()).GetReads() {
			if a.GetId() == 0 {
				others--
			} else {
				t.add(a.GetId(), a.GetOrder())
			}
		}
	}
}

// queuesQueries expects one name to get seven eighths of the callers' half, by number and by size.
func (r *flowRig) queuesQueries(x *trial) {
	c, costly := r.client(x), &pbftv1.ReadQuery{Op: r.costly(x, 1)}
	flowReaches(x, 8192*7/8, func() (t flowTally) {
		c.read(1, 12000, costly)
		c.count(&t, 12000, 0)
		return t
	})
	flowReaches(x, 64*7/8-3, func() (t flowTally) { // The costly reads, which hold up the others, take up to 2 MiB.
		c.read(0, 6000, costly)
		c.read(1, 70, &pbftv1.ReadQuery{Op: make([]byte, mib+20*kib)})
		c.count(&t, 70, 6000)
		return t
	})
}

// queuesPeerQueries alternates between two names, because consecutive reads of one name would share a query. The names
// take turns, so their reads stay nearly in order.
func (r *flowRig) queuesPeerQueries(x *trial) {
	const reads, share = 6000, 8192 / 3
	costly := r.costly(x, 1)
	flowReaches(x, share-share/8, func() (t flowTally) {
		var answers atomic.Int64
		r.asker.watch(func(m message.Message) {
			if v, ok := m.(*message.Voucher); ok {
				t.add(v.ID, v.Digest.IsZero())
				answers.Add(1)
			}
		})
		var all []message.Message
		for i := range uint64(reads) {
			all = append(all, &message.Read{ID: i + 1, Op: costly, Owner: []string{"alice", "carol"}[i%2]})
		}
		r.asker.tell(all...)
		testport.Until(x, "all reads are answered", func() bool { return answers.Load() == reads })
		return t
	})
}

// readsAhead asks for a batch that never comes. The backups seem far away, so that the reads may wait for long enough.
func (r *flowRig) readsAhead(x *trial) {
	r.distance.Store(100)
	defer r.distance.Store(0)
	c, ahead := r.client(x), &pbftv1.ReadQuery{Op: readOf("none"), Pinned: true, At: 1 << 40}
	flowReaches(x, 10_000*7/8, func() (t flowTally) { // An eighth is kept for other names.
		for step := range 11 {
			c.read(1+1000*step, 1000, ahead)
			c.read(0, 1, &pbftv1.ReadQuery{Op: readOf("none")}) // This keeps the executor's own queue short.
			c.count(&t, 0, 1)
		}
		c.count(&t, 11_000, 0)
		return t
	})
	flowReaches(x, 5, func() (t flowTally) {
		c.read(1, 5, &pbftv1.ReadQuery{Op: make([]byte, 4*kib), Pinned: true, At: 1 << 40})
		c.read(6, 1, &pbftv1.ReadQuery{Op: make([]byte, 4*kib+1), Pinned: true, At: 1 << 40})
		c.count(&t, 6, 0)
		return t
	})
}

// outbox returns the number of messages to the asker that were dropped, and the size of those that are queued.
func (r *flowRig) outbox(x *trial, limit int) (dropped, queued int) {
	peer := fmt.Sprintf(`{peer="%d"}`, r.asker.index)
	dropped, queued = r.level(x, "pbft_peer_dropped_messages_total"+peer), r.level(x, "pbft_peer_outbox_bytes"+peer)
	if queued > limit+256*kib { // Other classes hold a few messages too.
		x.Fatalf("%d bytes are queued, want at most %d", queued, limit)
	}
	return dropped, queued
}

// ignores sends a query in bursts, and reads nothing, until the answers overflow their queue. It then does the same
// with a different query, and expects the newer answers to have displaced older ones.
func (r *flowRig) ignores(x *trial, limit, burst int, older, newer message.Message, isNew func(message.Message) bool) {
	var arrived atomic.Bool
	r.asker.watch(func(m message.Message) { arrived.CompareAndSwap(false, isNew(m)) })
	resume := r.asker.stall()
	defer resume()
	for _, query := range []message.Message{older, newer, newer} {
		before, _ := r.outbox(x, limit)
		testport.Until(x, "the queue overflows", func() bool {
			r.asker.repeat(burst, query)
			dropped, queued := r.outbox(x, limit)
			return dropped > before && queued > limit-mib
		})
	}
	r.client(x).order(nil) // The primary does not wait for the peer.
	resume()
	testport.Until(x, "the queue is empty, and a new answer has arrived", func() bool {
		_, queued := r.outbox(x, limit)
		return queued == 0 && arrived.Load()
	})
}

// ignoresEchoes uses the answers to probes, which share the queue of votes but have no budget.
func (r *flowRig) ignoresEchoes(x *trial) {
	const nonce = 1 << 63
	older, newer := &message.Pace{View: r.view, Ask: nonce}, &message.Pace{View: r.view, Ask: nonce + 1}
	r.ignores(x, 8*mib, 40_000, older, newer, func(m message.Message) bool {
		p, ok := m.(*message.Pace)
		return ok && p.Echo == nonce+1
	})
}

func (r *flowRig) ignoresVouchers(x *trial) {
	older, newer := &message.Read{ID: 1, Op: readOf("none")}, &message.Read{ID: 2, Op: readOf("none")}
	r.ignores(x, 8*mib, 15_000, older, newer, func(m message.Message) bool {
		v, ok := m.(*message.Voucher)
		return ok && v.ID == 2
	})
}

func (r *flowRig) ignoresReplies(x *trial) {
	r.client(x).order(flowPut(largeValue))
	query := func() *message.FetchReply {
		c := r.client(x)
		c.order(readLarge)
		return &message.FetchReply{Client: c.id, Session: 1}
	}
	older, newer := query(), query()
	r.ignores(x, 16*mib, 4, older, newer, func(m message.Message) bool {
		reply, ok := m.(*message.Reply)
		return ok && reply.Client == newer.Client
	})
}

func (r *flowRig) ignoresBodies(x *trial) {
	c := r.client(x)
	older, newer := c.order(flowPut(largeValue)), c.order(flowPut(largeValue))
	c.retire(newer) // The history has the larger budget.
	r.ignores(x, 64*mib, 10, flowFetch(older), flowFetch(newer), func(m message.Message) bool {
		b, ok := m.(*message.Body)
		return ok && b.Batch.Digest == newer.Digest
	})
}

// ignoresProposals withholds all votes, because committed proposals leave the queue anyway. The first attempts only
// raise the limit on bytes in flight.
func (r *flowRig) ignoresProposals(x *trial) {
	var newest atomic.Uint64
	r.asker.watch(func(m message.Message) {
		if p, ok := m.(*message.PrePrepare); ok {
			newest.Store(p.Batch.Header.N)
		}
	})
	c := r.client(x)
	before, _ := r.outbox(x, 64*mib)
	testport.Until(x, "the queue overflows", func() bool {
		r.drain(x)
		r.hold()
		defer r.asker.stall()()
		c.submit(47, 1, flowPut(2000*kib))
		x.Logf("%d bytes are in flight", r.inFlight(x).bytes)
		dropped, queued := r.outbox(x, 64*mib)
		return dropped > before && queued > 62*mib
	})
	last := r.voters[0].sync(x)
	testport.Until(x, "the newest proposal has arrived", func() bool { return newest.Load() >= last })
}

// executedGroup returns a group whose repetition gives the event loop more work than the goroutine that receives it.
func (r *flowRig) executedGroup(x *trial, size int) request.Group {
	g := r.client(x).group(request.MaxGroup, make([]byte, size))
	x.order(g)
	return g
}

func (r *flowRig) fillsAPeersInbox(x *trial) {
	relay := &message.Relay{Group: must(request.ParseGroup(new(r.executedGroup(x, 0)).Append(nil)))}
	waits := regexp.MustCompile(`\(\*Cond\)\.Wait\(.*\n.*\n.*\(\*inbox\)\.put\(`)
	const metric = `pbft_inbox_bytes{class="peers"}`
	pprof, full := x.as("", r.name("pprof")), 0
	testport.Until(x, "the peer's reader waits at a full inbox", func() bool {
		r.asker.repeat(2000, relay)
		queued := r.level(x, metric)
		if queued > 16*mib+64*kib { // The other peers send a few messages too.
			x.Fatalf("%d bytes are waiting, want at most 16 MiB", queued)
		}
		if queued > 15*mib && waits.MatchString(x.fetch(pprof.dial(), "/debug/pprof/goroutine?debug=2")) {
			full++
		}
		return full == 3
	})
	r.client(x).order(nil)
	testport.Until(x, "the inbox is empty", func() bool { return r.level(x, metric) == 0 })
}

// fillsTheClientsInbox repeats requests that have been executed, so nothing but the inbox can refuse them for overload.
func (r *flowRig) fillsTheClientsInbox(x *trial) {
	g := r.executedGroup(x, 0) // Empty requests need the most memory for their size.
	in := &wire.Raw{Data: must(proto.Marshal(&pbftv1.SessionRequest{
		Opens:  []*pbftv1.Open{{Client: g.Client, Session: 1}},
		Groups: slices.Repeat(onStream(0, g), 32),
		Closes: []uint32{0},
	}))}
	ctx, refused := context.WithCancel(x.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer refused()
	var streams []pbftv1.ClientService_SessionClient
	for range 24 {
		streams = append(streams, must(pbftv1.NewClientServiceClient(x.client()).Session(ctx)))
	}
	for _, s := range streams {
		callers.Go(func() {
			for s.SendMsg(in) == nil {
			}
		})
		callers.Go(func() {
			for m, err := s.Recv(); err == nil; m, err = s.Recv() {
				if all := m.GetRefusals(); len(all) > 0 && all[0].GetReason() == flowOverloaded {
					refused()
				}
			}
		})
	}
	testport.Until(x, "a group is refused", func() bool {
		flowWithin(x, "waiting bytes", r.level(x, `pbft_inbox_bytes{class="clients"}`), 0, 32*mib)
		return ctx.Err() != nil
	})
}

// pipeLog restarts the primary with a small pipe for its log, and returns the reading end.
func (r *flowRig) pipeLog(t *testing.T) *os.File {
	x := (&trial{T: t, lab: r.lab}).as("", r.name("public"))
	log, w, err := os.Pipe()
	must(0, err)
	if _, _, errno := syscall.Syscall(syscall.SYS_FCNTL, w.Fd(), syscall.F_SETPIPE_SZ, 4*kib); errno != 0 {
		x.Fatal(errno)
	}
	x.kill()
	cmd := x.command(fmt.Sprint("pbftd -i ", r.primary))
	cmd.Stderr = w
	must(0, cmd.Start())
	x.Cleanup(func() { _, _, _, _ = cmd.Process.Kill(), cmd.Wait(), log.Close(), w.Close() })
	x.Process = cmd.Process
	r.ports[r.name("public")] = x.port
	testport.Until(x, "the port is open", func() bool {
		c, err := net.Dial("tcp", x.addr)
		return err == nil && c.Close() == nil
	})
	return log
}

// ignoresTheLog relies on a line for each of the operator's requests for a handover. The backups never take over.
func (r *flowRig) ignoresTheLog(x *trial, log *os.File) {
	operator := pbftv1.NewHandoverServiceClient(x.as(fmt.Sprint("replica-", r.primary), r.name("public")).client())
	timeout := 100 * time.Millisecond
	ask := func() {
		timeout += timeout / 16 // On a slow machine, calls with a fixed timeout might never reach the primary.
		ctx, cancel := context.WithTimeout(x.Context(), timeout)
		defer cancel()
		var calls sync.WaitGroup
		for range 250 {
			calls.Go(func() { _, _ = operator.HandOver(ctx, &pbftv1.HandOverRequest{View: r.view}) }) // All time out.
		}
		calls.Wait()
	}
	testport.Until(x, "lines are dropped", func() bool { ask(); return r.level(x, "pbft_log_lines_dropped_total") > 0 })
	r.asker.sync(x) // The event loop is still running.
	kept := make(chan int, 1)
	go func() {
		n := 0
		for lines := bufio.NewScanner(log); lines.Scan() && !strings.Contains(lines.Text(), "log lines were dropped"); {
			n++
		}
		kept <- n
	}()
	testport.Until(x, "the log reports the loss", func() bool { ask(); return len(kept) > 0 })
	flowWithin(x, "lines before the loss", <-kept, 4096, 4096+os.Getpagesize()/50) // The pipe holds one page.
}
