package driver

import (
	"bytes"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
)

// Outlet is what the executor acts on. Only Send, Answer, Reply and Callback leave the
// replica. No call may wait.
type Outlet interface {
	Input(in consensus.Input) // for the event loop
	View() uint64
	Send(to int, m message.Message) // to another replica
	Await(q *Query)                 // for the event loop, before the query is sent

	// Answer sends the results of batch n to a client's streams. They are valid until it returns.
	Answer(n, view uint64, b *execution.Block)
	Reply(m *message.Reply) // for callers who wait at this replica
	Callback(c *Callback)   // for a reply URL

	Executed(x *consensus.Exec, out *execution.Output)
	Save(p *execution.PendingSave) // to disk; Executor.Saved follows
	State(s *message.State)        // of a checkpoint, before the event loop gets it
	Installed(s *execution.Installed)
	StateRejected(from message.ReplicaID, why error) // for a wrong part of a state
	Dead() bool                                      // as in Env
}

// Callback is a result for the URL that a request named.
type Callback struct {
	View    uint64
	Client  string
	Session uint64
	URL, Op []byte
	Time    uint64 // the client's, request.NoClientTime if the request had none
	Result  request.Result
}

// Executor owns the engine: it executes batches, and answers queries about what was
// executed. Its methods return when their work is done; Queue decides their order.
type Executor struct {
	Engine   *execution.Engine
	Out      Outlet
	Self     int
	Replicas int   // by index
	Members  []int // those of them that vote
	MaxReply int   // bytes of a result to another replica, which has it itself; 0: no limit
	Cluster  crypto.ClusterID

	reads  []*Read // that wait for their batch, oldest first
	served [protocol.MaxReplicas]served
}

// served is how many bytes of the history a peer has got in an interval of the core.
type served struct {
	interval uint64
	bytes    int
}

// Execute executes a batch, tells the core and answers the clients. It skips batches that an
// installed state covers.
func (x *Executor) Execute(e *consensus.Exec) {
	if x.Engine.Discarded() {
		panic("driver: a batch for a state that was discarded (a bug: please report it)")
	}
	if e.N <= x.Engine.LastExecuted() {
		return
	}
	out := x.Engine.Execute(e)
	x.Out.Executed(e, out)
	done := out.Executed // the core reads it later
	x.Out.Input(consensus.Input{Kind: consensus.InExecuted, Executed: &done})
	x.ready(out.State)
	x.answerReads()
	if !e.Answer || x.Out.Dead() {
		return
	}
	view := x.Out.View()
	for i := range out.Blocks {
		x.answer(e.N, view, &out.Blocks[i])
	}
}

// Advance continues the checkpoint in progress.
func (x *Executor) Advance() { x.ready(x.Engine.Advance()) }

// FinishCheckpoint completes the checkpoint in progress, if there is one.
func (x *Executor) FinishCheckpoint() {
	for x.Engine.Digesting() {
		x.Advance()
	}
}

// ready passes on a checkpoint's state, if there is one, and what is to be saved.
func (x *Executor) ready(s *message.State) {
	if s != nil {
		x.Out.State(s)
		x.Out.Input(consensus.Input{Kind: consensus.InCheckpointReady, State: s})
	}
	for p := x.Engine.TakeSave(); p != nil; p = x.Engine.TakeSave() {
		x.Out.Save(p)
	}
}

// answer sends a block to its session's streams here, and single replies to whoever waits
// elsewhere: the replica that admitted the request, and the URL that it names.
func (x *Executor) answer(n, view uint64, b *execution.Block) {
	x.Out.Answer(n, view, b)
	for i := range b.Singles {
		it := &b.Singles[i]
		res := b.Results[it.Result]
		res.Value = bytes.Clone(res.Value) // it outlives the batch
		if it.Origin != 0 {
			x.sendReply(int(it.Origin)-1, &message.Reply{View: view, Client: b.Client, Session: b.Session, Result: res})
		}
		if len(it.URL) > 0 && it.Executed {
			x.Out.Callback(&Callback{View: view, Client: b.Client, Session: b.Session, URL: it.URL, Op: it.Op, Time: it.ClientTime, Result: res})
		}
	}
}

// sendReply sends a reply to a replica, which may be this one, if there is one with this index.
func (x *Executor) sendReply(to int, m *message.Reply) {
	m.Replica = message.ReplicaID(x.Self)
	switch {
	case to == x.Self:
		x.Out.Reply(m)
	case to < x.Replicas:
		if r := &m.Result; x.MaxReply > 0 && len(r.Value) > x.MaxReply {
			// The waiting replica has the result itself, so the digest is enough.
			r.Tombstone, r.Digest, r.Size, r.Value = true, x.Cluster.ValueDigest(r.Value), uint64(len(r.Value)), nil
		}
		x.Out.Send(to, m)
	}
}

// Reply looks up a result and sends it to a replica.
func (x *Executor) Reply(to int, client string, session, number uint64) request.Result {
	res, real := x.Engine.Lookup(client, session, number)
	if session == 0 {
		session = real
	}
	x.sendReply(to, &message.Reply{View: x.Out.View(), Client: client, Session: session, Result: res})
	return res
}

// Resend returns the query that answers a retransmission from the client table, the replica
// that asks, and how many bytes of the request the query retains.
func (x *Executor) Resend(s *consensus.Resend) (from, bytes int, answer func()) {
	if from = s.Peer; from < 0 {
		from = x.Self
	}
	client, session, number := string(s.Group.Client), s.Group.Session, s.Request.Number
	if !s.URL { // nothing of the group is retained
		return from, 0, func() { x.Reply(from, client, session, number) }
	}
	r := s.Request
	return from, len(s.Group.Raw), func() {
		if res := x.Reply(from, client, session, number); res.Status == request.StatusOK {
			x.Out.Callback(&Callback{View: x.Out.View(), Client: client, Session: session, URL: r.ReplyURL, Op: r.Op, Time: r.ClientTime, Result: res})
		}
	}
}

// Serve sends a peer what the core has dropped and the history still holds.
func (x *Executor) Serve(s *consensus.Serve) {
	if s.First > 0 {
		if entries := x.Engine.Committed(int(s.To), s.First, s.Last, message.MaxCommitted); len(entries) > 0 {
			x.Out.Send(int(s.To), &message.Committed{Entries: entries})
		}
	}
	if len(s.Digests) == 0 {
		return
	}
	sent := &x.served[s.To]
	if sent.interval != s.Interval {
		*sent = served{interval: s.Interval}
	}
	for _, d := range s.Digests {
		if x.Out.Dead() || sent.bytes > 0 && sent.bytes >= s.Budget {
			return
		}
		if b := x.Engine.Body(d); b != nil {
			sent.bytes += len(b.Body)
			x.Out.Send(int(s.To), &message.Body{Batch: b})
		}
	}
}
