package execution

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/keytable"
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
	Waits    []request.Wait       // the long waits that clients report in the requests that were executed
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
// If timers have advanced the agreed time, Execute corrects exec.TimeUS.
func (e *Engine) Execute(exec *consensus.Exec) *Output {
	if exec.N != e.lastN+1 {
		panic(fmt.Sprintf("execution: asked to execute batch %d after batch %d (a bug: please report it)", exec.N, e.lastN))
	}

	e.lastN = exec.N
	e.releaseBelow(exec.Stable)
	e.run.reset()
	e.beginChanges(exec.N)
	e.out = Output{Executed: consensus.Executed{N: exec.N}, Blocks: e.out.Blocks[:0]}
	out := &e.out

	advances := e.settleTime(exec)
	entry := &LogEntry{
		Header: message.Header{Epoch: exec.Epoch, N: exec.N},
		Digest: exec.Digest,
		View:   exec.View,
		TimeUS: exec.TimeUS,
	}
	entry.null = exec.Batch == nil
	if !entry.null {
		entry.Header = exec.Batch.Header
		entry.batch = exec.Batch
		e.executeBatch(exec, out, entry)
	}

	// A null batch leaves the agreed time alone, and so does an empty one unless a wake-up was due; see wakeUS.
	if advances {
		e.lastTimeUS = exec.TimeUS
	}

	out.Executed.Next = e.epochs.next
	out.NewIDs = e.clients.TakeNewIDs()

	// The outputs are recorded first, because the batch's leaf in the history tree may cover them.
	e.recordOutputs(entry, out)
	e.appendHistory(exec, entry, out.Blocks)
	e.history.add(entry)

	// Only one digest can be in progress, so a new checkpoint first completes its predecessor's. The state that is
	// reported here is therefore never that of this batch.
	if exec.Checkpoint {
		out.State = e.finishCheckpoint()
		e.beginCheckpoint(exec)
	} else if e.hashing != nil {
		out.State = e.advanceDigest(e.hashPiece)
	}

	// An epoch ends only after its last checkpoint has been taken. That state must name both epochs, because its
	// certificate is the proof that the next one began.
	e.endEpoch(exec.N)
	out.Executed.WakeUS = e.wakeUS()
	out.Executed.Fired = len(out.Fired) > 0
	out.Executed.Clock = e.clock()
	e.describeTimers(&out.Executed.Timers)

	// The saver may hold the checkpoint back until the disk could restore it, or release one that it has held back.
	if e.saver != nil {
		e.saver.bytes += int(entry.diskSize())
		out.State = e.saver.afterBatch(exec, out.State)
	}

	return out
}

// batchRun holds the working memory for the batch being executed. It is reused from one batch to the next.
type batchRun struct {
	requests []batchRequest
	batch    statemachine.Batch
	reads    []statemachine.Op // the ordered reads, which applyOperations appends to batch.Ops
	state    appState
	host     programHost
	results  statemachine.Results
	events   eventBuffer
	outcomes []request.Result // the outcomes of all requests, arranged block by block
	blocks   map[blockKey]int // the index of each block in Output.Blocks
	counts   []int            // the number of requests in each block
	groups   []batchGroup     // one element for each group of the batch
	hasher   request.BlockHasher
	wallUS   int64 // the time on the proposer's clock
	deploys  bool  // whether the batch tries a new program

	shares map[string]int // the result of usedShares, or nil until it is needed
}

// batchRequest is one request of the batch.
type batchRequest struct {
	client    *clienttable.Client // nil if the request's group is skipped
	result    *request.Result     // the request's outcome, which is part of a block
	operation bool                // whether the application executes the request
	read      bool                // whether the request is a read that is answered now
	retires   bool                // whether the request retires its client id
	config    *request.ConfigOp   // the administrative operation to execute, or nil
	retention []byte              // the operation on a retention to execute, or nil
	signer    *publicKey          // the key that signed config, retention, or a program's operation
	verdict   idempotency.Verdict // what the request's idempotency key has decided, if it has one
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
	r.requests = emptied(r.requests)
	r.groups = emptied(r.groups)
	r.batch.Ops = emptied(r.batch.Ops)
	r.batch.Timers = nil
	r.reads = emptied(r.reads)
	r.outcomes = emptied(r.outcomes)
	r.counts = r.counts[:0]
	clear(r.blocks)
	r.results.Reset()
	r.deploys = false
	r.shares = nil
}

// writes returns the number of operations in r.batch, without the reads that follow them.
func (r *batchRun) writes() int { return len(r.batch.Ops) - len(r.reads) }

// applies reports whether r.batch calls the application's Apply, and so may change its state.
func (r *batchRun) applies() bool { return r.writes() > 0 || len(r.batch.Timers) > 0 || r.deploys }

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

