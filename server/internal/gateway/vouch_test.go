package gateway

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// withPeers returns the gateway of replica 2 of four, without starting it, and the list of messages that it sends to
// the other replicas.
func withPeers(t *testing.T) (*Server, *[]message.Message) {
	c, err := config.Parse("sample", []byte(sample))
	if err != nil {
		t.Fatal(err)
	}
	var sent []message.Message
	send := func(_ int, m message.Message) bool {
		sent = append(sent, m)
		return true
	}
	s, err := New(Options{Config: c, Index: 2, Send: send}, start(t).fake)
	if err == nil {
		err = s.Reconfigure(c, []int{0, 1, 2, 3}, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Stop(t.Context()) })
	return s, &sent
}

var tickets = []wire.Ticket{{Replica: 0, Ticket: [16]byte{1}}, {Replica: 1, Ticket: [16]byte{2}},
	{Replica: 3, Ticket: [16]byte{3}}}

func TestAClientIsWokenOnceForABlockAndItsVouchers(t *testing.T) {
	s, _ := withPeers(t)
	out := newOutbox(&s.replies)
	x := s.subscriptions.open(sessionKey{"alice", 1}, out, 0, tickets)
	for i, step := range []struct {
		from  int
		n     uint64
		wakes bool
	}{{2, 1, false}, {0, 1, true}, {1, 1, false}, {3, 2, false}, {2, 2, true}, {2, 3, false}, {9, 3, false}, {1, 3,
		true}} {
		if step.from == s.index {
			s.subscriptions.block(x, wire.Block{N: step.n})
		} else {
			s.Receive(step.from, &message.Voucher{ID: x.id, N: step.n})
		}
		if woken := len(out.wake) > 0; woken != step.wakes {
			t.Fatalf("step %d: woken is %t, want the opposite", i, woken)
		} else if woken {
			<-out.wake
		}
	}
}

func TestVouchersForBatchesThatNeverComeAreBounded(t *testing.T) {
	s, _ := withPeers(t)
	out := newOutbox(&s.replies)
	x := s.subscriptions.open(sessionKey{"alice", 1}, out, 0, tickets)
	for n := range uint64(100_000) {
		s.Receive(0, &message.Voucher{ID: x.id, N: n + 1})
	}
	if out.bytes > maxAhead*voucherSize || out.cause() != nil {
		t.Errorf("%d bytes are queued and the stream's error is %v, want at most maxAhead vouchers and no error",
			out.bytes, out.cause())
	}
}

// The frame has more reads than fit into one query of the executor. Some must be ordered, and some have no ticket.
func TestEachReadOfAFrameGetsItsOwnVoucher(t *testing.T) {
	s, sent := withPeers(t)
	var reads []*message.Read
	var want []message.Message
	for i := range uint64(70) {
		m := &message.Read{ID: i, Nonce: 100 + i, Op: fmt.Append(nil, "get ", i)}
		v := &message.Voucher{ID: i, Digest: s.cluster.ValueDigest(fmt.Append(nil, "read get ", i))}
		ticket, key := s.vouching.issuer.Issue()
		switch i % 5 {
		case 0:
			m.Op, m.Ticket, v.Digest = []byte("write"), ticket, crypto.Digest{}
		case 1:
		default:
			m.Ticket, v.MAC = ticket, key.Read(0, m.Nonce, m.Op, v.Digest)
		}
		reads, want = append(reads, m), append(want, v)
	}
	s.ReceiveReads(0, reads)
	if !reflect.DeepEqual(*sent, want) {
		t.Errorf("vouchers %v, want %v", *sent, want)
	}
}

