package replica

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/cputime"
	"github.com/pbft-go/pbft/server/internal/driver"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/gateway"
	"github.com/pbft-go/pbft/server/internal/search"
)

// executor runs driver.Executor in its own goroutine, the only one that uses the engine. Other goroutines queue tasks
// for it; mu guards queue and closed.
type executor struct {
	driver.Executor
	r *Replica

	began time.Time // began is the origin of clock.
	keyed bool      // keyed reports whether clients have keys. Otherwise names mean nothing.

	mu     sync.Mutex
	queue  *driver.Queue
	closed bool
	bell   wait.Bell
	idle   *time.Timer          // idle times the pauses in run.
	sizes  prometheus.Histogram // sizes records the number of requests in each executed batch.

	batchBegan   time.Time // batchBegan is when the batch in progress began.
	countedUntil time.Time // countedUntil is when the time spent on counting keys will have been made up for.

	feeds feeds // feeds tells followers how far execution has come.

	acts        actLog
	timers      timerWatch
	timeIsAhead bool // timeIsAhead is what watchTime has last logged.

	finder  *search.ReceiptFinder // finder searches the history for old requests.
	history historyTurns

	searches writeSearches

	lastBatch atomic.Int64   // lastBatch is the clock's reading when the latest batch began.
	upkeep    cputime.Budget // upkeep pays for the engine's own work, such as computing a checkpoint's digest.

	logged chan []consensus.Exec // logged receives the batches that the log held at start-up.

	// frames has a semaphore for each peer, which counts its queued state-transfer frames.
	frames []chan struct{}
	// stopped is closed by close.
	stopped chan struct{}
	// ticked is the last tick that was passed on. Only the event loop uses it.
	ticked  uint64
	ticking atomic.Bool
	// now is the latest tick of the event loop.
	now atomic.Uint64
}

// maxStateFrames is the number of state-transfer frames from one peer that may wait for the executor. Beyond that, the
// replica stops reading the peer's bulk stream.
const maxStateFrames = 2

func newExecutor(r *Replica, e *execution.Engine) *executor {
	n := len(r.config().Nodes)
	x := &executor{
		r: r, queue: driver.NewQueue(n, r.o.Index), bell: wait.NewBell(), idle: time.NewTimer(digestPause),
		sizes: newBatchSizes(), stopped: make(chan struct{}), logged: make(chan []consensus.Exec, 1),
		began: time.Now(), keyed: r.config().Signed(), history: newHistoryTurns(), upkeep: cputime.Budget{Share: upkeepShare},
	}
	x.Executor = driver.Executor{Engine: e, Out: (*outlet)(x), Self: r.o.Index, Replicas: n, Members: r.members(),
		MaxReply: r.config().MaxBatchBytes, Cluster: r.cluster}

	e.MeasureCosts(x.clock)
	x.finder = search.NewReceiptFinder(x.useHistory, x.busyUntil)
	x.searches.steps = cputime.NewScheduler(cputime.Limits{Share: writeSearchShare, WantedUntil: x.busyUntil})
	for range protocol.MaxReplicas {
		x.frames = append(x.frames, make(chan struct{}, maxStateFrames))
	}

	return x
}

// clock returns a monotonic time in microseconds.
func (x *executor) clock() int64 { return time.Since(x.began).Microseconds() }

// busyUntil returns the time until which further batches are expected. Any goroutine may call it.
func (x *executor) busyUntil() time.Time {
	return x.began.Add(time.Duration(x.lastBatch.Load())*time.Microsecond + busyPeriod)
}

// grow adapts the executor to a new epoch with n replicas, of which those in members vote.
func (x *executor) grow(n int, members []int) {
	x.mu.Lock()
	x.queue.Grow(n, x.Self)
	x.mu.Unlock()

	// The lock guards only the queue. The other fields belong to the executor's goroutine, so it sets them itself.
	maxReply := x.r.config().MaxBatchBytes
	x.do(func() {
		x.Replicas = n
		x.Members = members
		x.MaxReply = maxReply
	})
}

