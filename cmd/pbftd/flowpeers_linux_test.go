package main

import (
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/transport"
)

// A flowRig plays all three backups of a real primary, and so decides when batches commit and the window moves.
type flowRig struct {
	*lab
	view    uint64
	primary message.ReplicaID
	voters  []*flowPeer
	asker   *flowPeer // asker never votes, so it can misbehave without holding the primary up.

	nonces   atomic.Uint64
	hasBody  atomic.Uint64 // hasBody is the field of that name in each Status.
	distance atomic.Uint64 // distance is the number of ticks that the backups add to their round trips.

	mu         sync.Mutex
	holding    bool             // holding is set while proposals get no votes.
	held       []*message.Batch // held lists those proposals.
	latest     *message.Batch
	frozen     bool // frozen is set while checkpoints get no votes.
	checkpoint message.Checkpoint
}

type flowPeer struct {
	*transport.Transport
	rig     *flowRig
	index   message.ReplicaID
	signer  crypto.Signer
	reading sync.Mutex // reading guards watcher. While it is locked, the peer reads nothing.
	watcher func(message.Message)
	echo    atomic.Pointer[message.Pace]
}

// flowKeys is the number of keys that a costly operation compares.
const flowKeys = 16384

func newFlowRig(t *testing.T, settings ...string) *flowRig {
	l := newLab(t, settings...)
	x := (&trial{T: t, lab: l}).as("bob", "public0")
	r := &flowRig{lab: l, view: x.metric("pbft_view"), latest: new(message.Batch)}
	r.primary = message.ReplicaID(r.view % 4)
	for _, name := range []string{"etcd0", "etcd1", "serve", "ui"} {
		l.ports[name].kill()
	}
	x.as("bob", r.name("public")).execute(x.signed("settled", 0, ""))
	params := message.Params{Cluster: l.cluster, Epoch: l.config.Epoch, N: 4, ConfigDigest: l.config.Digest(),
		Window: uint64(l.config.Window())}
	for i := range message.ReplicaID(4) {
		params.Keys = append(params.Keys, x.as(fmt.Sprint("replica-", i), "").signer().Public())
		if i != r.primary {
			l.ports[fmt.Sprint("public", i)].kill()
			r.voters = append(r.voters, &flowPeer{rig: r, index: i})
		}
	}
	all := r.voters
	r.voters, r.asker = all[:2], all[2]
	for _, p := range all {
		key := l.keys[fmt.Sprint("replica-", p.index)].PrivateKey.(ed25519.PrivateKey)
		p.signer, p.Transport = crypto.NewSigner(key), must(transport.New(transport.Options{
			Config: l.config, Index: int(p.index), Key: key, Verifier: message.NewVerifier(&params),
			Limits: message.Limits{MaxBatch: l.config.MaxBatch, MaxBatchBytes: l.config.MaxBatchBytes, Signed: true},
			Logger: slog.New(slog.DiscardHandler),
		}, p))
	}
	for _, p := range all {
		listener := must(net.Listen("tcp", l.config.Nodes[p.index].PeerAddr()))
		go func() { _ = p.Serve(listener) }() // A failure leaves the links down.
		p.Start()
		t.Cleanup(p.Stop)
	}
	for _, p := range all {
		p.sync(x)
	}
	r.client(x.as("bob", r.name("public"))).order(nil) // This also commits whatever the real backups have left in flight.
	r.hasBody.Store(1<<64 - 1)                         // From now on, the primary has no reason to resend a proposal.
	return r
}

func (r *flowRig) name(port string) string { return fmt.Sprint(port, r.primary) }

// run runs a trial against the primary. Afterwards, the primary must execute everything that it has admitted.
func (r *flowRig) run(t *testing.T, name, who string, exceed func(*trial)) {
	t.Run(name, func(t *testing.T) {
		excess{name, who, "^the limit holds$", func(x *trial) {
			defer r.asker.watch(nil)
			defer r.drain(x)
			exceed(x)
			x.saw("the limit holds")
		}}.try(t, r.lab, r.ports[r.name("public")])
	})
}

func (*flowPeer) Connected(message.ReplicaID, bool) {}
func (*flowPeer) EpochBegan(*message.EpochStart)    {}

func (p *flowPeer) Receive(_ message.ReplicaID, _ uint64, messages []message.Message, _ int) {
	p.reading.Lock()
	defer p.reading.Unlock()
	for _, m := range messages {
		if p.watcher != nil {
			p.watcher(m)
		}
		switch m := m.(type) {
		case *message.Status:
			p.tell(&message.Status{View: m.View, Status: message.Normal, H: m.H, LastExecuted: m.LastExecuted,
				LastCommitted: m.LastCommitted, HasBody: p.rig.hasBody.Load(),
				Stamp: m.Stamp, Echo: m.Stamp - p.rig.distance.Load()})
		case *message.Pace:
			if m.Echo != 0 {
				p.echo.Store(m)
			}
		default:
			if p == p.rig.voters[0] {
				p.rig.note(m)
			}
		}
	}
}

func (p *flowPeer) tell(m ...message.Message) { p.Send(p.rig.primary, m...) }

func (p *flowPeer) repeat(n int, m message.Message) {
	p.tell(slices.Repeat([]message.Message{m}, n)...)
}

func (p *flowPeer) watch(f func(message.Message)) {
	p.reading.Lock()
	defer p.reading.Unlock()
	p.watcher = f
}

// stall keeps the peer from reading until resume is called.
func (p *flowPeer) stall() (resume func()) {
	p.reading.Lock()
	return sync.OnceFunc(p.reading.Unlock)
}

