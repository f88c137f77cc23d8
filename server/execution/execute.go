package execution

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Output is the result of a batch. All of it but Executed and State is valid until the next batch.
type Output struct {
	Executed consensus.Executed
	Blocks   []Block         // one per (client, session), in order of first appearance
	Grants   []request.Grant // that were made or revoked
	NewIDs   []string        // names, each as often as it used a new client id
	GoneIDs  []string        // names, each as often as one of its client ids was evicted
	State    *message.State  // of a checkpoint whose digest is complete now, or nil
}

// Block has the outcomes of one (client, session) in one batch.
type Block struct {
	Client  string
	Session uint64
	Results []request.Result // in batch order
	Digest  crypto.Digest
	Singles []Single // by rising Result
}

// Single is a reply that does not go to the session's streams alone.
type Single struct {
	Result     int    // in Results
	Origin     uint16 // replica that admitted the request, plus one; 0: none
	URL, Op    []byte // alias the batch
	ClientTime uint64
	Executed   bool // by this batch, not before
}

// Execute executes one batch, the one after the last. A checkpoint that the batch asks for is
// digested beside later batches, or by Advance.
func (e *Engine) Execute(x *consensus.Exec) *Output {
	if x.N != e.lastN+1 {
		panic(fmt.Sprintf("execution: batch %d after %d (a bug: please report it)", x.N, e.lastN))
	}
	e.lastN = x.N
	e.releaseBelow(x.Stable)
	e.run.reset()
	e.out = Output{Executed: consensus.Executed{N: x.N}, Blocks: e.out.Blocks[:0]}
	out := &e.out
	entry := &LogEntry{Digest: x.Digest, View: x.View, TimeUS: x.TimeUS, Header: message.Header{Epoch: x.Epoch, N: x.N}}
	if x.Batch != nil {
		entry.Header, entry.batch = x.Batch.Header, x.Batch
		e.executeBatch(x, out, entry)
		if x.Batch.Header.Count > 0 {
			e.lastTimeUS = x.TimeUS
		}
	}
	out.Executed.Next = e.epochs.next
	out.NewIDs, e.clients.grants.newIDs = e.clients.grants.newIDs, nil
	e.appendHistory(x, out.Blocks)
	e.history.add(entry)
	if x.Checkpoint {
		out.State = e.finishCheckpoint()
		e.beginCheckpoint(x)
	} else if e.hashing != nil {
		out.State = e.advanceDigest(e.hashPiece)
	}
	e.endEpoch(x.N)
	if e.saver != nil {
		out.State = e.saver.afterBatch(x, out.State)
	}
	return out
}

// appendHistory adds the batch's leaf to the history tree.
func (e *Engine) appendHistory(x *consensus.Exec, blocks []Block) {
	leaves := make([]crypto.Digest, len(blocks))
	for i := range blocks {
		leaves[i] = request.ResultLeaf(e.cfg.Cluster, []byte(blocks[i].Client), blocks[i].Session, blocks[i].Digest)
	}
	results := e.cfg.Cluster.MerkleRoot(leaves)
	var buf [128]byte
	b := crypto.AppendU64(buf[:0], x.Epoch)
	b = crypto.AppendU64(b, x.N)
	b = append(b, x.Digest[:]...)
	b = crypto.AppendU64(b, uint64(x.TimeUS))
	b = append(b, results[:]...)
	e.frontier.Append(e.cfg.Cluster, e.cfg.Cluster.Hash(crypto.TagLeaf, b))
}

// batchRun is the batch that is being executed. Each batch uses the memory of the one before.
type batchRun struct {
	clients  []*client // whose requests it has, each once
	requests []batchRequest
	batch    statemachine.Batch
	state    appState
	results  statemachine.Results
	outcomes []request.Result // of all requests, block by block
	blocks   map[blockKey]int // index in Output.Blocks
	counts   []int            // requests by block
	groups   []batchGroup     // by group of the batch
	hasher   request.BlockHasher
}

// batchRequest is one request of the batch.
type batchRequest struct {
	client    *client
	result    *request.Result   // its outcome, in a block
	operation bool              // the application executes it
	config    *request.ConfigOp // of an administrator, or nil
	signer    *publicKey        // of config
	original  int               // index of the same request earlier in the batch, -1: none
}

// batchGroup is one group of the batch.
type batchGroup struct {
	block  int     // in Output.Blocks; -1: it is skipped
	client *client // nil: it is new
}

type blockKey struct {
	client  string
	session uint64
}

func (r *batchRun) reset() {
	r.clients, r.requests, r.groups = emptied(r.clients), emptied(r.requests), emptied(r.groups)
	r.batch.Ops, r.outcomes, r.counts = emptied(r.batch.Ops), emptied(r.outcomes), r.counts[:0]
	clear(r.blocks)
	r.results.Reset()
}

// emptied returns a list without its elements, which its memory does not retain.
func emptied[T any](list []T) []T {
	clear(list)
	return list[:0]
}

// extend adds an element to a list that has room, to be filled in place. It is zero, since the list was emptied.
func extend[T any](list *[]T) *T {
	*list = (*list)[:len(*list)+1]
	return &(*list)[len(*list)-1]
}

// takeFirst removes the first element of a list, whose memory does not retain it.
func takeFirst[T any](list *[]T) T {
	x := (*list)[0]
	clear((*list)[:1])
	*list = (*list)[1:]
	return x
}