func (x *executor) execute(e *consensus.Exec) { x.put(driver.Task{Exec: *e}) }

// do queues one of the replica's own tasks. Unlike a query, it is never refused for lack of room.
func (x *executor) do(f func()) { x.put(driver.Task{Do: f}) }

func (x *executor) put(t driver.Task) {
	x.add(func() bool { x.queue.Put(t); return true })
}

// ask queues a query from a peer or from one of this replica's callers. It reports false if too many queries are
// waiting or the executor is closed.
func (x *executor) ask(from int, f func()) bool { return x.askFor(from, "", 0, f) }

// askFor is like ask, for a query that uses the share of a client's name. bytes is the amount of request data that the
// query keeps in memory.
func (x *executor) askFor(from int, name string, bytes int, f func()) bool {
	if !x.keyed {
		name = ""
	}
	return x.add(func() bool { return x.queue.AskFor(from, name, bytes, f) })
}

// askInBackground is like ask, for a page of a client's feed or a repeated answer to one of its requests.
func (x *executor) askInBackground(from int, client string, bytes int, f func()) bool {
	return x.askFor(from, cputime.Background+request.OwnerOf(client), bytes, f)
}

// askState queues a state-transfer query, or drops it if too many are waiting.
func (x *executor) askState(from int, f func()) {
	x.add(func() bool { return x.queue.AskState(from, f) })
}

// add calls put with the lock held, and wakes the executor if put reports that it queued something.
func (x *executor) add(put func() bool) bool {
	x.mu.Lock()
	ok := !x.closed && put()
	x.mu.Unlock()

	if ok {
		x.bell.Ring()
	}
	return ok
}

func (x *executor) close() {
	x.mu.Lock()
	if !x.closed {
		close(x.stopped)
	}
	x.closed = true
	x.mu.Unlock()

	x.bell.Ring()
}

// errStopping is returned for a query that cannot be served because the replica is stopping or overloaded.
var errStopping = errors.New("the replica is stopping or overloaded: ask again, or ask another one")

// waiting returns the number of waiting tasks, and how many of them are queries.
func (x *executor) waiting() (all, queries int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.queue.Waiting()
}

const (
	// digestPause is how long the executor waits for a task between two steps of computing a checkpoint's digest. It must
	// sleep rather than yield: while any goroutine is runnable, Go's scheduler polls the network only every 10 ms.
	digestPause = 100 * time.Microsecond
	// digestDelay replaces digestPause after a batch. While batches keep arriving, each one also advances the digest, and
	// doing more would take CPU time from the batches that follow.
	digestDelay = 5 * time.Millisecond
	// busyPeriod is how long after a batch more of them are expected.
	busyPeriod = 250 * time.Millisecond
	// upkeepShare is the reciprocal of the share of the time that the engine's own work gets during a busy period.
	upkeepShare = 8
	// restPause is how often the executor checks whether a resting name may go on.
	restPause = 5 * time.Millisecond
	// maxQueriesAtOnce is the number of queries that are answered before the digest gets a turn, so that an endless stream
	// of queries cannot hold up a checkpoint.
	maxQueriesAtOnce = 64
)

// start replays the log, and then runs the executor until it is closed.
func (x *executor) start() {
	defer x.close()
	defer x.r.reportPanic()
	x.replay()
	x.run()
}