// executeBatch executes a batch other than the null batch, and fills in out and the outcomes in entry.
func (e *Engine) executeBatch(exec *consensus.Exec, out *Output, entry *LogEntry) {
	if err := e.CheckVersions(); err != nil { // The host must not enter an epoch that it does not support.
		panic(fmt.Sprintf("execution: batch %d must not be executed: %v", exec.N, err))
	}

	e.openTrail()
	e.openWrites()
	e.retireLeaver(exec)
	e.releaseUnusedIDs(exec.N, out)

	// Rights are checked before any request runs, so a grant or a revocation does not affect which groups of its own
	// batch are skipped.
	out.Executed.Skipped = e.takeRejoins(exec)
	if e.cfg.Limits.Signed {
		// This also skips the requests to rejoin, because no grant covers them.
		out.Executed.Skipped = e.clients.Authorize(exec.Batch, e.latestParams())
		out.Executed.OverQuota = e.clients.OverQuota(exec.Batch, out.Executed.Skipped, e.latestParams())
	}

	// The application gets all its operations in one call, so every request is admitted before the first one runs.
	e.makeBlocks(exec.Batch, out)
	e.keys.Begin(keytable.Batch{
		N: exec.N, TimeUS: exec.TimeUS, PreviousUS: e.lastTimeUS, Requests: int(exec.Batch.Header.Count),
	})
	e.admitRequests(exec.Batch, exec.N, out)
	e.applyOperations(exec, out)
	e.storeResults(exec, entry, out)
	e.keys.Commit()
	e.clients.NoteUse(exec.TimeUS)
	out.Executed.Windows, out.GoneIDs = e.clients.EndBatch(exec.N)

	for i := range out.Blocks {
		block := &out.Blocks[i]
		e.run.hasher.Reset(e.cfg.Cluster)
		for j := range block.Results {
			e.run.hasher.Add(block.Session, &block.Results[j])
		}
		block.Digest = e.run.hasher.Sum()
	}
}

// makeBlocks creates an empty block with enough capacity for each client and session in the batch.
func (e *Engine) makeBlocks(batch *message.Batch, out *Output) {
	run := &e.run
	for i := range batch.Groups {
		group := &batch.Groups[i]
		if _, skipped := slices.BinarySearch(out.Executed.Skipped, i); skipped {
			run.groups = append(run.groups, batchGroup{block: -1})
			continue
		}

		client := e.clients.Find(group.Client)
		index, ok := run.blocks[blockKey{client: string(group.Client), session: group.Session}]
		if !ok {
			index = len(out.Blocks)
			var name string
			if client != nil {
				name = client.Name() // Reuse the string to avoid an allocation.
			} else {
				name = string(group.Client)
			}
			out.Blocks = append(out.Blocks, Block{Client: name, Session: group.Session})
			run.blocks[blockKey{client: name, session: group.Session}] = index
			run.counts = append(run.counts, 0)
		}

		run.groups = append(run.groups, batchGroup{block: index, client: client})
		run.counts[index] += group.Count
	}

	// The blocks share one array of outcomes. All capacity is reserved now, because admitRequests keeps pointers into
	// that array, and extend cannot grow a list.
	count := int(batch.Header.Count)
	run.outcomes = slices.Grow(run.outcomes, count)[:count]
	start := 0
	for i, n := range run.counts {
		out.Blocks[i].Results = run.outcomes[start : start : start+n]
		start += n
	}
	run.requests = slices.Grow(run.requests, count)
}

// admitRequests decides, for each request in order, whether to execute it. It marks the request's number as executed
// straight away, so that a duplicate later in the same batch is not executed again.
//
// A duplicate gets the outcome that is stored when its turn comes. If the original is in the same batch, the
// duplicate gets the full result, even if the table keeps only a tombstone.
func (e *Engine) admitRequests(batch *message.Batch, n uint64, out *Output) {
	run := &e.run
	var req request.Request
	for i := range batch.Groups {
		group := &batch.Groups[i]
		placed := &run.groups[i]
		if placed.block < 0 {
			// Skipped requests keep their places, because the history has an outcome for every request of the batch.
			run.requests = append(run.requests, make([]batchRequest, group.Count)...)
			continue
		}

		client := e.clients.Open(group, placed.client, n)
		block := &out.Blocks[placed.block]
		for cur := group.Cursor(); cur.Next(&req); {
			item := extend(&run.requests)
			result := extend(&block.Results)
			item.client = client
			item.result = result
			item.original = -1

			fresh := client.Admit(req.Number, group.Session, n, result)
			switch {
			case fresh && req.Retires() && e.clients.MayRetire(client):
				item.retires = true
			case fresh && e.concernsRetention(&req):
				item.retention = req.Op
				if e.cfg.Limits.Signed {
					item.signer = (*publicKey)(group.Signer())
				}
			case fresh && req.Key != nil && !e.admitKey(item, group, req):
				result.Status = request.StatusRejected
			case fresh && req.Kind == request.KindOperation:
				item.operation = true
				run.batch.Ops = append(run.batch.Ops, e.operationOf(item, group, &req))
			case fresh && req.Kind == request.KindRead && e.cfg.RulesVersion >= rules.OrderedReadsSince:
				item.read = true
				run.reads = append(run.reads, e.operationOf(item, group, &req))
			case fresh && req.Kind == request.KindConfig && e.cfg.Limits.Signed:
				op, err := request.ParseConfigOp(req.Op)
				if err != nil {
					panic(fmt.Sprintf("execution: %v (a bug: please report it)", err)) // It was validated with the batch.
				}
				item.config = &op
				item.signer = (*publicKey)(group.Signer())
			case fresh: // Requests of this kind are not served, but the number is used up.
				result.Status = request.StatusRejected
			case result.Status == request.StatusOK && result.N == n:
				// The original is in this batch, so it has no result yet. storeResults copies the result once there is
				// one.
				item.original = client.IndexInBatch(req.Number)
			}

			if fresh {
				client.MarkExecuted(req.Number, n, group.Session, result.Status, len(run.requests)-1)
				if took, ok := request.DecodeWait(req.ClientTime); ok {
					out.Waits = append(out.Waits, request.Wait{Client: block.Client, Took: took})
				}
			}

			if group.Origin != 0 || len(req.ReplyURL) > 0 {
				block.Singles = append(block.Singles, Single{
					Result: len(block.Results) - 1, Origin: group.Origin,
					URL: req.ReplyURL, Op: req.Op, ClientTime: req.ClientTime, Executed: item.operation || item.read,
				})
			}
		}
	}
}