func TestSubscriptionsOfAPeerAreBoundedAndEndWithItsLink(t *testing.T) {
	s, sent := withPeers(t)
	for i := range 3 * maxSubscriptions {
		s.Receive(0, &message.Subscribe{ID: uint64(i), Client: fmt.Sprint(i / 2), Ticket: [16]byte{1}})
	}
	s.Receive(1, &message.Subscribe{ID: 7, Client: "0", Ticket: [16]byte{1}})
	s.Receive(1,
		&message.Subscribe{ID: 6, Client: "0"}) // This ends an earlier subscription, and must not affect the new one.
	s.DeliverBlock(1, 0, &execution.Block{Client: "0"})
	if len(*sent) != 2 || len(s.vouching.routes) != maxSubscriptions {
		t.Errorf("got %d vouchers and %d sessions, want 2 and maxSubscriptions", len(*sent), len(s.vouching.routes))
	}
	s.subscriptions.open(sessionKey{"alice", 1}, newOutbox(&s.replies), 0, tickets)
	*sent = nil
	s.Linked(0)
	if len(s.vouching.routes) != 1 || len(*sent) != 1 {
		t.Errorf("after a new link: %d sessions, %d subscriptions sent again, want one each", len(s.vouching.routes),
			len(*sent))
	}
}

// deliverBlocks gives the sessions of some clients a block in turn, one in each batch from first to last.
func deliverBlocks(s *Server, first, last uint64, clients ...string) {
	for n := first; n <= last; n++ {
		s.DeliverBlock(n, 0, &execution.Block{Client: clients[n%uint64(len(clients))]})
	}
}

// caughtUp subscribes a peer to a client's session, and returns the batches for which it gets vouchers at once.
func caughtUp(s *Server, sent *[]message.Message, peer int, client string, from uint64) (batches []uint64) {
	*sent = nil
	s.Receive(peer, &message.Subscribe{Client: client, Ticket: [16]byte{1}, From: from})
	for _, m := range *sent {
		batches = append(batches, m.(*message.Voucher).N)
	}
	return batches
}

// The new primary has yet to execute a request that a client had sent to the previous one.
func TestABackupThatIsAheadVouchesForWhatItsSubscriberHasYetToExecute(t *testing.T) {
	const last = 2*maxRecentBlocks + 10
	for from, count := range map[uint64]int{0: 0, last + 1: 0, last: 1, last - 5: 3, 1: maxCaughtUp} { //maporder: any
		s, sent := withPeers(t)
		deliverBlocks(s, 1, last, "alice", "bob")

		var want []uint64
		for i := count - 1; i >= 0; i-- {
			want = append(want, uint64(last-2*i))
		}
		if got := caughtUp(s, sent, 0, "alice", from); !slices.Equal(got, want) {
			t.Errorf("from batch %d: got vouchers for the batches %v, want %v", from, got, want)
		}

		*sent = nil
		s.subscriptions.open(sessionKey{"carol", 1}, newOutbox(&s.replies), 0, tickets[:1])
		if got := (*sent)[0].(*message.Subscribe).From; got != last {
			t.Errorf("a subscription begins at batch %d, want %d", got, last)
		}
	}
}

func TestRepeatedSubscriptionsGetEachRecentBlockOnlyOnce(t *testing.T) {
	s, sent := withPeers(t)
	deliverBlocks(s, 1, 2, "alice")
	caughtUp(s, sent, 0, "alice", 1)
	deliverBlocks(s, 3, 3, "alice")

	for _, c := range []struct {
		peer int
		want []uint64
	}{{peer: 0, want: []uint64{3}}, {peer: 0}, {peer: 1, want: []uint64{1, 2, 3}}} {
		if got := caughtUp(s, sent, c.peer, "alice", 1); !slices.Equal(got, c.want) {
			t.Errorf("peer %d got vouchers for the batches %v, want %v", c.peer, got, c.want)
		}
	}
}

func TestRecentBlocksForgetTheOldest(t *testing.T) {
	s, sent := withPeers(t)
	deliverBlocks(s, 1, 1, "carol")
	deliverBlocks(s, 2, 3, "alice")
	deliverBlocks(s, 4, maxRecentBlocks+2, "bob")

	if got := caughtUp(s, sent, 0, "alice", 1); !slices.Equal(got, []uint64{3}) {
		t.Errorf("got vouchers for the batches %v, want only 3", got)
	}
	if n := len(s.vouching.recent.newest); n != 2 {
		t.Errorf("the replica remembers %d sessions, but has blocks of only 2", n)
	}
}