// run performs the queued tasks, and does the engine's background work in the gaps between them. It returns once the
// executor is closed and no task is ready.
func (x *executor) run() {
	defer x.close() // also after a panic, so that no caller waits forever
	defer x.r.reportPanic()

	pause := digestPause
	answered := 0
	worked := time.Now() // when the last task other than a query ended
	x.feeds.advance(x.Engine)

	for now := worked; ; {
		x.mu.Lock()
		x.queue.SetTime(now.Sub(x.began).Microseconds())
		task, ok := x.queue.Next()
		_, resting := x.queue.Waiting()
		closed := x.closed
		x.mu.Unlock()

		switch {
		case ok:
			if task.Do != nil {
				task.Do()
			} else {
				x.batchBegan = now
				before := x.Engine.ExecutedRequests()

				// The copy lets the task stay on the stack, so that only batches allocate.
				x.Execute(new(task.Exec))
				x.r.waits.Executed(int(x.Engine.ExecutedRequests() - before))
				x.lastBatch.Store(now.Sub(x.began).Microseconds())
			}
			x.feeds.advance(x.Engine)

			// The queue needs each task's duration in order to share out the time between batches and queries, and
			// among the callers.
			began := now
			now = time.Now()
			x.mu.Lock()
			x.queue.SetTime(now.Sub(x.began).Microseconds())
			x.queue.Took(&task, int64(now.Sub(began)))
			x.mu.Unlock()

			if !task.Query {
				worked = now
				pause = digestDelay
				answered = 0
				continue
			}

			// While queries keep coming, the executor is never idle. Unless batches are advancing the digest, it must
			// get its turns here.
			answered++
			if answered%maxQueriesAtOnce == 0 && x.Engine.HasWork() && now.Sub(worked) > digestDelay {
				x.Advance()
			}
			continue
		case closed:
			return
		case x.Engine.HasWork():
			pause = x.advanceAfter(pause)
		case resting > 0:
			// Queries are waiting, but their names must rest. Nobody rings the bell when a rest ends.
			x.idle.Reset(restPause)
			select {
			case <-x.bell:
			case <-x.idle.C:
			}
		default:
			<-x.bell
		}

		now = time.Now()
	}
}

// advanceAfter does a step of background work unless a task arrives during the pause, and returns the next pause.
func (x *executor) advanceAfter(pause time.Duration) time.Duration {
	due := time.Now().Add(pause)
	x.idle.Reset(pause)
	select {
	case <-x.bell:
		x.idle.Stop()

		// Only the rest of the pause remains, or else occasional queries could put off the work for ever.
		return max(digestPause, time.Until(due))
	case <-x.idle.C:
	}

	began := x.clock()
	x.Advance()
	return x.payForUpkeep(began)
}

// payForUpkeep charges a step of background work that has just ended, and returns the pause that must follow it.
func (x *executor) payForUpkeep(began int64) time.Duration {
	now := x.clock()
	x.upkeep.Charge(began, now-began)

	// The pause leaves time for batches, so it can end once no more of them are expected.
	debt := time.Duration(x.upkeep.OverdrawnUntil()-now) * time.Microsecond
	return max(digestPause, min(debt, time.Until(x.busyUntil())))
}

// tick advances the clock for state transfer and triggers periodic disk work. Only the event loop calls it.
func (x *executor) tick(now uint64) {
	x.now.Store(now)

	// At most one tick is queued at a time, so that they do not pile up behind a slow batch.
	if now < x.ticked+driver.StateTicks || !x.ticking.CompareAndSwap(false, true) {
		return
	}
	x.ticked = now

	x.do(func() {
		x.ticking.Store(false)
		if d := x.r.disk; d != nil {
			// A certificate may have confirmed a held state, and in an idle cluster no batch would release it.
			d.proceed()
			if d.check.Swap(false) {
				x.Engine.CheckHistory()
			}
		}

		x.Tick(now)
		x.watchTime()
		x.watchTimers()

		// Old batches must not use up the space that the replica needs in order to keep running.
		if x.r.checkSpace() == nil {
			x.Refill()
		}
	})
}

// receiveState queues parts of a state or of the history that this replica is fetching. It blocks while too many of the
// peer's frames are waiting.
func (x *executor) receiveState(from message.ReplicaID, msgs []message.Message) {
	share := x.frames[from]
	select {
	case share <- struct{}{}:
	case <-x.stopped:
		return
	}

	queued := x.ask(int(from), func() {
		<-share
		for _, m := range msgs {
			if _, ok := m.(*message.HistoryAnswer); ok {
				x.ReceiveHistory(from, m, x.now.Load())
			} else {
				x.ReceiveState(from, m)
			}
		}
	})
	if !queued {
		<-share
	}
}

