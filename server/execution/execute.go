package execution

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/replica/clienttable"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Output is the result of executing a batch. Except for Executed and State, it is valid only until the next batch.
type Output struct {
	Executed consensus.Executed
	Blocks   []Block              // one for each client and session, in order of first appearance
	Grants   []request.Grant      // the grants that were made or revoked
	Acts     []request.Act        // the administrative acts, including proposals and approvals, under any rules
	NewIDs   []string             // the name of each client id that was used for the first time
	GoneIDs  []string             // the name of each client id that was evicted or retired
	Fired    []statemachine.Timer // the timers that fired, in order
	State    *message.State       // the checkpoint that has just become ready to vote for, or nil
}

// Block holds the outcomes for one client and session in one batch.
type Block struct {
	Client  string
	Session uint64
	Results []request.Result // in batch order
	Digest  crypto.Digest
	Singles []Single // in ascending order of Result
}

// Single describes a reply that must also be delivered outside the session's streams: to the replica that admitted
// the request, or to a reply URL.
type Single struct {
	Result     int    // the index in Block.Results
	Origin     uint16 // the replica that admitted the request, plus one; 0 if there is none
	URL, Op    []byte // the request's reply URL and operation, which alias the batch
	ClientTime uint64
	Executed   bool // whether this batch executed the operation, rather than an earlier one
}

// Execute executes the next batch, whose sequence number must be one more than that of the last. If the batch ends
// with a checkpoint, the checkpoint is digested incrementally, during later calls to Execute or Advance.
//
// If timers have advanced the agreed time, Execute corrects x.TimeUS.
func (e *Engine) Execute(x *consensus.Exec) *Output {
	if x.N != e.lastN+1 {
		panic(fmt.Sprintf("execution: asked to execute batch %d after batch %d (a bug: please report it)", x.N, e.lastN))
	}
	e.lastN = x.N
	e.releaseBelow(x.Stable)
	e.run.reset()
	e.out = Output{Executed: consensus.Executed{N: x.N}, Blocks: e.out.Blocks[:0]}
	out := &e.out
	advances := e.settleTime(x)
	entry := &LogEntry{Digest: x.Digest, View: x.View, TimeUS: x.TimeUS, Header: message.Header{Epoch: x.Epoch, N: x.N}}
	entry.null = x.Batch == nil
	if !entry.null {
		entry.Header = x.Batch.Header
		entry.batch = x.Batch
		e.executeBatch(x, out, entry)
	}
	if advances {
		e.lastTimeUS = x.TimeUS
	}
	out.Executed.Next = e.epochs.next
	out.NewIDs = e.clients.TakeNewIDs()
	e.recordOutputs(entry, out)
	e.appendHistory(x, entry, out.Blocks)
	e.history.add(entry)
	if x.Checkpoint {
		out.State = e.finishCheckpoint()
		e.beginCheckpoint(x)
	} else if e.hashing != nil {
		out.State = e.advanceDigest(e.hashPiece)
	}
	e.endEpoch(x.N)
	out.Executed.WakeUS = e.wakeUS()
	out.Executed.Fired = len(out.Fired) > 0
	out.Executed.Clock = e.clock()
	if e.saver != nil {
		e.saver.bytes += int(entry.diskSize())
		out.State = e.saver.afterBatch(x, out.State)
	}
	return out
}

// batchRun holds the working memory for the batch being executed. It is reused from one batch to the next.
type batchRun struct {
	requests []batchRequest
	batch    statemachine.Batch
	state    appState
	results  statemachine.Results
	events   eventBuffer
	outcomes []request.Result // the outcomes of all requests, arranged block by block
	blocks   map[blockKey]int // the index of each block in Output.Blocks
	counts   []int            // the number of requests in each block
	groups   []batchGroup     // one element for each group of the batch
	hasher   request.BlockHasher
	wallUS   int64 // the time on the proposer's clock
}

// batchRequest is one request of the batch.
type batchRequest struct {
	client    *clienttable.Client // nil if the request's group is skipped
	result    *request.Result     // the request's outcome, which is part of a block
	operation bool                // whether the application executes the request
	retires   bool                // whether the request retires its client id
	config    *request.ConfigOp   // the administrative operation to execute, or nil
	signer    *publicKey          // the key that signed config
	original  int                 // the index of an earlier copy of the request in this batch, or -1
}

