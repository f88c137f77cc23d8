// Package etcd is the application behind `state_machine: etcd`: a key-value store with etcd's revisions,
// transactions, compaction and leases. Package op defines its operations, and etcd-encoding.md its state.
//
// Every change to a key belongs to a record in the replicated state, stored under its position. Records never
// change, so they serve both as the versions of the keys and as the log of events that watches read. A compaction only
// advances the compacted revision. A background sweep later removes the records that no read can reach, a few in each
// batch.
//
// The ordered index of the keys, and the keys and deadlines of the leases, are caches that Restored rebuilds. Their
// contents are determined by the state, and results never depend on their internal layout.
package etcd

import (
	"math"
	"slices"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A replica executes on one goroutine, and a long batch delays every client or even causes a view change. The
// application therefore counts its work, in units of roughly 100 ns in a store of a million keys. Once a batch has used
// batchWork units, its remaining operations get op.ErrAgain. The limits in package op bound the work of the operation
// that exceeds the budget. All these numbers are part of the rules, because they affect results.
const (
	batchWork = 250_000

	visitCost    = 1  // visiting a key in the index
	getCost      = 12 // reading a record, or looking up a key
	writeCost    = 40 // adding or removing a record, together with its entry in the index
	bytesPerUnit = 32 // copying, comparing or hashing data

	// batchKeepAlives is the number of keep-alives that a batch executes regardless of its other work, so that a flood of
	// other work cannot make leases expire.
	batchKeepAlives = 4096

	// From version 3 of the rules on, each name may do nameWork even after others have used up the budget, until the batch
	// has reached maxBatchWork. If there are spaces, only their writers may.
	nameWork     = batchWork / 64
	maxBatchWork = 8 * batchWork
)

// An App is the etcd application of one replica. It is not safe for concurrent use.
type App struct {
	meta   meta
	index  index
	leases leases
	runs   runs
	past   past
	tenancy

	// These fields describe the batch that is being executed.
	work       int
	written    int // the number of records that the batch has added
	keepAlives int
	workOf     map[string]int // the work of each account, except for the current turn; see beginTurn
	turnBegan  int            // the value of work when that turn began
	simple     simpleWrites
	readBudget readBudget

	// These fields describe the operation that is being executed.
	serial   uint64   // distinguishes it from the other operations of this instance
	caller   string   // empty below version 3 of the rules
	standing standing // how the spaces list the caller
	account  string   // whose share of the batch the caller uses

	// These fields are scratch space, which saves allocations.
	op      op.Op
	reader  reader
	changes []change
	planned []usage
	page    pageMemory
	buf     []byte
	key     recordKey
}

// New returns an application with an empty store.
func New() statemachine.StateMachine {
	a := new(emptyApp())
	a.past.add(0, snapshot{readMeta: a.meta.readMeta})
	return a
}

func emptyApp() App {
	return App{meta: initialMeta, leases: newLeases(), runs: make(runs), workOf: make(map[string]int)}
}

// Apply implements statemachine.StateMachine. It revokes the leases that have expired, executes the operations, and
// then continues the sweep.
func (a *App) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	defer a.release()
	a.beginBatch(b, st)
	if !isPostponed(b, st) {
		a.expire(st)
	}

	// The work of expiring leases counts towards the batch, but towards no name.
	clear(a.workOf)
	a.turnBegan = a.work

	for i := range b.Ops {
		clientChanges := i == 0 || b.Ops[i].Client != b.Ops[i-1].Client
		if clientChanges && a.hasRulesV3() {
			a.beginTurn(b.Ops[i].Caller())
		}

		a.serial++
		result := a.execute(b.Ops[i].Data, st)

		sizeBefore := r.Size()
		r.Append(result.Append)
		a.work += (r.Size() - sizeBefore) / bytesPerUnit
	}

	a.sweep(st)
	a.saveMeta(st)
	a.schedule(st)
	a.past.add(b.N, a.snapshot(st))
}