// outlet implements driver.Outlet.
type outlet executor

func (o *outlet) Input(in consensus.Input) {
	o.r.inbox.put(driver.Item{From: driver.FromSelf, Input: in})
}
func (o *outlet) View() uint64         { return o.r.view.Load() }
func (o *outlet) State(*message.State) {}
func (o *outlet) Dead() bool           { return false }

func (o *outlet) Send(to int, m message.Message) {
	if isFromState(m) && o.r.withheld() != nil {
		return
	}

	if r, ok := m.(*message.Reply); ok {
		o.r.lies.reply(r)
	}
	o.r.post(consensus.Send{To: to, Msg: m})
}

func (o *outlet) Answer(n, view uint64, b *execution.Block) {
	if o.r.withheld() != nil {
		return
	}

	o.r.lies.block(b)
	o.r.gateway.DeliverBlock(n, view, b)
}

func (o *outlet) Reply(m *message.Reply) {
	if o.r.withheld() != nil {
		return
	}

	o.r.lies.reply(m)
	o.r.gateway.DeliverReply(m)
	o.r.dissent.detector.Load().Reply(o.r.o.Index, o.r.epochNumber(), m)
}

func (o *outlet) Callback(c *driver.Callback) {
	if o.r.withheld() != nil {
		return
	}

	o.r.gateway.PostReply(gateway.Posting{
		View: c.View, Client: c.Client, Number: c.Result.Number, N: c.Result.N,
		URL: c.URL, ClientTime: c.Time, Op: c.Op, Result: c.Result,
	})
}

func (o *outlet) Executed(e *consensus.Exec, out *execution.Output) {
	o.r.trace.Executed(e.N)
	(*executor)(o).noteTimers(out)
	(*executor)(o).noteWaits(out)

	o.mu.Lock()
	o.queue.Executed(out.Executed.Costs)
	o.mu.Unlock()

	o.acts.write(o.r.log, out.Acts, !e.Answer)

	// The driver sends the batch's replies after this call. By then, their fingerprints must have been written, or
	// compared with those of an earlier run.
	if o.r.disk != nil {
		o.r.disk.executed(e, out.Blocks)
	}

	requests := uint32(0) // a null batch has no requests
	if e.Batch != nil {
		requests = e.Batch.Header.Count
	}
	o.sizes.Observe(float64(requests))
	for _, i := range out.Executed.Skipped {
		if _, rejoins := e.Batch.Groups[i].Rejoin(); !rejoins {
			o.r.skipped.Add(1)
		}
	}

	// The gateway must learn of new rights before the batch's replies, so that it can end a revoked key's streams at
	// exactly this batch.
	rightsChanged := len(out.Grants)+len(out.NewIDs)+len(out.GoneIDs)+len(out.Executed.Revoked) > 0
	if rightsChanged {
		o.r.auth.SetAdministration(o.Engine.Administration())
		o.r.auth.Change(e.N, out.Grants, out.NewIDs)
		o.r.auth.Release(out.GoneIDs)
		o.r.gateway.RightsChanged()
	}
}

func (o *outlet) Save(p *execution.PendingSave) { o.r.disk.save(p) }

func (o *outlet) Installed(s *execution.Installed) {
	if o.r.disk != nil && !s.Overtaken {
		o.r.disk.installed(s.State.N)
	}

	// The batches that the new state has skipped may have granted or revoked rights.
	(*executor)(o).replaceGrants()
}

func (o *outlet) StateRejected(from message.ReplicaID, why error) {
	o.r.falseState(int(from))
	o.r.log.Warn("refused a state from another replica", "peer", int(from), "err", why)
}
