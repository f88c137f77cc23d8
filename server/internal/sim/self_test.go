package sim

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// These tests feed each check something wrong, and expect it to report exactly that violation.

// lab is a world whose events never run. Tests call its checker directly.
type lab struct {
	*world
	k *checker
}

// plain sets up four replicas, one client and no faults.
func plain(p *Plan) {
	calmPlan(p)
	p.Application, p.Limits.Signed, p.Members = "kv", false, MembersPlan{}
	p.Clients = p.Clients[:1]
}

func newLab() *lab {
	p := draw(1)
	plain(p)
	w := newWorld(p, &Options{})
	for _, h := range w.hosts {
		h.start(false)
	}
	return &lab{w, w.check}
}

func (l *lab) lose(i int, fresh bool) *host {
	l.hosts[i].crash()
	l.hosts[i].start(fresh)
	return l.hosts[i]
}

// durable adds a durable record of a replica.
func (l *lab) durable(i int, r consensus.Record) { l.k.addRecord(l.hosts[i], &r) }

// exec returns a batch of the client's operations. It records them as issued, and the batch as prepared by
// all replicas.
func (l *lab) exec(n uint64, ops ...string) *consensus.Exec {
	c := l.clients[0]
	g := request.Group{Client: c.name, Session: c.session}
	for _, op := range ops {
		r := &operation{number: c.next, op: []byte(op)}
		c.next++
		l.k.issued(c, r, c.session)
		g.Requests = append(g.Requests, newRequest(r.number, r.op))
	}
	b := message.NewBatch(clusterID, message.Header{N: n, WallUS: epochUS}, []request.GroupView{l.keys.signGroup(&g)})
	for i := range l.hosts {
		l.durable(i, consensus.Record{Kind: consensus.RecPrepared, N: n, Digest: b.Digest})
	}
	return &consensus.Exec{N: n, TimeUS: epochUS + int64(n), Digest: b.Digest, Batch: b}
}

// run makes replica i execute a batch. If edit is not nil, it changes the output before the checker sees it.
func (l *lab) run(i int, x *consensus.Exec, edit func(*execution.Output)) {
	out := l.hosts[i].engine.Execute(x)
	if edit != nil {
		edit(out)
	}
	l.k.executed(l.hosts[i], x, out)
}

// answered returns a request of the client that was executed in batch 1, and its result.
func (l *lab) answered(value string) (*operation, *request.Result) {
	c := l.clients[0]
	r := &operation{number: c.next, op: []byte("get k")}
	x := l.exec(1, "get k")
	r.group = x.Batch.Groups[0]
	l.run(0, x, nil)
	return r, &request.Result{N: 1, Number: r.number, Status: request.StatusOK, Value: []byte(value)}
}

func digest(x byte) crypto.Digest { return crypto.Digest{x} }

func certificate(n uint64, d crypto.Digest) *message.Certificate {
	return &message.Certificate{Votes: []message.Checkpoint{{N: n, Digest: d}}}
}

