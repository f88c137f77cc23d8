package consensus

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// recovered restores a replica from the given state and records, and starts it.
func recovered(t *testing.T, at Restored, log ...Record) (*Replica, *Effects) {
	t.Helper()
	cfg := testConfig(4, 1)
	y, err := NewRecovery(cfg, testSigner(crypto.ClusterID{1}, 1), at)
	for i := range log {
		if err == nil {
			err = y.Take(&log[i])
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	r, out := y.Replica(), &Effects{}
	r.Step(&Input{Kind: InStart}, out)
	return r, out
}

func batchAt(n uint64, op string) *message.Batch {
	g := request.Group{Client: "c", Session: 1, Requests: []request.Request{
		{Number: n, Kind: request.KindOperation, Op: []byte(op), ClientTime: request.NoClientTime},
	}}
	v, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		panic(err)
	}
	return message.NewBatch(testConfig(4, 1).Cluster, message.Header{N: n, WallUS: int64(n)}, []request.GroupView{v})
}

// The votes are restored even if there are gaps below them (I5).
func TestSection5_5_UncommittedVotesAreRestored(t *testing.T) {
	b := batchAt(3, "a")
	r, _ := recovered(
		t, Restored{}, Record{Kind: RecJoined},
		Record{Kind: RecAccept, N: 3, Digest: b.Digest, Batch: b}, Record{Kind: RecPrepared, N: 3, Digest: b.Digest},
	)
	s := r.peek(3)
	if s == nil || !s.accepted || s.digest != b.Digest || !s.prepared {
		t.Fatalf("the slot of batch 3 is %+v, want accepted and prepared", s)
	}
	r.status = message.Normal
	if why := r.admitBatch(batchAt(3, "b"), false); why != Equivocation {
		t.Errorf("admitting another batch at 3 returned %s, want equivocation", why)
	}
}

// The replica had fetched and saved a state, and then lost the end of its log, with that state's certificate.
func TestAStateAboveTheWindowEarnsNoVotesThere(t *testing.T) {
	c := testConfig(4, 1)
	saved := c.Window + c.Interval
	r, _ := recovered(t, Restored{N: saved}, Record{Kind: RecJoined})
	if err := r.CheckInvariants(); err != nil {
		t.Error(err)
	}

	r.status = message.Normal
	next := batchAt(saved+1, "a")
	out := &Effects{}
	r.Step(&Input{Kind: InMessage, From: 0, Msg: &message.PrePrepare{Batch: next}}, out)
	for _, s := range out.Sends {
		if _, ok := s.Msg.(*message.Prepare); ok {
			t.Errorf("the replica has voted for batch %d, although its window ends at %d", saved+1, c.Window)
		}
	}
}

// The replica crashed after recording that a batch was committed, but before recording its body.
func TestSection5_5_AMissingBodyIsAskedFor(t *testing.T) {
	r, _ := recovered(t, Restored{}, Record{Kind: RecJoined}, Record{Kind: RecCommitted, N: 1, Digest: crypto.Digest{1}})
	out := &Effects{}
	r.Step(&Input{Kind: InTick, Tick: 1000}, out)
	for _, s := range out.Sends {
		if f, ok := s.Msg.(*message.FetchBody); ok && f.Digests[0] == (crypto.Digest{1}) {
			return
		}
	}
	t.Errorf("the body was not requested from any peer: %v", out.Sends)
}

// Either all replicas were killed and the others are slower to start, or this replica kept running while the others
// were killed. It must start its deadlines only once they answer, because fetching a state would leave a gap in its
// history.
func TestSection9_1_AbsentPeersDoNotCauseAStateTransfer(t *testing.T) {
	cfg := testConfig(4, 1)
	c := &message.Certificate{Votes: []message.Checkpoint{{N: cfg.Window}}}
	log := []Record{{Kind: RecJoined}, {Kind: RecStable, N: cfg.Window, Certificate: c}}
	for _, own := range []message.ReplicaStatus{message.Starting, message.Normal} {
		r, _ := recovered(t, Restored{}, log...)
		r.status = own
		tick := uint64(0)
		// installs lets 10 timeouts pass while the peers report the given statuses, and reports whether the replica asked
		// for a state.
		installs := func(others ...message.ReplicaStatus) bool {
			for range 10 * cfg.Timeout {
				tick++
				for i, s := range others {
					r.peers[i].heardAt, r.peers[i].status.Status = tick, s
				}
				out := &Effects{}
				r.Step(&Input{Kind: InTick, Tick: tick}, out)
				if out.Install != nil {
					return true
				}
			}
			return false
		}
		if installs() {
			t.Errorf("%s: the replica fetches a state although no peer is reachable", own)
		}
		if installs(message.Starting, 0, message.Starting, message.Learner) {
			t.Errorf("%s: the replica fetches a state although its peers are still starting", own)
		}
		if installs(message.Normal) {
			t.Errorf("%s: the replica fetches a state on the word of one peer, which may be lying", own)
		}
		if !installs(message.Normal, 0, message.Changing) {
			t.Errorf("%s: the replica never fetches the state, although no peer can supply the batches that lead to it", own)
		}
	}
}

// The state on disk may be many windows behind the low watermark, and the votes for all checkpoints in between rely
// on the log being able to restore it.
func TestSection6_1_TheLogAloneCanRestoreAState(t *testing.T) {
	cfg := testConfig(4, 1)
	null := cfg.Cluster.NullDigest(cfg.Epoch, 7)
	last := 4*cfg.Window + 1
	log := []Record{{Kind: RecJoined}}
	for n := uint64(1); n <= last; n++ {
		b := batchAt(n, fmt.Sprint(n))
		accept := Record{Kind: RecAccept, N: n, Digest: b.Digest, Batch: b}
		commit := Record{Kind: RecCommitted, N: n, Digest: b.Digest}
		if n == 7 {
			accept.Digest, accept.Batch, commit.Digest = null, nil, null
		}
		log = append(log, accept, commit)
		if n%cfg.Window == 0 {
			c := &message.Certificate{Votes: []message.Checkpoint{{N: n}}}
			log = append(log, Record{Kind: RecStable, N: n, Certificate: c})
		}
	}
	r, out := recovered(t, Restored{N: 2, LastTimeUS: 2}, log...)
	if r.execSent != last {
		t.Errorf("batches were handed to execution up to %d, want %d", r.execSent, last)
	}
	for i, x := range out.Execs {
		n := uint64(3 + i)
		if x.N != n || x.Answer || (x.Batch == nil) != (n == 7) || n != 7 && x.TimeUS != int64(n) ||
			x.Checkpoint != (n%cfg.Interval == 0) {
			t.Errorf("execution %d, for batch %d, is not as expected: %+v", i, x.N, x)
		}
	}
	if got, want := uint64(len(out.Execs)), last-2; got != want {
		t.Errorf("%d batches are executed again, want %d", got, want)
	}
	for _, x := range out.Execs {
		r.Step(&Input{Kind: InExecuted, Executed: &Executed{N: x.N}}, &Effects{})
	}
	if err := r.CheckInvariants(); err != nil || r.lastExec != last {
		t.Errorf("executed %d batches with the invariant error %v, want all batches and no error", r.lastExec, err)
	}
}

// The votes in such a log were cast by a different replica.
func TestSection5_5_TheLogOfAnotherReplicaIsRefused(t *testing.T) {
	cfg := testConfig(4, 1)
	for _, rec := range []Record{
		{Kind: RecViewChange, View: 3, Msg: &message.ViewChange{NewView: 3, Replica: 2}},
		{Kind: RecCheckpoint, N: cfg.Interval, Msg: &message.Checkpoint{N: cfg.Interval, Replica: 2}},
	} {
		y, err := NewRecovery(cfg, testSigner(cfg.Cluster, 1), Restored{})
		if err != nil {
			t.Fatal(err)
		}
		if err := y.Take(&rec); err == nil || !strings.Contains(err.Error(), "replica 2") {
			t.Errorf("a record with a %T gave the error %v, want one that names replica 2", rec.Msg, err)
		}
	}
}
