package sim

import (
	"container/heap"
	"fmt"
	"math/rand/v2"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// clusterID is the id of every simulated cluster.
var clusterID = crypto.ClusterID{'s', 'i', 'm'}

// epochUS is the wall-clock time at the start of a run, in microseconds since 1970.
const epochUS = 1_700_000_000_000_000

// world is the state of one run. It owns the replicas, the clients, the network between them, the checkers,
// and a queue of future events.
//
// Everything that happens is an event: a function scheduled with at or after. run takes the earliest event
// from the queue, advances the clock to its time and calls it. Events with the same time run in the order in
// which they were scheduled. The clock stands still during an event, so work takes only as long as the delays
// drawn for it.
//
// A world and everything it owns belong to the goroutine that calls run, and need no locks. The one exception
// is stateFiles, which the database's own goroutines also use. Worlds share no mutable state, so several can
// run in parallel.
//
// A run must depend only on its seed (I24). All random numbers therefore come from generators derived from
// the seed, nothing depends on the real clock, and the order of map iteration must not affect the outcome. An
// extra draw from rnd changes all later draws, and with them what the seeds named by tests and mutations do.
// For that reason, many features have a random stream of their own.
type world struct {
	plan  *Plan
	lossy bool // lossy is a copy of Options.LoseBodies.

	partDigests []archive.Marks // partDigests holds the part digests of each executed batch, from batch 1 on.
	rnd         *rand.Rand
	now         int64 // now is the simulated time, in microseconds since the start.
	queue       queue
	count       uint64 // count is the number of events scheduled so far.
	done        bool

	keys         *keys
	epochs       epochs
	verifier     *verifier
	net          *network
	hosts        []*host
	clients      []*client
	clientByName map[string]*client
	liars        *Collusion
	check        *checker
	live         *liveness
	strain       strain
	trace        *tracer
	cover        Coverage

	deliveries int

	authority *authority // authority is nil if clients have no keys.

	// nextSettings, if set by a test, chooses the authority's next change. It returns now to change nothing.
	nextSettings func(now settings) settings

	hasty bool // hasty makes replicas leave their view on their own timers until the faults end.
}

func newWorld(p *Plan, o *Options) *world {
	w := &world{
		lossy: o.LoseBodies, plan: p, rnd: rand.New(rand.NewPCG(p.Seed, worldStream)),
		keys: &keys{
			cluster: clusterID, seed: p.Seed, signed: p.Limits.Signed,
			own: map[string][32]byte{}, owner: map[[32]byte]string{},
		}, clientByName: map[string]*client{}, cover: Coverage{},
		trace: &tracer{o.Trace},
	}
	w.hasty = p.Seed%4 == 2
	params := w.params()
	w.verifier = newVerifier(p, &params, w.keys, w.isClient)
	w.check = newChecker(w, o.Ignore)
	w.net = newNetwork(w)
	w.liars = &Collusion{w: w, versions: map[crypto.Digest]*message.ViewChange{}}

	for i := range p.slots() {
		w.hosts = append(w.hosts, newHost(w, i))
	}
	for _, l := range p.Liars {
		w.hosts[l.Replica].liar = newLiar(w, w.hosts[l.Replica], l.Behaviours)
	}
	for _, h := range w.hosts {
		if p.Durable && (h.liar == nil || h.liar.keepsDisk()) {
			h.disk = newDisk(h)
		}
	}

	for i := range p.Clients {
		c := newClient(w, i)
		w.clients = append(w.clients, c)
		w.clientByName[c.name] = c
	}

	w.live = newLiveness(w)
	w.strain.w = w
	return w
}

// isClient reports whether a client may submit requests.
func (w *world) isClient(client []byte) bool {
	return w.clientByName[string(client)] != nil || string(client) == puppet || w.plan.Limits.Signed
}

// at schedules f to run at time t, or at the current time if t is in the past.
func (w *world) at(t int64, f func()) {
	w.count++
	heap.Push(&w.queue, &event{at: max(t, w.now), seq: w.count, run: f})
}

// after schedules f to run d microseconds from now.
func (w *world) after(d int64, f func()) { w.at(w.now+d, f) }

// randomDelay draws a duration of at most d. Short durations are more likely than long ones.
func (w *world) randomDelay(d int64) int64 {
	if d <= 0 {
		return 0
	}
	x := w.rnd.Float64()
	return int64(x * x * float64(d))
}

// chance returns true with probability p.
func (w *world) chance(p float64) bool { return p > 0 && w.rnd.Float64() < p }

// run processes events until the liveness check ends the run, or too many invariants have been violated.
func (w *world) run() {
	defer w.close()

	for _, h := range w.hosts {
		switch {
		case h.id >= w.plan.N:
			// The spare replica may join later.
			h.down = true
			h.gone = true
		case w.plan.hits(LateStart, h.id):
			h.down = true
		default:
			h.start(w.plan.Fresh)
		}
	}

	for _, c := range w.clients {
		c.start()
	}
	if w.plan.Limits.Signed {
		w.authority = &authority{w: w, number: 1}
		w.authority.start()
	}
	w.startReaders()

	w.scheduleFaults()
	w.startRace()
	w.strain.start()
	w.exchangeProofs()
	w.at(livenessInterval, w.live.check)

	for !w.done && len(w.queue) > 0 {
		e := heap.Pop(&w.queue).(*event)
		w.now = e.at
		e.run()
	}

	if !w.done {
		w.check.fail("L1", "the simulation ran out of events")
	}
	w.check.checkUnchanged()
	w.check.checkRestarts()
}

// close closes the replicas' databases, which stops their goroutines.
func (w *world) close() {
	for _, h := range w.hosts {
		if h.disk != nil {
			h.disk.close()
		}
	}
}

// maxDeliveries is the number of messages after which a run is considered stuck. No run that makes progress
// needs that many.
const maxDeliveries = 4_000_000

// deliver hands a message to its receiver. epoch is the proof of the epoch in which it was sent, or nil for
// the first epoch.
func (w *world) deliver(from int, to *host, epoch *message.EpochStart, m message.Message) {
	w.deliveries++
	if w.deliveries == maxDeliveries {
		w.check.fail("L1", "the run did not finish within %d messages%s", maxDeliveries, w.describe())
		w.done = true
	}
	if to.admits(from, epoch) {
		to.receive(from, m)
	}
}

// describe describes the state of all replicas and clients, for reports.
func (w *world) describe() (s string) {
	for _, h := range w.hosts {
		if h.core == nil {
			continue
		}
		i := h.core.Info()
		i.Peers = nil // The peers are described on their own lines.
		s += fmt.Sprintf("\n  replica %d: lies=%t down=%t pauses=%d %+v", h.id, h.liar != nil, h.down, h.pauses, i)
	}
	for _, c := range w.clients {
		s += fmt.Sprintf("\n  client %d: %d requests to issue, view %d, waits for", c.index, c.remaining, c.view)
		for _, r := range c.outstanding {
			s += fmt.Sprintf(" #%d (resent %d times)", r.number, r.tries)
		}
	}
	return s
}

// must returns x, and panics if there is an error. It is for calls whose input the simulator has made itself.
func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}
