package transport

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// everyMessageOf is like everyMessage, but the replies name the given replica, since a replica may send only its own
// replies.
func everyMessageOf(from int) []message.Message {
	all := everyMessage()
	for _, m := range all {
		if r, ok := m.(*message.Reply); ok {
			r.Replica = message.ReplicaID(from)
		}
	}
	return all
}

func isBody(m message.Message) bool { return classOf(m) == bodies }

func TestFourReplicasExchangeEveryMessage(t *testing.T) {
	nodes := cluster(t, 4)
	for i, n := range nodes {
		for _, m := range everyMessageOf(i) {
			n.Broadcast(m)
		}
	}
	for i, n := range nodes {
		// Order is preserved only within a stream, and bodies use a separate one.
		got, gotBodies := make([][]message.Message, 4), make([][]message.Message, 4)
		for missing := 3 * len(everyMessage()); missing > 0; {
			r := <-n.frames
			for _, m := range r.msgs {
				if isBody(m) {
					gotBodies[r.from] = append(gotBodies[r.from], m)
				} else {
					got[r.from] = append(got[r.from], m)
				}
				missing--
			}
		}
		for j := range nodes {
			if j == i {
				continue
			}
			want := everyMessageOf(j)
			if !reflect.DeepEqual(append(got[j], gotBodies[j]...), sortBodies(want)) {
				t.Errorf("replica %d received different messages from %d than were sent", i, j)
			}
		}
	}
	for _, p := range nodes[0].Peers() {
		if !p.Connected || p.Rejected != 0 || p.Dropped != 0 || p.QueuedBytes != 0 || p.LastError != "" {
			t.Errorf("the state of peer %d is %+v, want it connected with no errors or queued messages", p.Index, p)
		}
	}
}

// sortBodies moves bodies to the end.
func sortBodies(msgs []message.Message) []message.Message {
	slices.SortStableFunc(msgs, func(a, b message.Message) int {
		switch {
		case isBody(a) == isBody(b):
			return 0
		case isBody(a):
			return 1
		}
		return -1
	})
	return msgs
}

func TestLinkComesBackAfterEitherSideRestarts(t *testing.T) {
	lns, addrs := addrsOf(t, 2)
	addrs = append(addrs, "", "")
	nodes := []*node{serve(t, 0, lns[0], addrs), serve(t, 1, lns[1], addrs)}
	for round, restart := range []int{-1, 1, 0} {
		if restart >= 0 {
			other := nodes[1-restart]
			nodes[restart].close(t)
			if peer := <-other.downs; int(peer) != restart {
				t.Fatalf("link to %d broke, want %d", peer, restart)
			}
			nodes[restart] = serve(t, restart, testport.ListenOn(t, addrs[restart]), addrs)
		}
		for i, n := range nodes {
			if peer := <-n.ups; int(peer) != 1-i {
				t.Fatalf("link to %d came up, want %d", peer, 1-i)
			}
		}
		want := &message.Prepare{N: uint64(round), Digest: digestOf("d")}
		for i, n := range nodes {
			n.Send(message.ReplicaID(1-i), want)
		}
		for i, n := range nodes {
			var pending []message.Message
			if got := n.next(t, &pending, message.ReplicaID(1-i)); !reflect.DeepEqual(got, want) {
				t.Errorf("round %d: replica %d got %+v, want the Prepare of this round", round, i, got)
			}
		}
	}
}

func TestSendWithoutLinkDropsTheMessage(t *testing.T) {
	lns, addrs := addrsOf(t, 1)
	n := serve(t, 0, lns[0], append(addrs, "", "", ""))
	for to := range message.ReplicaID(10) { // This includes the replica itself and unknown indexes.
		n.Send(to, &message.Prepare{})
	}
	if p := n.Peers()[0]; p.Connected || p.QueuedBytes != 0 {
		t.Errorf("the peer's state is %+v, want no link and nothing queued", p)
	}
}

func TestSimulatedLossSkipsSingleMessages(t *testing.T) {
	const percent, seed, count = 30, 42, 2000
	nodes := cluster(t, 2, func(o *Options, _ *node) {
		o.Config.LossPercent, o.Seed = percent, seed
	})
	var want []uint64
	chance := rand.New(rand.NewPCG(seed, 0))
	for n := range uint64(count) {
		if chance.Float64()*100 >= percent {
			want = append(want, n)
		}
		nodes[0].Send(1, &message.Commit{N: n})
	}
	if lost := count - len(want); lost < count*percent/100-200 || lost > count*percent/100+200 {
		t.Fatalf("%d of %d messages were lost, want about 30 per cent", lost, count)
	}
	var pending []message.Message
	for _, n := range want {
		if got := nodes[1].next(t, &pending, 0).(*message.Commit).N; got != n {
			t.Fatalf("got %d, want %d", got, n)
		}
	}
}