// operationOf returns a request as the application sees it, and notes its signer if a program may ask for that.
func (e *Engine) operationOf(item *batchRequest, group *request.GroupView, req *request.Request) statemachine.Op {
	if e.cfg.Limits.Programs && e.cfg.Limits.Signed {
		item.signer = (*publicKey)(group.Signer())
	}
	return statemachine.Op{Client: item.client.Name(), Number: req.Number, Data: req.Op}
}

// applyOperations passes the due timers and all operations of the batch to the application in one call, and then has
// the reads answered.
func (e *Engine) applyOperations(exec *consensus.Exec, out *Output) {
	run := &e.run
	out.Fired = e.takeDueTimers(exec, len(run.batch.Ops))
	run.batch.Ops = append(run.batch.Ops, run.reads...)
	run.deploys = e.wantsProgram()
	if len(run.batch.Ops) == 0 && len(out.Fired) == 0 && !run.deploys {
		return
	}

	run.batch.Timers = out.Fired
	run.batch.N = exec.N
	run.batch.TimeUS = exec.TimeUS
	run.batch.Seed = exec.Digest
	run.batch.Version = e.cfg.AppVersion

	st := e.appState()
	st.applying = true
	st.events = &run.events
	run.events.cluster = e.cfg.Cluster

	e.applyMeasured(st)

	// A program that stayed wanted would keep an idle cluster ordering batches for ever.
	if run.deploys && e.wantsProgram() {
		st.Conclude(rules.NotConcluded.With())
	}

	// Results are matched with operations by position, so a wrong count could give a client somebody else's result.
	if got, want := run.results.Len(), len(run.batch.Ops); got != want {
		panic(fmt.Sprintf("execution: the application gave %d results for %d operations of batch %d", got, want, exec.N))
	}
}

// storeResults executes the administrative operations, and stores all results in the client table and the blocks.
func (e *Engine) storeResults(exec *consensus.Exec, entry *LogEntry, out *Output) {
	run := &e.run
	entry.outcomes = make([]byte, len(run.requests))

	operations := 0
	reads := 0
	for i := range run.requests {
		item := &run.requests[i]
		switch {
		case item.client == nil: // The request's group was skipped.
			entry.outcomes[i] = archive.Outcome(request.StatusRejected, false)
			continue
		case item.operation:
			item.result.Value = run.results.Get(operations)
			operations++
		case item.read:
			item.result.Value = run.results.Get(run.writes() + reads)
			reads++
		case item.config != nil:
			e.watch.start()
			item.result.Value = []byte(e.administer(item.config, *item.signer, exec, out))
			e.charge(item.client.Name(), 1, 0)
		case item.retires:
			item.result.Value = []byte(e.clients.Retire(item.client))
		case item.retention != nil:
			item.result.Value = []byte(resultOf(e.executeRetention(item, exec.TimeUS)))
		case item.original >= 0:
			*item.result = *run.requests[item.original].result
		}

		// The history does not list a retirement or an operation on a retention as executed, because its readers would
		// mistake it for an operation that the application has seen.
		executed := item.operation || item.read || item.config != nil
		if executed || item.retires || item.retention != nil {
			e.clients.StoreResult(item.client, item.result.Number, item.result.Value)
		}
		e.storeVerdict(item)
		entry.outcomes[i] = archive.Outcome(item.result.Status, executed)
	}

	e.executed += uint64(operations)
}
