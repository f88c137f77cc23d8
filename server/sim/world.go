package sim

import (
	"container/heap"
	"fmt"
	"math/rand/v2"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/message"
)

// clusterID is the id of every simulated cluster.
var clusterID = crypto.ClusterID{'s', 'i', 'm'}

// epochUS is the wall clock at the start of a run.
const epochUS = 1_700_000_000_000_000

// world is one run: replicas, clients, the network between them, and a queue of events. One
// goroutine runs it, and all random numbers come from the seed.
type world struct {
	plan  *Plan
	lossy bool // Options.LoseBodies
	rnd   *rand.Rand
	now   int64
	queue queue
	count uint64 // of all events
	done  bool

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

	// nextSettings, if a test sets it, chooses the authority's changes. It returns now for none.
	nextSettings func(now settings) settings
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
	params := w.params()
	w.verifier = newVerifier(p, &params, w.keys, w.isClient)
	w.check = newChecker(w, o.Ignore)
	w.net = newNetwork(w)
	w.liars = newCollusion(w)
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
	w.live, w.strain.w = newLiveness(w), w
	return w
}

// isClient reports whether a client may submit requests.
func (w *world) isClient(client []byte) bool {
	return w.clientByName[string(client)] != nil || string(client) == puppet || w.plan.Limits.Signed
}

// at calls f at a time.
func (w *world) at(t int64, f func()) {
	w.count++
	heap.Push(&w.queue, &event{max(t, w.now), w.count, f})
}

// after calls f after a delay.
func (w *world) after(d int64, f func()) { w.at(w.now+d, f) }

// randomDelay draws a duration of at most d; short ones are more likely.
func (w *world) randomDelay(d int64) int64 {
	if d <= 0 {
		return 0
	}
	x := w.rnd.Float64()
	return int64(x * x * float64(d))
}

// chance returns true with probability p.
func (w *world) chance(p float64) bool { return p > 0 && w.rnd.Float64() < p }

// run runs until liveness ends it, or until a violation.
func (w *world) run() {
	defer w.close()
	for _, h := range w.hosts {
		switch {
		case h.id >= w.plan.N:
			h.down, h.gone = true, true // it may join later
		case w.plan.startsLate(h.id):
			h.down = true
		default:
			h.start(w.plan.Fresh)
		}
	}
	for _, c := range w.clients {
		c.start()
	}
	if w.plan.Limits.Signed {
		(&authority{w: w, number: 1}).start()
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
		w.check.fail("L1", "no event is left")
	}
	w.check.checkUnchanged()
	w.check.checkRestarts()
}

// close ends the goroutines of databases.
func (w *world) close() {
	for _, h := range w.hosts {
		if h.disk != nil {
			h.disk.close()
		}
	}
}

// maxDeliveries is more than any run needs that makes progress.
const maxDeliveries = 4_000_000

// deliver gives a message to its receiver.
func (w *world) deliver(from int, to *host, epoch *message.EpochStart, m message.Message) {
	if w.deliveries++; w.deliveries == maxDeliveries {
		w.check.fail("L1", "no end after %d messages%s", maxDeliveries, w.describe())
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
		i.Peers = nil // the others say it themselves
		s += fmt.Sprintf("\n  replica %d: lies=%t down=%t pauses=%d %+v", h.id, h.liar != nil, h.down, h.pauses, i)
	}
	for _, c := range w.clients {
		s += fmt.Sprintf("\n  client %d: %d requests to issue, view %d, waits for", c.index, c.remaining, c.view)
		for _, r := range c.outstanding {
			s += fmt.Sprintf(" #%d (sent again %d times)", r.number, r.tries)
		}
	}
	return s
}