func (e *Engine) executeBatch(x *consensus.Exec, out *Output, entry *LogEntry) {
	if err := e.CheckVersions(); err != nil { // Hosts do not enter such an epoch.
		panic(fmt.Sprintf("execution: batch %d must not be executed: %v", x.N, err))
	}
	out.Executed.Skipped = e.takeRejoins(x)
	if e.cfg.Limits.Signed {
		out.Executed.Skipped = e.authorizeBatch(x.Batch) // among them those to rejoin, which are no client's
	}
	e.makeBlocks(x.Batch, out)
	e.admitRequests(x.Batch, x.N, out)
	e.applyOperations(x)
	e.storeResults(x, entry, out)
	e.clients.saveRegister(x.N)
	if e.cfg.Limits.Signed {
		out.GoneIDs = e.clients.uncountEvicted()
	}
	for i := range out.Blocks {
		b := &out.Blocks[i]
		e.run.hasher.Reset(e.cfg.Cluster)
		for j := range b.Results {
			e.run.hasher.Add(b.Session, &b.Results[j])
		}
		b.Digest = e.run.hasher.Sum()
	}
	out.Executed.Windows = e.clients.windowsOf(e.run.clients, e.clients.evicted)
	e.clients.evicted = emptied(e.clients.evicted)
}

// makeBlocks makes an empty block with enough room for each (client, session) of the batch.
func (e *Engine) makeBlocks(b *message.Batch, out *Output) {
	r := &e.run
	for i := range b.Groups {
		g := &b.Groups[i]
		if _, skipped := slices.BinarySearch(out.Executed.Skipped, i); skipped {
			r.groups = append(r.groups, batchGroup{block: -1})
			continue
		}
		c := e.clients.find(g.Client)
		at, ok := r.blocks[blockKey{string(g.Client), g.Session}]
		if !ok {
			at = len(out.Blocks)
			var name string
			if c != nil {
				name = c.name // no copy
			} else {
				name = string(g.Client)
			}
			out.Blocks = append(out.Blocks, Block{Client: name, Session: g.Session})
			r.blocks[blockKey{name, g.Session}] = at
			r.counts = append(r.counts, 0)
		}
		r.groups = append(r.groups, batchGroup{at, c})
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

// admitRequests decides for each request, in order, whether it is executed. It marks the
// number at once, so that a repetition in the same batch is not.
//
// A repetition has the outcome that is stored when its turn comes. If the original is in the
// same batch, it has the whole result, even if the table keeps only a tombstone.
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
		c := e.clients.open(g.Client, at.client, n)
		if c.reported != n {
			c.reported = n
			r.clients = append(r.clients, c)
		}
		block := &out.Blocks[at.block]
		for cur := g.Cursor(); cur.Next(&req); {
			k, result := extend(&r.requests), extend(&block.Results)
			k.client, k.result, k.original = c, result, -1
			fresh := c.admit(req.Number, g.Session, n, result)
			switch {
			case fresh && req.Kind == request.KindOperation:
				k.operation = true
				r.batch.Ops = append(r.batch.Ops, statemachine.Op{Client: c.name, Number: req.Number, Data: req.Op})
			case fresh && req.Kind == request.KindConfig && e.cfg.Limits.Signed:
				op, err := request.ParseConfigOp(req.Op)
				if err != nil {
					panic(fmt.Sprintf("execution: %v (a bug: please report it)", err)) // it was checked with the batch
				}
				k.config, k.signer = &op, (*publicKey)(g.Signer())
			case fresh: // nothing of this kind is served: the number is used up
				result.Status = request.StatusRejected
			case result.Status == request.StatusOK && result.N == n:
				k.original = int(c.reply(req.Number).at)
			}
			if fresh {
				c.markExecuted(req.Number, n, g.Session, result.Status, len(r.requests)-1)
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

// applyOperations passes all operations of the batch to the application in one call.
func (e *Engine) applyOperations(x *consensus.Exec) {
	r := &e.run
	if len(r.batch.Ops) == 0 {
		return
	}
	r.batch.N, r.batch.TimeUS, r.batch.Seed, r.batch.Version = x.N, x.TimeUS, x.Digest, e.cfg.AppVersion
	e.sm.Apply(&r.batch, e.appState(), &r.results)
	if got, want := r.results.Len(), len(r.batch.Ops); got != want {
		panic(fmt.Sprintf("execution: the application gave %d results for %d operations of batch %d", got, want, x.N))
	}
}

// storeResults puts the results into the client table and the blocks.
func (e *Engine) storeResults(x *consensus.Exec, entry *LogEntry, out *Output) {
	r := &e.run
	entry.outcomes = make([]byte, len(r.requests))
	next := 0
	for i := range r.requests {
		k := &r.requests[i]
		switch {
		case k.client == nil: // skipped
			entry.outcomes[i] = outcomeOf(request.StatusRejected, false)
			continue
		case k.operation:
			k.result.Value = r.results.Get(next)
			next++
		case k.config != nil:
			k.result.Value = []byte(e.administer(k.config, *k.signer, x, out))
		case k.original >= 0:
			*k.result = *r.requests[k.original].result
		}
		executed := k.operation || k.config != nil
		if executed {
			e.clients.storeResult(k.client, k.result.Number, k.result.Value)
		}
		entry.outcomes[i] = outcomeOf(k.result.Status, executed)
	}
	e.executed += uint64(next)
}