// batchGroup is one group of the batch.
type batchGroup struct {
	block  int                 // the index in Output.Blocks, or -1 if the group is skipped
	client *clienttable.Client // nil if the client is not in the table yet
}

type blockKey struct {
	client  string
	session uint64
}

func (r *batchRun) reset() {
	r.requests, r.groups = emptied(r.requests), emptied(r.groups)
	r.batch.Ops, r.outcomes, r.counts = emptied(r.batch.Ops), emptied(r.outcomes), r.counts[:0]
	clear(r.blocks)
	r.results.Reset()
}

// emptied returns list truncated to length zero. It clears the elements, so that they can be garbage collected.
func emptied[T any](list []T) []T {
	clear(list)
	return list[:0]
}

// extend appends an element to a list that has spare capacity, and returns it to be filled in. The element is zero,
// provided that the list was last truncated by emptied.
func extend[T any](list *[]T) *T {
	*list = (*list)[:len(*list)+1]
	return &(*list)[len(*list)-1]
}

// takeFirst removes and returns the first element of a list. It clears the slot, so that the element can be garbage
// collected.
func takeFirst[T any](list *[]T) T {
	x := (*list)[0]
	clear((*list)[:1])
	*list = (*list)[1:]
	return x
}

func (e *Engine) executeBatch(x *consensus.Exec, out *Output, entry *LogEntry) {
	if err := e.CheckVersions(); err != nil { // The host must not enter an epoch that it does not support.
		panic(fmt.Sprintf("execution: batch %d must not be executed: %v", x.N, err))
	}
	e.openTrail()
	e.retireLeaver(x)
	out.Executed.Skipped = e.takeRejoins(x)
	if e.cfg.Limits.Signed {
		// This also skips the requests to rejoin, because no grant covers them.
		out.Executed.Skipped = e.clients.Authorize(x.Batch, e.latestParams())
	}
	e.makeBlocks(x.Batch, out)
	e.admitRequests(x.Batch, x.N, out)
	e.applyOperations(x, out)
	e.storeResults(x, entry, out)
	out.Executed.Windows, out.GoneIDs = e.clients.EndBatch(x.N)
	for i := range out.Blocks {
		b := &out.Blocks[i]
		e.run.hasher.Reset(e.cfg.Cluster)
		for j := range b.Results {
			e.run.hasher.Add(b.Session, &b.Results[j])
		}
		b.Digest = e.run.hasher.Sum()
	}
}

// makeBlocks creates an empty block with enough capacity for each client and session in the batch.
func (e *Engine) makeBlocks(b *message.Batch, out *Output) {
	r := &e.run
	for i := range b.Groups {
		g := &b.Groups[i]
		if _, skipped := slices.BinarySearch(out.Executed.Skipped, i); skipped {
			r.groups = append(r.groups, batchGroup{block: -1})
			continue
		}
		c := e.clients.Find(g.Client)
		at, ok := r.blocks[blockKey{client: string(g.Client), session: g.Session}]
		if !ok {
			at = len(out.Blocks)
			var name string
			if c != nil {
				name = c.Name() // Reuse the string to avoid an allocation.
			} else {
				name = string(g.Client)
			}
			out.Blocks = append(out.Blocks, Block{Client: name, Session: g.Session})
			r.blocks[blockKey{client: name, session: g.Session}] = at
			r.counts = append(r.counts, 0)
		}
		r.groups = append(r.groups, batchGroup{block: at, client: c})
		r.counts[at] += g.Count
	}
	count := int(b.Header.Count)
	r.outcomes = slices.Grow(r.outcomes, count)[:count]
	at := 0
	for i, n := range r.counts {
		out.Blocks[i].Results = r.outcomes[at : at : at+n]
		at += n
	}
	r.requests = slices.Grow(r.requests, count)
}