// beginBatch resets the budgets, and brings the spaces and the lease clock up to date.
func (a *App) beginBatch(b *statemachine.Batch, st statemachine.State) {
	a.work = 0
	a.written = 0
	a.keepAlives = 0
	a.simple = simpleWrites{}
	a.leases.batch = b.N

	// The first batch reserves room for the metadata before its operations can use it up.
	if a.meta.timeUS == 0 {
		a.saveMeta(st)
	}

	a.loadSpaces(st)
	a.meta.advanceClock(b.TimeUS)
}

// beginTurn begins a series of operations from one client, and charges the previous series to its caller.
func (a *App) beginTurn(caller string) {
	a.workOf[a.account] += a.work - a.turnBegan
	a.turnBegan = a.work

	a.caller = caller
	a.standing = a.standingOf(caller)

	// An organisation must not get more of a batch by granting more names. No name has a slash.
	a.account = caller
	if a.standing.byName == nil && a.standing.byEnding != nil {
		a.account = "/" + rules.EndingOf(caller)
	}
}

// release drops the references to the last operation and the state, which an application must not retain.
func (a *App) release() {
	a.op = op.Op{}
	a.reader = reader{}
	a.page.reset()
}

// execute runs one ordered operation. The result may refer to the state, so it is valid only until the next write.
func (a *App) execute(data []byte, st statemachine.State) op.Result {
	if len(data) == 0 {
		return op.Result{Revision: a.meta.revision}
	}

	kind := op.KindOf(data)
	if !a.admit(kind) && !a.admitSimpleWrite(data) {
		return op.Result{Kind: kind, Error: op.ErrAgain, Revision: a.meta.revision}
	}

	a.work += visitCost + len(data)/bytesPerUnit
	o := &a.op
	if err := a.decode(data, a.hasRulesV3()); err != op.OK {
		a.work += min(len(data), op.MaxTxnEntries) // The decoder may have allocated this many requests.
		if o.Extended {
			a.work += min(len(data), op.MaxExtendedEntries)
		}
		return op.Result{Kind: kind, Error: err, Revision: a.meta.revision}
	}

	entries, depth := o.Request.Size()
	a.work += entries * (getCost + depth)

	if o.ReadOnly() {
		rd := a.newReader(st, a.snapshot(st))
		result := rd.answer(o)
		a.work += rd.work
		return result
	}

	result := op.Result{Kind: o.Kind, Error: o.Validate()}
	if result.Error == op.OK {
		result.Error = a.update(o, st, &result)
	}
	result.Revision = a.meta.revision
	explain(&result, o, a.meta.compacted)
	return result
}

// decode sets a.op. Below version 3 of the rules, it treats the encodings which that version added as malformed, as
// the releases that do not know them would.
func (a *App) decode(data []byte, rulesV3 bool) op.Error {
	if rulesV3 {
		return a.op.Decode(data)
	}
	if op.KindOf(data)&op.ExtendedBit != 0 {
		return op.ErrMalformed
	}

	err := a.op.Decode(data)
	if a.op.SentUS != 0 || a.op.LookAhead {
		return op.ErrMalformed
	}
	return err
}

// explain adds the details of the error, if any, with which o has failed.
func explain(result *op.Result, o *op.Op, compacted int64) {
	switch result.Error {
	case op.ErrCompacted:
		result.Compacted = compacted
	case op.ErrUnfinished:
		for _, c := range o.Request.RangeCompares() {
			result.Checked = append(result.Checked, c.Checked)
		}
	}
}

// admit reports whether the batch has time for another operation of the given kind.
func (a *App) admit(kind op.Kind) bool {
	if kind == op.KindKeepAlive && a.keepAlives < batchKeepAlives {
		a.keepAlives++
		return true
	}
	if a.work < batchWork {
		return true
	}

	// Without a share of its own, a quiet name could be shut out of every batch by a busy one.
	callerWork := a.workOf[a.account] + a.work - a.turnBegan
	return a.mayExceedBudget() && a.work < maxBatchWork && callerWork < nameWork
}