// sync waits until the primary has handled the peer's small messages, and returns the number of its last proposal.
func (p *flowPeer) sync(x *trial) uint64 {
	nonce := p.rig.nonces.Add(1)
	testport.Until(x, "the primary answers a probe", func() bool {
		if m := p.echo.Load(); m != nil && m.Echo == nonce {
			return true
		}
		p.tell(&message.Pace{View: p.rig.view, Ask: nonce})
		return false
	})
	return p.echo.Load().Proposed
}

func (r *flowRig) note(m message.Message) {
	r.update(func() {
		switch m := m.(type) {
		case *message.PrePrepare:
			if r.held = append(r.held, m.Batch); m.Batch.Header.N > r.latest.Header.N {
				r.latest = m.Batch
			}
		case *message.Checkpoint:
			if m.N > r.checkpoint.N {
				r.checkpoint = *m
			}
		}
	})
}

// update calls f under the lock, and then sends the votes that are due.
func (r *flowRig) update(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f(); !r.holding {
		r.vote(len(r.held))
	}
	if r.frozen || r.checkpoint.N == 0 {
		return
	}
	for _, p := range r.voters {
		v := r.checkpoint
		v.Replica = p.index
		v.Signature = p.signer.Sign(r.cluster, crypto.TagCheckpoint, v.AppendSigned(nil))
		p.tell(&v)
	}
	r.checkpoint.N = 0
}

// vote commits up to n of the held proposals. The caller must hold the lock.
func (r *flowRig) vote(n int) {
	n = min(n, len(r.held))
	for _, b := range r.held[:n] {
		for _, p := range r.voters {
			p.tell(&message.Prepare{View: r.view, N: b.Header.N, Digest: b.Digest},
				&message.Commit{View: r.view, N: b.Header.N, Digest: b.Digest})
		}
	}
	r.held = slices.Delete(r.held, 0, n)
}

func (r *flowRig) hold() { r.update(func() { r.holding = true }) }

// drain votes for everything until nothing is pending, and returns the last batch.
func (r *flowRig) drain(x *trial) (last *message.Batch) {
	r.update(func() { r.holding, r.frozen = false, false })
	testport.Until(x, "nothing is pending", func() bool { return x.metric("pbft_pending_requests") == 0 })
	r.update(func() { last = r.latest })
	return last
}

// A flowLoad sums up the proposals that have got no votes.
type flowLoad struct{ batches, requests, bytes, largest int }

func (r *flowRig) inFlight(x *trial) (sum flowLoad) {
	r.voters[0].sync(x) // The primary proposes only at the end of the iteration in which it answers.
	last := r.voters[0].sync(x)
	testport.Until(x, "the proposals have arrived", func() (ok bool) {
		r.update(func() { ok = r.latest.Header.N >= last })
		return ok
	})
	r.update(func() {
		for _, b := range r.held {
			size := len(b.Body)
			sum = flowLoad{sum.batches + 1, sum.requests + int(b.Header.Count), sum.bytes + size, max(sum.largest, size)}
		}
	})
	return sum
}

// level is like trial.metric, for a metric that may have an exponent, or that is left out while it is 0.
func (r *flowRig) level(x *trial, name string) int {
	c := x.dial()
	defer c.Close()
	_, rest, found := strings.Cut(x.fetch(c, "/metrics"), "\n"+name+" ")
	if !found {
		return 0
	}
	value, _, _ := strings.Cut(rest, "\n")
	return int(must(strconv.ParseFloat(value, 64)))
}

// A flowClient submits the groups of one client id.
type flowClient struct {
	x      *trial
	rig    *flowRig
	stream pbftv1.ClientService_SessionClient
	id     string
	next   uint64
	retry  bool
}

func (r *flowRig) client(x *trial) *flowClient {
	id := x.newID()
	return &flowClient{x: x, rig: r, stream: x.session(id, 1, 1), id: id}
}

func (c *flowClient) group(each int, op []byte) request.Group {
	c.next += uint64(each)
	return c.x.group(c.id, c.next-uint64(each), slices.Repeat([][]byte{op}, each)...)
}

// submit sends groups of each requests, waits until the primary has decided on all of them, and returns its refusals.
func (c *flowClient) submit(groups, each int, op []byte) []*pbftv1.Refusal {
	all := make([]*pbftv1.Group, groups)
	for i := range all {
		all[i] = onStream(0, c.group(each, op))[0]
		all[i].Retry = c.retry
	}
	for some := range slices.Chunk(all, 1+mib/(1+each*len(op))) {
		must(0, c.stream.Send(&pbftv1.SessionRequest{Groups: some}))
	}
	early := c.refusals()
	c.rig.voters[0].sync(c.x)
	c.rig.voters[0].sync(c.x)
	return append(early, c.refusals()...)
}

// refusals returns the refusals that precede the answer to an invalid read.
func (c *flowClient) refusals() (all []*pbftv1.Refusal) {
	must(0, c.stream.Send(&pbftv1.SessionRequest{Reads: []*pbftv1.ReadQuery{{Handle: 1 << 30}}}))
	for {
		m := must(c.stream.Recv())
		if all = append(all, m.GetRefusals()...); len(m.GetReads()) > 0 {
			return all
		}
	}
}

// admit is like submit, but fails if a group is refused.
func (c *flowClient) admit(groups, each int, op []byte) {
	c.x.Helper()
	if refused := c.submit(groups, each, op); len(refused) > 0 {
		c.x.Fatalf("%d of %d groups were refused: %v", len(refused), groups, refused[0])
	}
}

// order has one request executed, and returns its batch.
func (c *flowClient) order(op []byte) *message.Batch {
	c.admit(1, 1, op)
	return c.rig.drain(c.x)
}

// retire orders requests until the batch has moved from the log to the history.
func (c *flowClient) retire(b *message.Batch) {
	for c.x.metric("pbft_low_watermark") < b.Header.N {
		c.order(nil)
	}
}