// A peer that does not read costs the sender only a bounded queue.
func TestPeerThatDoesNotReadFillsABoundedQueue(t *testing.T) {
	gate := make(chan struct{})
	nodes := cluster(t, 2, func(o *Options, n *node) {
		if o.Index == 1 {
			n.gate = gate
		}
	})
	batch := testBatch(1, strings.Repeat("x", 1<<20-1024))
	const count = 200 // batches of 1 MiB, far more than the queue, the flow-control windows and the frames can hold
	for range count {
		nodes[0].Send(1, &message.PrePrepare{Batch: batch})
	}
	s := nodes[0].Peers()[0]
	if s.Dropped == 0 || s.QueuedBytes > maxQueued[proposals] {
		t.Errorf("dropped %d messages and queued %d bytes, want some dropped and at most %d bytes",
			s.Dropped, s.QueuedBytes, maxQueued[proposals])
	}
	last := &message.Prepare{N: 1 << 40}
	nodes[0].Send(1, last) // votes have a queue of their own
	close(gate)
	var pending []message.Message
	votes := 0
	for range count - nodes[0].Peers()[0].Dropped + 1 { // Everything that was not dropped must arrive.
		m := nodes[1].next(t, &pending, 0)
		if _, ok := m.(*message.PrePrepare); ok {
			continue
		}
		if !reflect.DeepEqual(m, last) {
			t.Fatalf("got %+v, want a proposal or the last vote", m)
		}
		votes++
	}
	if votes != 1 {
		t.Errorf("the vote arrived %d times, want once", votes)
	}
}

func TestMessageTooLargeToSendIsDroppedAndCounted(t *testing.T) {
	nodes := cluster(t, 2)
	reply := &message.Reply{Client: "c", Result: request.Result{Status: request.StatusOK, Value: make([]byte, 2<<20)}}
	vote := &message.Prepare{N: 1}
	nodes[0].Send(1, reply, vote)
	var pending []message.Message
	if got := nodes[1].next(t, &pending, 0); !reflect.DeepEqual(got, vote) {
		t.Errorf("got %+v, want the vote", got)
	}
	if s := nodes[0].Peers()[0]; s.Dropped != 1 || !strings.Contains(nodes[0].log.String(), "too large to send") {
		t.Errorf("dropped %d messages, want 1 and a warning in the log:\n%s", s.Dropped, nodes[0].log)
	}
}

// A single faulty replica must not be able to stop another, but f+1 that agree cannot all be faulty. Both ends of a
// link learn of a mismatch, so it does not matter which of them dials.
func TestConfigMismatchIsReportedOnceEnoughPeersAgree(t *testing.T) {
	for name, odd := range map[string]int{"the dialling replica": 3, "the dialled replica": 0} {
		t.Run(name, func(t *testing.T) {
			reports := make(chan Mismatch, 1)
			lns, addrs := addrsOf(t, 4)
			for i := range 4 {
				serve(t, i, lns[i], addrs, func(o *Options, _ *node) {
					o.ConfigMismatch = func(Mismatch) { t.Errorf("replica %d believed a single liar", i) }
					if i == odd {
						o.Config = testConfig(t, "ckpt_interval: 64\nmax_batch: 1000\n")
						o.ConfigMismatch = func(m Mismatch) { reports <- m }
					}
				})
			}
			r := <-reports
			if r.Digest != testConfig(t, "").Digest() {
				t.Errorf("reported %s, want the others' digest", r.Digest)
			}
			if got := strings.Join(r.Differing, "; "); !strings.Contains(got, `ckpt_interval is 64 here and "128" there`) ||
				!strings.Contains(got, `max_batch is 1000 here and "8192" there`) {
				t.Errorf("the differences are %s, want ckpt_interval and max_batch", got)
			}
		})
	}
}

func TestNewRefusesInvalidOptions(t *testing.T) {
	o := Options{Config: testConfig(t, ""), Index: 4, Verifier: testVerifier(), Limits: testLimits}
	if _, err := New(o, nil); err == nil {
		t.Error("New accepted an index that is out of range")
	}
	o.Index, o.Addrs = 0, []string{"a"}
	if _, err := New(o, nil); err == nil {
		t.Error("New accepted one address for four replicas")
	}
}

func TestStopBeforeServe(t *testing.T) {
	ln := testport.Listen(t)
	n, err := New(Options{Config: testConfig(t, ""), Index: 0, Verifier: testVerifier(), Limits: testLimits}, nil)
	if err != nil {
		t.Fatal(err)
	}
	n.Stop()
	if err := n.Serve(ln); err != nil {
		t.Error(err)
	}
}

// wantStatus checks the status that a stream ended with.
func wantStatus(t *testing.T, err error, code codes.Code, text string) {
	t.Helper()
	if status.Code(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %v with %q", err, code, text)
	}
}