func TestAReadForOneCallerNeedsAQuorum(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		s, sent := withPeers(t)
		s.reads.probe = func() bool { return true }
		right, wrong := s.cluster.ValueDigest([]byte("read x")), crypto.Digest{1}
		type answer struct {
			from   int
			epoch  uint64
			digest crypto.Digest
		}
		for _, c := range []struct {
			name    string
			answers []answer
			want    bool
		}{
			{"two agree", []answer{{0, 0, right}, {3, 0, right}}, true},
			{"a liar is first", []answer{{1, 0, wrong}, {0, 0, right}, {3, 0, right}}, true},
			{"one answers twice", []answer{{0, 0, right}, {0, 0, right}}, false},
			{"no member", []answer{{0, 0, right}, {4, 0, right}}, false},
			{"another epoch", []answer{{0, 0, right}, {1, 1, right}}, false},
			{"this replica lags", []answer{{0, 0, wrong}, {1, 0, wrong}, {3, 0, wrong}}, false},
		} {
			var got []bool
			s.reads.begin("", []byte("x"), 1, tickets, func(_ *quorumRead, ok bool) { got = append(got, ok) })
			id := (*sent)[len(*sent)-1].(*message.Read).ID
			for _, a := range c.answers {
				s.Receive(a.from, &message.Voucher{ID: id, Epoch: a.epoch, Digest: a.digest})
			}
			s.reads.expire(time.Now().Add(2 * maxReadTimeout))
			if len(got) != 1 || got[0] != c.want || s.reads.bytes != 0 {
				t.Errorf("%s: got %v, want %t exactly once; %d bytes are held, want 0", c.name, got, c.want, s.reads.bytes)
			}
		}
	})
}

func TestAReadAsksTheFastestQuorumAndThenTheOthers(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		s, _ := withPeers(t)
		var asked []int
		down, answered := -1, 0
		s.o.Send = func(to int, _ message.Message) bool {
			asked = append(asked, to)
			return to != down
		}
		s.reads.probe = func() bool { return false }
		read := func() {
			s.reads.begin("", []byte("x"), 1, tickets, func(_ *quorumRead, ok bool) {
				if ok {
					answered++
				}
			})
		}
		answer := func(result string, peers ...int) {
			for _, from := range peers {
				s.Receive(from, &message.Voucher{ID: s.reads.last, Digest: s.cluster.ValueDigest([]byte(result))})
			}
		}
		for _, step := range []struct {
			name     string
			do       func()
			asked    []int
			answered int
		}{
			{"the first read", read, []int{0, 1, 3}, 0},
			{"0 is last", func() { answer("read x", 3, 1, 0) }, nil, 1},
			{"0 is left out", read, []int{1, 3}, 1},
			{"1 lies", func() { answer("wrong", 1) }, []int{0}, 1},
			{"the others agree", func() { answer("read x", 0, 3) }, nil, 2},
			{"1 is left out", read, []int{0, 3}, 2},
			{"an answer without a question", func() { answer("read x", 0, 1) }, nil, 2},
			{"3 is late", func() { s.reads.expire(s.reads.byID[s.reads.last].began.Add(readHedge)) }, []int{1}, 2},
			{"1 answers instead", func() { answer("read x", 1) }, nil, 3},
			{"3 is left out", read, []int{0, 1}, 3},
			{"0 has no link", func() { down = 0; read() }, []int{0, 1, 3}, 3},
		} {
			asked = nil
			step.do()
			if !slices.Equal(asked, step.asked) || answered != step.answered {
				t.Fatalf("%s: asked %v, %d reads answered, want %v and %d", step.name, asked, answered, step.asked, step.answered)
			}
		}
	})
}

func TestVouchersOfManyReadsKeepTheLimitsOfAMessage(t *testing.T) {
	s, _ := withPeers(t)
	out, vouchers := newOutbox(&s.replies), 0
	for range wire.MaxItems {
		out.addRead(wire.ReadAnswer{}, make([]wire.Voucher, 3)...)
	}
	messages, err := out.take()
	for _, parts := range messages {
		var m wire.SessionResponse
		if err := m.Parse(slices.Concat(parts...)); err != nil {
			t.Fatal(err)
		}
		vouchers += len(m.Vouchers)
	}
	if err != nil || vouchers != 3*wire.MaxItems {
		t.Errorf("got %d vouchers, want three per read; error: %v", vouchers, err)
	}
}
