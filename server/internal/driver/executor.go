package driver

import (
	"bytes"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// Outlet is the environment that the executor acts on. Only Send, Answer, Reply and Callback reach the world
// outside the replica. No method may block.
type Outlet interface {
	// Input queues an input for the event loop.
	Input(in consensus.Input)
	// View returns the core's current view.
	View() uint64
	// Send sends a message to another replica.
	Send(to int, m message.Message)

	// Answer sends the results of batch n to a client's streams. The block is valid only during the call.
	Answer(n, view uint64, b *execution.Block)
	// Reply delivers a result to the callers that are waiting at this replica.
	Reply(m *message.Reply)
	// Callback delivers a result to a reply URL.
	Callback(c *Callback)

	// Executed is called after each batch, before the core is told.
	Executed(x *consensus.Exec, out *execution.Output)
	// Save writes a state to disk. The host calls Engine.Saved when that is done.
	Save(p *execution.PendingSave)
	// State is called with a checkpoint's state before that state is passed to the event loop.
	State(s *message.State)
	// Installed is called when a state transfer ends, before the core is told.
	Installed(s *execution.Installed)
	// StateRejected reports that a peer sent an invalid part of a state.
	StateRejected(from message.ReplicaID, why error)
	// Dead reports whether the replica stopped during the last call; see Env.Dead.
	Dead() bool
}

// Callback is a result to be delivered to the URL that its request named.
type Callback struct {
	View    uint64
	Client  string
	Session uint64
	URL, Op []byte
	Time    uint64 // Time is the client's timestamp, or request.NoClientTime if the request had none.
	Result  request.Result
}

// Executor owns the execution engine. It executes batches, answers reads and queries about what was executed, and
// drives state transfers. It is not safe for concurrent use: the host calls it from a single goroutine, in the
// order that a Queue determines. Checkpoints, state transfers and waiting reads are completed by later calls.
type Executor struct {
	Engine   *execution.Engine
	Out      Outlet
	Self     int
	Replicas int   // Replicas is the number of replica indexes.
	Members  []int // Members holds the indexes of the voting replicas.
	// MaxReply is the size, in bytes, above which a result is sent to another replica as a digest only. Zero means no
	// limit.
	MaxReply int
	Cluster  crypto.ClusterID

	reads  []*Read        // reads holds the reads that are waiting for their batch, oldest first.
	parked map[string]int // parked counts those reads by Owner.
	idle   uint64         // idle counts the calls of Tick since the last batch.
	served [protocol.MaxReplicas]served

	barriers barriers
}

// served counts the bytes of history that a peer has been sent in one of the core's budget intervals.
type served struct {
	interval uint64
	bytes    int
}

// Execute executes a batch, reports it to the core and answers the clients. It skips batches that an installed
// state already covers.
func (x *Executor) Execute(e *consensus.Exec) {
	if x.Engine.Discarded() {
		panic("driver: a batch arrived for execution after the state was discarded (a bug: please report it)")
	}

	x.noteBarrier(e)
	if e.N <= x.Engine.LastExecuted() {
		x.answerReads()
		return
	}

	out := x.Engine.Execute(e)
	x.Out.Executed(e, out)

	// The core gets a copy, because it reads the report later, while the engine may be executing another batch.
	done := out.Executed
	done.StateBytes = x.Engine.StateBytes()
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

// ready passes on the checkpoint state s, unless it is nil, and any saves that the engine has prepared.
func (x *Executor) ready(s *message.State) {
	if s != nil {
		x.Out.State(s)
		x.Out.Input(consensus.Input{Kind: consensus.InCheckpointReady, State: s})
	}

	for p := x.Engine.TakeSave(); p != nil; p = x.Engine.TakeSave() {
		x.Out.Save(p)
	}
}

// answer sends a block of results to its session's streams at this replica. It also sends the result of each single
// request to the replica that admitted the request, and to the URL that the request names.
func (x *Executor) answer(n, view uint64, block *execution.Block) {
	x.Out.Answer(n, view, block)
	for i := range block.Singles {
		single := &block.Singles[i]
		res := block.Results[single.Result]
		res.Value = bytes.Clone(res.Value) // The reply outlives the batch.

		// Origin is the index of the admitting replica plus one, so that 0 can stand for none.
		if single.Origin != 0 {
			reply := &message.Reply{View: view, Client: block.Client, Session: block.Session, Result: res}
			x.sendReply(int(single.Origin)-1, reply)
		}

		if len(single.URL) > 0 && (single.Executed || idempotency.VerdictOf(&res).Code == idempotency.Repeated) {
			x.Out.Callback(&Callback{
				View:    view,
				Client:  block.Client,
				Session: block.Session,
				URL:     single.URL,
				Op:      single.Op,
				Time:    single.ClientTime,
				Result:  res,
			})
		}
	}
}

// sendReply sends a reply to replica to, which may be this one. It does nothing if there is no such replica.
func (x *Executor) sendReply(to int, m *message.Reply) {
	m.Replica = message.ReplicaID(x.Self)
	switch {
	case to == x.Self:
		x.Out.Reply(m)
	case to < x.Replicas:
		if r := &m.Result; x.MaxReply > 0 && len(r.Value) > x.MaxReply {
			// The waiting replica has the result itself, so the digest is enough.
			r.Tombstone = true
			r.Digest = x.Cluster.ValueDigest(r.Value)
			r.Size = uint64(len(r.Value))
			r.Value = nil
		}
		x.Out.Send(to, m)
	}
}

// Reply looks up a result, sends it to replica to, and returns it. A session of 0 matches any session.
func (x *Executor) Reply(to int, client string, session, number uint64) request.Result {
	res, executedIn := x.Engine.Lookup(client, session, number)
	if session == 0 {
		session = executedIn
	}

	x.sendReply(to, &message.Reply{View: x.Out.View(), Client: client, Session: session, Result: res})
	return res
}

// Resend prepares a query that answers a retransmission from the client table. It returns the replica that is
// asking, the number of request bytes that the query retains, and the query itself, ready for Queue.Ask.
func (x *Executor) Resend(s *consensus.Resend) (from, bytes int, answer func()) {
	from = s.Peer
	if from < 0 {
		from = x.Self
	}

	// The query runs after the core has reused its effects, so it must not refer to s.
	client := string(s.Group.Client)
	session := s.Group.Session
	number := s.Request.Number
	if !s.URL { // This query retains nothing of the group.
		return from, 0, func() { x.Reply(from, client, session, number) }
	}

	// A callback needs the URL and the operation, which point into the group and so keep all of it in memory.
	req := s.Request
	return from, len(s.Group.Raw), func() {
		res := x.Reply(from, client, session, number)
		if res.Status == request.StatusOK {
			x.Out.Callback(&Callback{
				View:    x.Out.View(),
				Client:  client,
				Session: session,
				URL:     req.ReplyURL,
				Op:      req.Op,
				Time:    req.ClientTime,
				Result:  res,
			})
		}
	}
}

// Serve sends a peer commit notifications and batch bodies that the core has dropped but the history still holds.
func (x *Executor) Serve(s *consensus.Serve) {
	if s.First > 0 {
		if entries := x.Engine.Committed(int(s.To), s.First, s.Last, message.MaxCommitted); len(entries) > 0 {
			x.Out.Send(int(s.To), &message.Committed{Entries: entries})
		}
	}

	if len(s.Digests) == 0 {
		return
	}

	// The core does not know the sizes of these bodies, so the peer's budget is enforced here, across all its queries
	// in an interval.
	sent := &x.served[s.To]
	if sent.interval != s.Interval {
		*sent = served{interval: s.Interval}
	}

	for _, d := range s.Digests {
		exhausted := sent.bytes > 0 && sent.bytes >= s.Budget
		if x.Out.Dead() || exhausted {
			return
		}
		if b := x.Engine.Body(d); b != nil {
			sent.bytes += len(b.Body)
			x.Out.Send(int(s.To), &message.Body{Batch: b})
		}
	}
}
