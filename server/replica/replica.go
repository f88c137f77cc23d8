// Package replica runs one replica: it connects the consensus core to a clock, the network,
// the disk, an application and a public port.
//
// Every arrow is a queue with a bound. docs/architecture.md says what happens when it is full.
//
//	peer readers ─┐                         ┌─> peer senders (transport)
//	client streams┼─> inbox ─> loop ────────┼─> log writer ─> inbox (Durable)
//	clock ────────┘           (the core)    └─> executor ───> inbox (Executed)
//	                                             │ (state, client table, history)
//	                                             └─> client streams, reply posts
//
// Only the event loop uses the core, and only the executor uses execution.Engine. Neither ever
// waits for a peer or a client.
package replica

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/server/auth"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/driver"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/gateway"
	"github.com/pbft-go/pbft/server/logqueue"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/transport"
)

// incarnation is what the marker of each data directory says. Later incarnations are in the log.
const incarnation = message.FirstIncarnation

// stopTimeout bounds how long a stop waits for calls in progress.
const stopTimeout = 5 * time.Second

// Options configure a replica.
type Options struct {
	Config       *config.Config
	Index        int
	StateMachine statemachine.StateMachine // nil: that of Config
	Logger       *slog.Logger              // nil: discarded
	Version      string                    // of the program
	Together     int                       // replicas in this process, which share its open files; 0: one
	KeyFile      string                    // holds this replica's private key, where Config has keys
	TLSCert      string                    // file with another certificate for the public port, such as one for browsers; read again when it changes
	TLSKey       string                    // and its key

	// Listeners of the two ports; nil: New opens those of Config. PeerAddrs has the addresses of
	// all peer ports, if they are not those of Config; then the members cannot change.
	PublicListener, PeerListener net.Listener
	PeerAddrs                    []string
}

// Replica is one running replica.
type Replica struct {
	o       Options
	file    *config.Config // as the operator wrote it, with the cluster's id
	cfg     *config.Config // with the values that held when the data directory was made; config returns the present ones
	present atomic.Pointer[epochConfig]
	known   *membership.Keeper // known holds the chain of proofs, and may be ahead of present.
	place   membership.Replica // place is the address that the replica listens at.
	dir     string             // dir is the data directory, or empty with durability memory.
	log     *slog.Logger       // never waits
	logs    *logqueue.Queue
	cluster crypto.ClusterID
	key     ed25519.PrivateKey // signs checkpoints, view changes and links
	auth    *auth.Auth         // access rights of clients, nil if they have no keys

	core           *consensus.Replica
	inbox          *inbox
	exec           *executor
	transport      atomic.Pointer[transport.Transport]
	peerPort       *peerPort
	links          sync.WaitGroup // accept connections, for one transport after the other
	gateway        *gateway.Server
	disk           *disk          // nil with durability memory
	loaded         *message.State // the state on disk, nil if there was none
	startingReason string         // why it is starting
	started        time.Time

	replaying []consensus.Exec // replaying collects the batches of the first iteration, and is nil after it.

	events    eventLog
	window    windowClock
	loopState atomic.Pointer[loopState] // nil before the first tick
	space     diskSpace
	lies      liar
	filter    func(*consensus.Input) bool // filter lets a test drop inputs of the core; it is usually nil.

	// Written by the event loop, read by others.
	view     atomic.Uint64
	readFrom atomic.Pointer[consensus.ReadFloor]
	epoch    atomic.Pointer[message.EpochStart] // nil: it began with the configuration
	moved    atomic.Int64                       // when it began here, in nanoseconds since 1970
	status   atomic.Uint32                      // message.ReplicaStatus
	reason   atomic.Pointer[string]
	halted   chan struct{} // closed when the core halts or panics
	haltMu   sync.Once

	// What is known about the state: see withhold.go.
	verdict   consensus.Verdict      // verdict is the last one that the event loop has published.
	disputed  atomic.Uint64          // disputed is verdict.Disputed.
	confirmed atomic.Uint64          // confirmed is verdict.Confirmed.
	changed   atomic.Pointer[string] // changed describes an answer that differs from an earlier run.

	removed         chan struct{} // removed is closed once departure is set.
	departure       *departure
	leaveOnce       sync.Once
	leftBeforeStart bool // leftBeforeStart is set if the data already showed the departure.

	stopping atomic.Bool

	hasReads   bool         // the application answers reads without ordering
	backups    atomic.Int32 // that are being read
	wanted     wantedCheckpoint
	complaints atomic.Uint64
	skipped    atomic.Uint64 // groups in batches whose clients had no right to them
	iterations durations     // of the event loop
	commits    commitClock
	syncs      durations // of the write-ahead log
	writing    stopwatch // to the write-ahead log
	applying   stopwatch // a batch, in the application
}