// admitRequests decides, for each request in order, whether to execute it. It marks the request's number as executed
// straight away, so that a duplicate later in the same batch is not executed again.
//
// A duplicate gets the outcome that is stored when its turn comes. If the original is in the same batch, the
// duplicate gets the full result, even if the table keeps only a tombstone.
func (e *Engine) admitRequests(b *message.Batch, n uint64, out *Output) {
	r := &e.run
	var req request.Request
	for i := range b.Groups {
		g := &b.Groups[i]
		at := &r.groups[i]
		if at.block < 0 {
			r.requests = append(r.requests, make([]batchRequest, g.Count)...)
			continue
		}
		c := e.clients.Open(g, at.client, n)
		block := &out.Blocks[at.block]
		for cur := g.Cursor(); cur.Next(&req); {
			k := extend(&r.requests)
			result := extend(&block.Results)
			k.client = c
			k.result = result
			k.original = -1
			fresh := c.Admit(req.Number, g.Session, n, result)
			switch {
			case fresh && req.Retires() && e.clients.MayRetire(c):
				k.retires = true
			case fresh && req.Kind == request.KindOperation:
				k.operation = true
				r.batch.Ops = append(r.batch.Ops, statemachine.Op{Client: c.Name(), Number: req.Number, Data: req.Op})
			case fresh && req.Kind == request.KindConfig && e.cfg.Limits.Signed:
				op, err := request.ParseConfigOp(req.Op)
				if err != nil {
					panic(fmt.Sprintf("execution: %v (a bug: please report it)", err)) // It was validated with the batch.
				}
				k.config, k.signer = &op, (*publicKey)(g.Signer())
			case fresh: // Requests of this kind are not served, but the number is used up.
				result.Status = request.StatusRejected
			case result.Status == request.StatusOK && result.N == n:
				k.original = c.IndexInBatch(req.Number)
			}
			if fresh {
				c.MarkExecuted(req.Number, n, g.Session, result.Status, len(r.requests)-1)
			}
			if g.Origin != 0 || len(req.ReplyURL) > 0 {
				block.Singles = append(block.Singles, Single{
					Result: len(block.Results) - 1, Origin: g.Origin,
					URL: req.ReplyURL, Op: req.Op, ClientTime: req.ClientTime, Executed: k.operation,
				})
			}
		}
	}
}

// applyOperations passes the due timers and all operations of the batch to the application in one call.
func (e *Engine) applyOperations(x *consensus.Exec, out *Output) {
	r := &e.run
	out.Fired = e.takeDueTimers(x.TimeUS, len(r.batch.Ops))
	if len(r.batch.Ops) == 0 && len(out.Fired) == 0 {
		return
	}
	r.batch.Timers = out.Fired
	r.batch.N = x.N
	r.batch.TimeUS = x.TimeUS
	r.batch.Seed = x.Digest
	r.batch.Version = e.cfg.AppVersion
	st := e.appState()
	st.applying, st.events, r.events.cluster = true, &r.events, e.cfg.Cluster
	e.watch.start()
	e.sm.Apply(&r.batch, st, &r.results)
	if got, want := r.results.Len(), len(r.batch.Ops); got != want {
		panic(fmt.Sprintf("execution: the application gave %d results for %d operations of batch %d", got, want, x.N))
	}
}

// storeResults executes the administrative operations, and stores all results in the client table and the blocks.
func (e *Engine) storeResults(x *consensus.Exec, entry *LogEntry, out *Output) {
	r := &e.run
	entry.outcomes = make([]byte, len(r.requests))
	next := 0
	for i := range r.requests {
		k := &r.requests[i]
		switch {
		case k.client == nil: // The request's group was skipped.
			entry.outcomes[i] = archive.Outcome(request.StatusRejected, false)
			continue
		case k.operation:
			k.result.Value = r.results.Get(next)
			next++
		case k.config != nil:
			e.watch.start()
			k.result.Value = []byte(e.administer(k.config, *k.signer, x, out))
			e.charge(k.client.Name(), 1, 0)
		case k.retires:
			k.result.Value = []byte(e.clients.Retire(k.client))
		case k.original >= 0:
			*k.result = *r.requests[k.original].result
		}
		// The history does not list a retirement as executed, because its readers would mistake it for an operation that
		// the application has seen.
		executed := k.operation || k.config != nil
		if executed || k.retires {
			e.clients.StoreResult(k.client, k.result.Number, k.result.Value)
		}
		entry.outcomes[i] = archive.Outcome(k.result.Status, executed)
	}
	e.executed += uint64(next)
}