func TestEveryCheckFindsItsViolation(t *testing.T) {
	d, e := digest(1), digest(2)
	cases := []struct {
		want string // want is the invariant that must be reported.
		what string
		do   func(l *lab)
	}{
		{"I1", "two digests executed at one number", func(l *lab) {
			l.run(0, l.exec(1, "put k a"), nil)
			x := l.exec(1, "put k a")
			x.TimeUS++
			l.k.checkAgreement(l.hosts[1], x.N, x.Digest, "executes")
		}},
		{"I1", "two digests stated at one number", func(l *lab) {
			l.k.checkAgreement(l.hosts[0], 1, d, "learns")
			l.k.sent(l.hosts[1], &message.Committed{Entries: []message.NDigest{{N: 1, Digest: e}}})
		}},
		{"I2", "a gap", func(l *lab) { l.k.executed(l.hosts[0], l.exec(2, "put k a"), &execution.Output{}) }},
		{"I3", "an operation more than the model's", func(l *lab) {
			x := l.exec(1, "put k a")
			l.run(0, x, nil)
			l.k.history.entries[0].total++
			l.run(1, x, nil)
		}},
		{"I3", "a wrong result", func(l *lab) {
			l.run(0, l.exec(1, "get k"), func(o *execution.Output) { o.Blocks[0].Results[0].Value = []byte("invented") })
		}},
		{"I4", "an operation that nobody issued", func(l *lab) {
			x := l.exec(1, "put k a")
			clear(l.k.history.issued)
			l.run(0, x, nil)
		}},
		{"I5", "two prepares in one view", func(l *lab) {
			l.k.onPrepare(l.hosts[0], &message.Prepare{N: 1, Digest: d})
			l.k.onPrepare(l.hosts[0], &message.Prepare{N: 1, Digest: e})
		}},
		{"I5", "two commits in one view", func(l *lab) {
			l.k.onCommit(l.hosts[0], &message.Commit{N: 1, Digest: d})
			l.k.onCommit(l.hosts[0], &message.Commit{N: 1, Digest: e})
		}},
		{"I6", "a vote in a view that was given up", func(l *lab) {
			l.k.replicas[0].sentViewChange = 2
			l.k.onPrepare(l.hosts[0], &message.Prepare{View: 1, N: 1, Digest: d})
		}},
		{"I7", "a prepare whose record is not durable", func(l *lab) {
			l.k.persisted(l.hosts[0], 1, []consensus.Record{
				{Kind: consensus.RecAccept, N: 1, Digest: clusterID.NullDigest(0, 1)},
			})
			l.k.sent(l.hosts[0], &message.Prepare{N: 1, Digest: clusterID.NullDigest(0, 1)})
		}},
		{"I7", "a low watermark whose proof is not durable", func(l *lab) { l.k.sent(l.hosts[0], &message.Status{H: 8}) }},
		{"I7", "a disk that comes back without what was durable", func(l *lab) {
			l.durable(0, consensus.Record{Kind: consensus.RecPrepared, N: 1, Digest: d})
			l.k.restored(l.hosts[0], &contents{loaded: &execution.Loaded{}})
		}},
		{"I8", "two digests prepared in one view", func(l *lab) {
			l.k.onCommit(l.hosts[0], &message.Commit{N: 1, Digest: d})
			l.k.onCommit(l.hosts[1], &message.Commit{N: 1, Digest: e})
		}},
		{"I9", "a vote against what may be committed", func(l *lab) {
			for i := range 2 {
				l.k.onCommit(l.hosts[i], &message.Commit{N: 1, Digest: d})
			}
			l.k.onPrepare(l.hosts[3], &message.Prepare{View: 1, N: 1, Digest: e})
		}},
		{"I9", "a new view that forgets what may be committed", func(l *lab) {
			for i := range 2 {
				l.k.onCommit(l.hosts[i], &message.Commit{N: 1, Digest: d})
			}
			l.k.checkPreserved(l.hosts[3], &message.NewView{View: 1}, &decision{ok: true})
		}},
		{"I9", "a view change that forgets what was prepared", func(l *lab) {
			l.durable(0, consensus.Record{Kind: consensus.RecPrepared, N: 1, Digest: d})
			l.k.checkViewChange(l.hosts[0], &message.ViewChange{NewView: 1})
		}},
		{"I9", "a view change that forgets what was accepted", func(l *lab) {
			l.durable(0, consensus.Record{Kind: consensus.RecAccept, N: 1, Digest: d})
			l.k.checkViewChange(l.hosts[0], &message.ViewChange{NewView: 1, Q: []message.PQ{{N: 1, Digest: e}}})
		}},
		{"I10", "a new view that does not follow from its view changes", func(l *lab) {
			nv := &message.NewView{View: 1, Replica: 1, Incarnation: message.FirstIncarnation, DecisionDigest: d}
			for i := range 3 {
				m := &message.ViewChange{Replica: message.ReplicaID(i), Incarnation: message.FirstIncarnation, NewView: 1}
				m.Signature = l.keys.signer(i)(crypto.TagViewChange, m.AppendSigned(nil))
				_, _ = l.open(m, 0)
				nv.ViewChanges = append(nv.ViewChanges, message.ViewChangeRef{Replica: m.Replica, Digest: m.Digest(clusterID)})
			}
			l.k.checkDecision(l.hosts[0], nv)
		}},
		{"I11", "a certificate of a state that nobody has", func(l *lab) { l.k.certified(l.hosts[0], 8, certificate(8, d)) }},
		{"I11", "two certificates at one number", func(l *lab) {
			l.k.states[8], l.k.certifiedStates[8] = d, e
			l.k.certified(l.hosts[0], 8, certificate(8, d))
		}},
		{"I12", "two states at one number", func(l *lab) {
			l.k.state(l.hosts[0], &message.State{N: 8})
			l.k.state(l.hosts[1], &message.State{N: 8, HistorySize: 1})
		}},
		{"I12", "a block that differs", func(l *lab) {
			x := l.exec(1, "put k a")
			l.run(0, x, nil)
			l.run(1, x, func(o *execution.Output) { o.Blocks[0].Digest[0]++ })
		}},
		{"I13", "a window that differs", func(l *lab) {
			x := l.exec(1, "put k a")
			l.run(0, x, nil)
			l.run(1, x, func(o *execution.Output) { o.Executed.Windows[0].Bits[0] ^= 1 << 9 })
		}},
		{"I14", "a view that decreases", func(l *lab) {
			l.k.replicas[0].currentView = 7
			l.k.afterIteration(l.hosts[0])
		}},
		{"I14", "a watermark that decreases", func(l *lab) {
			l.k.replicas[0].stable = 16
			l.k.sent(l.hosts[0], &message.Status{H: 16})
			l.k.sent(l.hosts[0], &message.Status{H: 8})
		}},
		{"I14", "a disk that comes back in an earlier view", func(l *lab) {
			l.durable(0, consensus.Record{Kind: consensus.RecNewView, View: 3, Msg: &message.NewView{View: 3}})
			l.k.restored(l.hosts[0], &contents{loaded: &execution.Loaded{}})
		}},
		{"I16", "a saved state that is missing", func(l *lab) {
			l.k.saved(l.hosts[0], 8)
			l.k.restored(l.hosts[0], &contents{loaded: &execution.Loaded{}})
		}},
		{"I16", "a checkpoint vote that the disk cannot back up", func(l *lab) {
			l.hosts[0].disk = newDisk(l.hosts[0])
			l.hosts[0].disk.queue = &storage.Queue{}
			l.k.checkRestorable(l.hosts[0], 8)
		}},
		{"I16", "an executed batch that could be forgotten", func(l *lab) {
			x := l.exec(1, "put k a")
			clear(l.k.votes)
			l.run(0, x, nil)
		}},
		{"I16", "an answer that is not in the history", func(l *lab) {
			r := &operation{number: 77}
			l.k.answered(l.clients[0], r, &request.Result{N: 1, Number: 77, Status: request.StatusOK}, 3, -1)
		}},
		{"I17", "a halt", func(l *lab) { l.k.halted(l.hosts[0], "for a test") }},
		{"I18", "an answer with another result", func(l *lab) {
			r, res := l.answered("wrong")
			l.k.answered(l.clients[0], r, res, 3, -1)
		}},
		{"I18", "an answer that violates real-time order", func(l *lab) {
			r, res := l.answered("NOT_FOUND")
			r.after = 9 << 20
			l.k.answered(l.clients[0], r, res, 3, -1)
		}},
		{"I19", "a time that stands still", func(l *lab) {
			l.k.history.lastUS = epochUS + 1
			l.run(0, l.exec(1, "put k a"), nil)
		}},
		{"I19", "a time ahead of all clocks", func(l *lab) {
			x := l.exec(1, "put k a")
			x.TimeUS += 10 * l.plan.MaxDrift
			l.run(0, x, nil)
		}},
		{"I20", "a vote by a replica that is still asking whether it is new", func(l *lab) {
			l.k.checkVote(l.lose(0, true), &message.Prepare{})
		}},
		{"I20", "a vote by a replica that recorded that it must not vote", func(l *lab) {
			l.durable(0, consensus.Record{Kind: consensus.RecLost})
			l.k.afterIteration(l.hosts[0])
			l.k.checkVote(l.hosts[0], &message.Prepare{})
		}},
		{"I20", "a vote by a replica that lost its data after it was seen", func(l *lab) {
			l.k.received(l.hosts[1], 0, &message.Prepare{})
			l.k.received(l.hosts[2], 0, &message.Prepare{})
			l.k.checkVote(l.lose(0, false), &message.Prepare{})
		}},
		{"I22", "an answer that one replica gave", func(l *lab) {
			r, res := l.answered("NOT_FOUND")
			l.k.answered(l.clients[0], r, res, 1, -1)
		}},
		{"I25", "an accepted digest without its body", func(l *lab) {
			l.k.persisted(l.hosts[0], 1, []consensus.Record{{Kind: consensus.RecAccept, N: 1, Digest: d}})
		}},
		{"I26", "a panic", func(l *lab) {
			l.hosts[0].enqueueInput(consensus.Input{Kind: consensus.InExecuted, Executed: &consensus.Executed{N: 9}})
		}},
		{"I26", "an invalid message of a correct replica", func(l *lab) {
			l.hosts[0].receive(1, &message.NewView{View: 1, Replica: 1})
			if v := l.k.violations; len(v) == 2 && v[1].Invariant == "I60" {
				l.k.violations = v[:1] // The receiver also blames the sender, which follows from the first violation.
			}
		}},
		{"I26", "a message that changes after it was sent", func(l *lab) {
			m := &message.ViewChange{Incarnation: message.FirstIncarnation, NewView: 1}
			m.Signature = l.keys.signer(0)(crypto.TagViewChange, m.AppendSigned(nil))
			_, _ = l.open(m, 0)
			m.NewView = 2
			l.k.checkUnchanged()
		}},
		{"I26", "a batch that changes after it was sent", func(l *lab) {
			b := l.exec(1, "put k a").Batch
			_, _ = l.open(&message.Body{Batch: b}, 0)
			b.Body[len(b.Body)-80]++
			l.k.checkUnchanged()
		}},
		{"I18", "a stale read", func(l *lab) {
			l.run(0, l.exec(1, "put k0 a"), nil)
			l.k.read("k0", notFound, 0) // This is valid, since the read began before the put was answered.
			l.k.read("k0", notFound, 1<<20)
		}},
		{"I23", "a receipt for another operation", func(l *lab) {
			r, _ := l.answered(notFound)
			r.op = []byte("get other")
			l.k.checkReceipts(l.clients[0], r, l.k.history.answers[requestKey{"c0", r.number}])
		}},
		{"I27", "two proposals for one number", func(l *lab) {
			l.k.onProposal(l.hosts[0], &message.PrePrepare{Batch: l.exec(1, "put k a").Batch})
			l.k.onProposal(l.hosts[0], &message.PrePrepare{Batch: l.exec(1, "put k b").Batch})
		}},
	}
	for _, c := range cases {
		t.Run(c.want+" "+c.what, func(t *testing.T) {
			l := newLab()
			c.do(l)
			if len(l.k.violations) != 1 || l.k.violations[0].Invariant != c.want {
				t.Errorf("got %d violations, want a single violation of %s: %v", len(l.k.violations), c.want, l.k.violations)
			}
		})
	}
}

// TestTheChecksAcceptACorrectRun is the opposite of TestEveryCheckFindsItsViolation.
func TestTheChecksAcceptACorrectRun(t *testing.T) {
	l := newLab()
	r, res := l.answered("NOT_FOUND")
	l.k.answered(l.clients[0], r, res, 3, -1)
	x := l.exec(2, "put k a", "get k")
	l.run(0, x, nil)
	if len(l.k.violations) > 0 {
		t.Error(l.k.violations)
	}
}