// mayExceedBudget reports whether the caller is entitled to any work beyond batchWork.
func (a *App) mayExceedBudget() bool {
	return a.hasRulesV3() && (len(a.spaces) == 0 || a.standing.writes())
}

// update executes a valid operation that changes the store or looks up leases.
func (a *App) update(o *op.Op, st statemachine.State, result *op.Result) op.Error {
	if !a.permits(o) {
		return op.ErrPermissionDenied
	}

	switch o.Kind {
	case op.KindRequest:
		return a.write(&o.Request, st, &result.Response)
	case op.KindCompact:
		return a.compact(o.Revision)
	case op.KindRaise:
		return a.raise(o.Revision, st)
	case op.KindGrant:
		result.TTL = max(o.TTL, op.MinTTL)
		return a.grant(o.Lease, result.TTL, o.SentUS, st)
	case op.KindRevoke:
		return a.revoke(a.leases.get(o.Lease), st)
	case op.KindKeepAlive:
		result.TTL = a.keepAlive(o.Lease, o.SentUS, st)
	case op.KindTimeToLive:
		return a.describeLease(o.Lease, o.WithKeys, a.meta.clockUS, result)
	case op.KindLeases:
		a.listLeases(o.Lease, a.hasRulesV3(), result)
	}
	return op.OK
}

// Read implements statemachine.Reader.
func (a *App) Read(data []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	return a.read(data, st, latest, a.snapshot(st), b)
}

// ReadAt implements statemachine.PastReader. It cannot answer for batches that precede the last call of Restored.
func (a *App) ReadAt(n uint64, data []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	then, ok := a.past.at(n)
	if !ok {
		return b, false
	}

	// The limit and the rules change between calls of Apply, so their values at batch n may not be known. The status
	// reports the limit, and the rules determine the order in which leases are listed.
	kind := op.KindOf(data) &^ op.ExtendedBit
	_, limit := statemachine.Size(st)
	if kind == op.KindStatus && limit != then.limit {
		return b, false
	}
	if kind == op.KindLeases && !then.rulesV3 {
		return b, false
	}

	return a.read(data, st, n, then, b)
}

// ContinueRead lets a replica take the steps of a long read. See op.ContinueRead.
func (*App) ContinueRead(step, joined, result []byte) (next, all []byte) {
	return op.ContinueRead(step, joined, result)
}

// IsBulkRead lets a replica put other reads of the same name first. Unlike the other methods, it may be called from any
// goroutine. See op.IsBulkRead.
func (*App) IsBulkRead(data []byte) bool { return op.IsBulkRead(data) }

// latest stands for the last batch that was executed.
const latest = math.MaxUint64

// read answers as of the end of batch n, which at describes.
func (a *App) read(data []byte, st statemachine.View, n uint64, at snapshot, b []byte) ([]byte, bool) {
	defer a.release()

	// The rules may have been raised since the last batch, so the cached generation could be out of date.
	_, generation := statemachine.SpacesOf(st)
	rulesV3 := impliesRulesV3(generation)
	if a.decode(data, rulesV3) != op.OK {
		return b, false
	}

	o := &a.op
	if o.LooksUpLeases() && a.leases.unchangedSince(n, o) {
		result := a.lookUp(o, at, rulesV3)
		return result.Append(b), true
	}
	if !o.ReadOnly() {
		return b, false
	}

	rd := a.newReader(st, at)
	allowed := rd.left.bytes
	result := rd.answer(o)
	if rd.unanswerable {
		return b, false
	}

	if o.Kind == op.KindPage { // Growing step by step would allocate five times as much.
		b = slices.Grow(b, max(allowed-rd.left.bytes, 0))
	}
	return result.Append(b), true
}

// snapshot describes the store as it is now.
func (a *App) snapshot(st statemachine.View) snapshot {
	return snapshot{
		readMeta:  a.meta.readMeta,
		occupancy: occupancyOf(st),
		clockUS:   a.meta.clockUS,
		rulesV3:   a.hasRulesV3(),
	}
}
