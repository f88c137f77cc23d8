package driver

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// recorder is an Env that records the calls that it receives.
type recorder struct {
	did     []string
	durable bool
	deadBy  string // deadBy names the call during which the replica dies.
}

func (r *recorder) note(what string) { r.did = append(r.did, what) }

func (r *recorder) Persist(consensus.PersistID, []consensus.Record) bool {
	r.note("persist")
	return r.durable
}

func (r *recorder) Send(_ int, m message.Message) {
	if _, ok := m.(*message.Prepare); ok {
		r.note("send prepare")
	}
}

func (r *recorder) Install(*message.Certificate) { r.note("install") }
func (r *recorder) Execute(*consensus.Exec)      { r.note("execute") }
func (r *recorder) Resend(*consensus.Resend)     { r.note("resend") }
func (r *recorder) Serve(*consensus.Serve)       { r.note("serve") }
func (r *recorder) Answered(from message.ReplicaID, m message.Message) {
	r.note(fmt.Sprintf("%T of %d", m, from))
}
func (r *recorder) View(uint64)                  {}
func (r *recorder) ReadFrom(consensus.ReadFloor) {}
func (r *recorder) Note(*consensus.Event)        {}
func (r *recorder) Refused(consensus.Reason)     { r.note("refused") }
func (r *recorder) PauseRelays(peer message.ReplicaID, ticks uint64) {
	r.note(fmt.Sprintf("no relays of %d for %d ticks", peer, ticks))
}

func (r *recorder) Halt(string) { r.note("halt") }

func (r *recorder) BeginEpoch(*message.EpochStart) { r.note("begin epoch") }
func (r *recorder) Dead() bool                     { return slices.Contains(r.did, r.deadBy) }

func newLoop(t *testing.T, r *recorder) *Loop {
	t.Helper()
	return newLoopUnder(t, r, 0)
}

func newLoopUnder(t *testing.T, r Env, rulesVersion uint64) *Loop {
	t.Helper()
	c := consensus.Config{
		Params: message.Params{
			Cluster: crypto.ClusterID{1}, N: 4, Interval: 8, Window: 16, RulesVersion: rulesVersion,
			Limits: message.Limits{MaxBatch: 10, MaxBatchBytes: 1 << 20}, WindowBytes: 1 << 24, ClientWindow: 64,
		},
		Self: 1, Pipeline: 4, Depth: 2, MaxPending: 100, MaxPendingBytes: 1 << 20, ClientPendingBytes: 1 << 16,
		MaxDriftUS: 1 << 40, Timeout: 200, MaxTimeout: 1000, SyncInterval: 50, RetryFirst: 10, StatusBudget: 1 << 20,
	}
	core, err := consensus.New(c, func(crypto.Tag, []byte) (s [crypto.SignatureSize]byte) { return s })
	if err != nil {
		t.Fatal(err)
	}
	return &Loop{Core: core, Env: r}
}

func batchOf(t *testing.T, n uint64) *message.Batch {
	t.Helper()
	g := request.Group{Client: "a", Session: 1, Requests: []request.Request{
		{Number: 1, Kind: request.KindOperation, Op: []byte("x"), ClientTime: request.NoClientTime},
	}}
	v, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	return message.NewBatch(crypto.ClusterID{1}, message.Header{N: n, WallUS: 1}, []request.GroupView{v})
}

// A vote is sent in the same iteration only if its record is durable immediately.
func TestSection5_1_AVoteIsSentOnceItsRecordIsDurable(t *testing.T) {
	for name, durable := range map[string]bool{"on disk": false, "in memory": true} {
		t.Run(name, func(t *testing.T) {
			r := &recorder{durable: durable}
			l := newLoop(t, r)
			l.Step(consensus.Input{Kind: consensus.InMessage, From: 0, Msg: &message.PrePrepare{Batch: batchOf(t, 1)}})
			l.Perform()
			if got := slices.Contains(r.did, "send prepare"); got != durable || !slices.Contains(r.did, "persist") {
				t.Fatalf("the calls were %v with durable=%t; want a persist, and a prepare only if durable", r.did, durable)
			}
			if !durable {
				l.Step(consensus.Input{Kind: consensus.InDurable, K: 1})
				l.Perform()
			}
			if !slices.Contains(r.did, "send prepare") {
				t.Fatalf("the vote was never sent: %v", r.did)
			}
		})
	}
}

// Install allows the log to be deleted. The executor must know that before it reports a checkpoint for a batch from
// the same iteration.
func TestSection5_2_RequiredStateIsKnownBeforeTheNextBatch(t *testing.T) {
	r := &recorder{}
	l := newLoop(t, r)
	l.out.Execs = []consensus.Exec{{N: 1}}
	l.out.Install = &message.Certificate{Votes: []message.Checkpoint{{N: 1}}}
	l.Perform()
	if !slices.Equal(r.did, []string{"install", "execute"}) {
		t.Fatalf("the calls were %v, want install and then execute", r.did)
	}
}

// This test also checks that no caller is answered once the replica has died.
func TestEachCallerGetsTheResultOfItsOwnGroup(t *testing.T) {
	r := &recorder{durable: true}
	l := newLoop(t, r)
	var heard []string
	ask := func(who string, size int) {
		g := request.Group{Client: who, Session: 1, Requests: []request.Request{
			{Number: 1, Kind: request.KindOperation, Op: make([]byte, size), ClientTime: request.NoClientTime},
		}}
		v, err := request.ParseGroup(g.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		l.take(consensus.Input{Kind: consensus.InRequest, Group: v},
			func(why consensus.Reason) { heard = append(heard, who+" "+why.String()) })
	}
	ask("a", 2<<20) // This is too large for a batch.
	l.take(consensus.Input{Kind: consensus.InRequest, Group: batchOf(t, 1).Groups[0]}, nil)
	ask("b", 1)
	l.Perform()
	if len(heard) != 2 || heard[0] == "a ok" || heard[1] != "b "+consensus.OK.String() {
		t.Fatalf("the callers were told %q, want a to be refused and b to be admitted", heard)
	}
	r.deadBy = "execute"
	l.out.Execs = []consensus.Exec{{N: 1}}
	ask("c", 1)
	l.Perform()
	if len(heard) != 2 {
		t.Fatalf("a caller was answered after the replica had died: %q", heard)
	}
}

// Reading a relay costs more than refusing it, so refusing alone does not protect the replica.
func TestAPeerWithManyRefusedRelaysIsPaused(t *testing.T) {
	r := &recorder{durable: true}
	l := newLoop(t, r)
	refuse := func(peer message.ReplicaID, times int) {
		for range times {
			l.out.Events = append(l.out.Events,
				consensus.Event{Kind: consensus.EvRejected, Reason: consensus.PeerQuota, Replica: peer})
		}
		l.Perform()
	}
	refuse(2, maxRefused-1)
	refuse(3, maxRefused-1)
	if len(r.did) > 0 {
		t.Fatalf("the calls were %v, want none before a peer reaches maxRefused", r.did)
	}
	refuse(3, 1)
	if want := fmt.Sprintf("no relays of 3 for %d ticks", relayPause); !slices.Equal(r.did, []string{want}) {
		t.Fatalf("the calls were %v, want %s", r.did, want)
	}
}