// New makes a replica and opens its ports; Run starts it.
func New(o Options) (*Replica, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if err := checkPlace(o.Config, o.Index); err != nil {
		return nil, err
	}
	r := &Replica{
		o: o, file: o.Config, cfg: o.Config, cluster: o.Config.ClusterID,
		inbox: newInbox(len(o.Config.Nodes)), halted: make(chan struct{}), removed: make(chan struct{}), started: time.Now(),
		iterations: newDurations(), syncs: newDurations(), commits: commitClock{durations: newDurations()},
		startingReason: "it has just started and waits for a quorum of its peers; if this lasts, its log says why links are missing",
	}
	r.log, r.logs = logqueue.New(o.Logger)
	r.events.r, r.events.seen, r.events.refused = r, make(map[eventKey]*eventCount), make(map[consensus.Reason]uint64)
	r.lies.init(r)
	if err := r.build(); err != nil {
		for _, l := range []net.Listener{r.o.PublicListener, r.o.PeerListener} {
			if l != nil {
				_ = l.Close()
			}
		}
		r.disk.close()
		r.logs.Flush(flushTimeout)
		return nil, err
	}
	return r, nil
}

func (r *Replica) build() error {
	hasData, err := r.resolveCluster()
	if err != nil {
		return err
	}
	if err := r.chooseFirstKey(hasData); err != nil {
		return err
	}
	if err := r.listen(); err != nil {
		return err
	}
	sm := r.o.StateMachine
	if sm == nil {
		if sm, err = stateMachine(r.cfg.StateMachine); err != nil {
			return err
		}
	}
	_, r.hasReads = sm.(statemachine.Reader)
	build := r.buildDurable
	if r.cfg.Durability == config.Memory {
		build = r.buildMemory
	}
	engine, err := build(sm)
	if err != nil {
		return err
	}
	start := r.core.EpochStart()
	departed, err := r.adoptEpoch(start)
	if departed != nil {
		err = r.checkRetired(departed)
	}
	if err != nil {
		return err
	}
	if err := r.buildServices(engine, start); err != nil || departed == nil {
		return err
	}
	r.leftBeforeStart = true
	return r.leave(start, departed)
}

// buildServices makes the executor, the links and the public port for the epoch that the core is in.
func (r *Replica) buildServices(engine *execution.Engine, start *message.EpochStart) (err error) {
	info := r.core.Info()
	r.status.Store(uint32(info.Status))
	r.view.Store(info.View)
	r.epoch.Store(start)
	r.inbox.grow(len(r.config().Nodes))
	if r.auth, err = newAuth(r.config()); err != nil {
		return err
	}
	r.exec = newExecutor(r, engine)
	r.exec.replaceGrants()
	links, err := r.newTransport(start)
	if err != nil {
		return err
	}
	r.transport.Store(links)
	r.gateway, err = gateway.New(gateway.Options{
		Config: r.config(), Index: r.o.Index, Logger: r.log, Version: r.o.Version, Together: r.o.Together, Metrics: &metrics{r: r, timeout: askTimeout},
		Key: r.key, Certificate: r.o.TLSCert, CertificateKey: r.o.TLSKey, Auth: r.auth, Send: r.sendToGateway,
	}, backend{r})
	if err != nil {
		return err
	}
	return r.gateway.Reconfigure(r.config(), r.members(), r.key)
}

// tick is the length of the core's tick.
const tick = 10 * time.Millisecond

func ticks(d time.Duration) uint64 { return uint64(max((d+tick-1)/tick, 1)) }

// Addr is the address of the public port.
func (r *Replica) Addr() net.Addr { return r.o.PublicListener.Addr() }

// flushTimeout bounds how long a replica that stops waits until its log lines are written.
const flushTimeout = time.Second

// Run serves until ctx ends, then stops gracefully and returns nil. It returns an error if the
// replica had to halt, or if its state differs from that of the others.
func (r *Replica) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.started = time.Now() // New may have taken long
	var wg sync.WaitGroup
	failed := make(chan error, 1)
	wg.Go(r.exec.start)
	wg.Go(func() { r.logReadiness(ctx) })
	wg.Go(func() { r.watchDiskSpace(ctx) })
	r.peerPort = newPeerPort(r.o.PeerListener)
	wg.Go(func() { r.peerPort.run(r.log) })
	r.serveLinks(r.transport.Load())
	wg.Go(r.loop)
	wg.Go(func() {
		if err := r.gateway.Serve(r.o.PublicListener); err != nil {
			failed <- fmt.Errorf("public port: %w", err)
		}
	})
	r.log.Info("replica started", "addr", r.Addr().String(), "peer_addr", r.o.PeerListener.Addr().String(),
		"replicas", r.config().Present(), "cluster", r.cluster.String(), "state_machine", r.cfg.StateMachine, "durability", r.cfg.Durability)
	var err error
	select {
	case <-ctx.Done():
	case <-r.removed:
		err = r.finishLeaving(ctx)
	case <-r.halted:
		err = errors.New(*r.reason.Load())
	case err = <-failed:
	}
	cancel()
	r.stop()
	wg.Wait()
	r.transport.Load().Stop() // the event loop may have begun an epoch, with new links, during the stop
	r.links.Wait()
	if failed := r.disk.saveEffects(); failed != nil {
		err = errors.Join(err, failed)
	}
	r.disk.close()
	if s, why := r.effectiveStatus(); err == nil && s == message.Halted {
		err = fmt.Errorf("replica %d was stopped, and must not be trusted: %s", r.o.Index, why)
	}
	r.log.Info("replica stopped")
	r.logs.Flush(flushTimeout)
	return err
}

const (
	// handOverTimeout bounds how long a primary that stops waits for the next one.
	handOverTimeout = time.Second
	// answerTimeout bounds how long a replica that stops still works for waiting callers.
	answerTimeout = time.Second
	// pollInterval is the time between two checks of these.
	pollInterval = 5 * time.Millisecond
)

// handOver starts a view change if this replica is the primary, and waits for the next one.
// So clients need not wait for a timeout.
func (r *Replica) handOver() {
	if !r.leads() {
		return
	}
	r.inbox.put(driver.Item{From: driver.FromSelf, Input: consensus.Input{Kind: consensus.InDrain}})
	done := false
	inTime := poll(handOverTimeout, func() bool {
		p := r.loopState.Load() // view and status of one moment
		done = p != nil && p.info.Status == message.Normal && p.info.Primary != r.o.Index
		possible := r.connected() >= r.quorum() && !r.hasHalted()
		return done || !possible
	})
	if done {
		r.log.Info("handed over", "view", r.view.Load())
	} else if !inTime {
		r.log.Warn("nobody took over in time", "after", handOverTimeout)
	}
}

// poll calls done until it returns true, for at most this long.
func poll(most time.Duration, done func() bool) (ok bool) {
	for began := time.Now(); !done(); time.Sleep(pollInterval) {
		if time.Since(began) > most {
			return false
		}
	}
	return true
}

// stop hands over, then stops the public port, so that calls in progress get their answers,
// then the links, then the core.
func (r *Replica) stop() {
	r.stopping.Store(true)
	r.handOver()
	// Callers get their results. New calls are accepted meanwhile, because load balancers still send some.
	poll(answerTimeout, func() bool { return r.gateway.Waiting() == 0 || r.ordering() != nil })
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if err := r.gateway.Stop(ctx); err != nil {
		r.log.Warn("calls were cut off", "err", err)
	}
	_ = r.peerPort.Close() // it may have failed already
	r.transport.Load().Stop()
	r.inbox.close()
	r.exec.close()
}

// halt stops the replica for good. Only the first reason is kept.
func (r *Replica) halt(why string) {
	r.haltMu.Do(func() {
		r.reason.Store(&why)
		r.status.Store(uint32(message.Halted))
		r.log.Error("replica halts", "reason", why)
		close(r.halted)
	})
}

// configMismatch halts the replica. f+1 peers agree on another configuration, so one of them is
// correct.
func (r *Replica) configMismatch(d crypto.Digest, differing []string) {
	r.halt(fmt.Sprintf("%d replicas use another configuration (digest %s); values that differ here: %v", r.config().F()+1, d.Hex(), differing))
}
