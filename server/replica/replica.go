// Package replica runs one replica of a cluster. It connects the consensus core to a clock, the network, the disk, an
// application and a public port.
//
// The easiest way to run your own application is package pbftd, which adds a complete command line. To run a replica
// inside another program instead, pass the application to [New] in [Options] and call [Replica.Run]. [Check],
// [Compare], [Dump], [Seal] and [Restore] work on the data directories of stopped replicas.
//
// # Data flow
//
// Every arrow is a bounded queue. Its declaration says what happens when it is full.
//
//	peer readers ─┐                         ┌─> peer senders (transport)
//	client streams┼─> inbox ─> loop ────────┼─> log writer ─> inbox (Durable)
//	clock ────────┘           (the core)    └─> executor ───> inbox (Executed)
//	                                               │  (state, client table, history)
//	                                               └─> client streams, webhooks
//
// Only the event loop uses the core, and only the executor uses execution.Engine. Neither ever waits for a peer or a
// client.
//
// # Files
//
// The name of a file begins with its subject:
//
//	replica.go, stop.go      creating, running and stopping a replica
//	start_*.go               the configuration file, the version of the rules, the keys, the listeners and restarts
//	application.go           hosting the application
//	loop.go, executor.go     the two main goroutines
//	serve_*.go               calls from the gateway
//	disk.go, disk_*.go       the data directory
//	replay.go, replay_*.go   giving the same answers after a restart, and withholding them if the state is in doubt
//	epoch_*.go               the members, settings and versions of an epoch, and leaving the cluster
//	monitor_*.go             health, status, metrics, log messages and traces
//	offline.go               the operations on the data of stopped replicas
//	lie_*.go                 deliberately faulty replicas, for the demo and for the test build with the tag liar
package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/logqueue"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/auth"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/gateway"
	"github.com/pbft-go/pbft/server/internal/monitor"
	"github.com/pbft-go/pbft/server/internal/seals"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/transport"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Options configure a replica. Config and Index, the replica's position in Config.Nodes, are required.
//
// Unlike pbftd, New accepts a configuration that has no keys even if other machines can reach its addresses. Unless you
// intend that, call Config.CheckAddresses first.
type Options struct {
	Config *config.Config
	Index  int
	// StateMachine is the application. If it is nil, the replica runs the built-in one that Config names.
	StateMachine statemachine.StateMachine
	// Logger receives the replica's log. If it is nil, the log is discarded.
	Logger *slog.Logger
	// Version is the program's version, which the replica reports in its status and metrics.
	Version string
	// ReplicasInProcess is the number of replicas in this process, which share its limit on open files. Zero means one.
	ReplicasInProcess int
	// KeyFile names the file with this replica's private key. It is required if Config lists keys.
	KeyFile string
	// Found lets this replica found a cluster with keys, without waiting for "pbft found". Set it only for the cluster's
	// first start, for example from a flag. If it is always set, replicas that lose their data begin a second history.
	Found bool
	// TLSCert optionally names a file with an additional certificate for the public port, such as one that browsers
	// accept. The file is reloaded when it changes.
	TLSCert string
	// TLSKey names the file with the private key for TLSCert.
	TLSKey string
	// Await lets New wait for what a host may still lack while it boots: the replica's address, its name, or the disk
	// with its data. New calls it with a description of what is missing. It should pause, and return true to try again,
	// or false to make New fail. If it is nil, New never waits.
	Await func(missing error) bool

	// PublicListener and PeerListener are the listeners for the two ports. If one is nil, New opens the port that Config
	// names. PeerAddrs, if set, replaces the addresses of all peer ports in Config; the members cannot change in that
	// case.
	PublicListener, PeerListener net.Listener
	PeerAddrs                    []string
}

// A Replica is one member of a cluster. [New] creates it, and [Replica.Run], which must be called exactly once, runs
// it. [Replica.Addr] may be called from any goroutine.
//
// A Replica owns its two ports, its data directory, the consensus core, the execution engine with the application, and
// the links to its peers. Run releases all of them before it returns.
//
// # Goroutines
//
// There is no lock for the Replica as a whole. Instead, mutable state belongs to one goroutine, and the others reach it
// by queueing a function (askLoop, askExecutor) or by reading an atomic that the owner publishes.
//
//   - The event loop owns the core and the signing key, and switches to the configuration and the transport of each new
//     epoch. It publishes the view, the status and the read floor.
//   - The executor owns the engine, the application and the record of recent effects and answers. All calls to the
//     application come from this goroutine, apart from those that New makes while loading the state.
//   - The log writer appends and syncs the write-ahead log, and reports durable records through the inbox.
//   - The goroutines of the transport and the gateway put messages into the inbox and queries into the executor's
//     queue. They may block on the event loop or the executor, but neither of those ever blocks on them.
//   - Monitors periodically check readiness, free disk space and, after the start, the history. Another one saves the
//     evidence against peers.
//
// The locks are all local: inbox.mu and executor.mu each guard a queue, eventLog.mu guards the event counters, and
// disk.saving keeps the data directory from being closed while a state is being written.
//
// # Invariants
//
//   - A vote is sent only after its log record is durable, unless durability is memory. If a write or sync fails, the
//     replica halts, because it could otherwise contradict a vote that it has sent.
//   - Halting is permanent, and the first reason is the one that is reported.
//   - The executor replays the log and compares the results with those of earlier runs before it answers any query.
//   - While the state is in doubt, clients and peers get no results or state from it (replay_withhold.go). The replica
//     keeps voting on the order of batches, and operators can still inspect it.
//   - A state that the replica computed replaces the one on disk only after a certificate has confirmed it.
//     disk.proceed describes the one exception.
type Replica struct {
	o Options
	// file is the configuration as the operator wrote it, but with the cluster ID of the data directory.
	file *config.Config
	// cfg has the values that applied when the data directory was created. The current values are in present, and the
	// method config returns them.
	cfg     *config.Config
	present atomic.Pointer[epochConfig]
	known   *membership.Keeper // known holds the chain of proofs, and may be ahead of present.
	place   membership.Replica // place is the address that the replica listens on.
	dir     string             // dir is the data directory, or empty if durability is memory.
	log     *slog.Logger       // log writes to the queue in logs, and never blocks.
	logs    *logqueue.Queue
	auth    *auth.Auth // auth holds the clients' access rights. It is nil if they have no keys.

	core           *consensus.Replica
	inbox          *inbox
	exec           *executor
	transport      atomic.Pointer[transport.Transport]
	peerPort       *peerPort
	links          sync.WaitGroup // links tracks the goroutines that serve and stop successive transports.
	gateway        *gateway.Server
	disk           *disk          // disk is nil if durability is memory.
	loaded         *message.State // loaded is the state that was read from disk, or nil if there was none.
	startingReason string         // startingReason explains the status Starting to operators.
	started        time.Time

	// provisional is set if the replica started without data and is barred from founding its cluster. Its file may be
	// from any epoch, so its hellos tell the peers not to halt merely because their values differ.
	provisional bool
	olderRules  olderRules
	founder     founder
	succeeded   atomic.Bool // succeeded is set once another replica is going to take over the ports.

	replaying []consensus.Exec // replaying collects the batches of the first iteration, and is nil after it.

	events    eventLog
	dissent   dissenters
	trace     *monitor.Tracer
	window    windowClock
	arrival   arrival
	waits     monitor.WaitWatch
	loopState atomic.Pointer[loopState] // loopState is nil before the first tick.
	space     diskSpace
	lies      liar
	filter    func(*consensus.Input) bool // filter lets a test drop inputs to the core. It is usually nil.

	notedFloors notedFloors

	// The event loop writes these fields, and any goroutine may read them. halt, which any goroutine may call, also sets
	// status and reason.
	view     atomic.Uint64
	readFrom atomic.Pointer[consensus.ReadFloor]
	epoch    atomic.Pointer[message.EpochStart] // epoch is the current epoch's proof, or nil for the data's first epoch.
	moved    atomic.Int64                       // moved is when this replica entered the epoch, in Unix nanoseconds.
	status   atomic.Uint32                      // status holds a message.ReplicaStatus, which reason explains.
	reason   atomic.Pointer[string]
	halted   chan struct{} // halted is closed by halt.
	haltOnce sync.Once

	stopping       atomic.Bool
	digestedVoters atomic.Pointer[digestedVoters]

	// These parts are embedded, because the rest of the replica uses their fields throughout.
	keyring
	stateTrust
	exit
	timings

	hasReads  bool    // hasReads is set if the application can answer reads without ordering.
	readsPast bool    // readsPast is set if it can also answer them as of an earlier batch.
	stepper   stepper // stepper is nil unless the application has long reads.

	runner     deployment.Runner // runner is the application if it runs programs, and otherwise nil.
	backups    backupService
	firstBreak firstBreak
	seals      seals.Memory
	complaints atomic.Uint64
	skipped    atomic.Uint64 // skipped counts ordered groups whose clients lacked the right to submit them.
}

// stateTrust says how far the state can be trusted; see replay_withhold.go. Any goroutine may read its atomics.
type stateTrust struct {
	verdict   consensus.Verdict      // verdict is the last published verdict. Only the event loop uses it.
	disputed  atomic.Uint64          // disputed is verdict.Disputed.
	confirmed atomic.Uint64          // confirmed is verdict.Confirmed.
	changed   atomic.Pointer[string] // changed describes an answer that differs from an earlier run.
}

// timings measures the replica's work, for its metrics and health checks.
type timings struct {
	iterations durations // iterations times the iterations of the event loop.
	commits    commitClock
	syncs      durations // syncs times the appends to the write-ahead log, including their syncs.
	writing    stopwatch // writing runs during a write to the write-ahead log.
	applying   stopwatch // applying runs while the application executes a batch.
}

func newTimings() timings {
	return timings{iterations: newDurations(), syncs: newDurations(), commits: commitClock{durations: newDurations()}}
}

// New creates a replica, opens its ports and loads its data. Call Run to start it.
func New(o Options) (*Replica, error) {
	if o.Config == nil {
		return nil, errors.New("replica: Options.Config is required")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if err := setup.CheckPlace(o.Config, o.Index); err != nil {
		return nil, err
	}

	r := &Replica{
		o: o, file: o.Config, cfg: o.Config,
		keyring: keyring{cluster: o.Config.ClusterID, index: o.Index, keyFile: o.KeyFile},
		inbox:   newInbox(len(o.Config.Nodes)), halted: make(chan struct{}), started: time.Now(),
		exit: exit{removed: make(chan struct{})}, timings: newTimings(),
		startingReason: "it has just started and is waiting for a quorum of its peers; " +
			"if this continues, its log explains why links are missing, for example because it missed a recovery",
	}
	r.log, r.logs = logqueue.New(o.Logger)
	r.events.r = r
	r.events.seen = make(map[eventKey]*eventCount)
	r.events.refused = make(map[consensus.Reason]uint64)
	r.dissent.unsaved = wait.NewBell()
	r.founder.orders = map[string]bool{}
	r.founder.ordered = make(chan struct{})
	r.trace = monitor.NewTracer()
	r.lies.init(r)

	if err := r.build(); err != nil {
		// Run will never be called, so whatever has been opened must be released here.
		for _, l := range []net.Listener{r.o.PublicListener, r.o.PeerListener} {
			if l != nil {
				_ = l.Close()
			}
		}
		r.disk.close()
		r.logs.Flush(flushTimeout)
		return nil, err
	}

	if r.olderRules.found != nil || (r.provisional && founding.IsFirstFile(r.file)) {
		r.keepPorts()
	}
	return r, nil
}

func (r *Replica) build() error {
	// The key and the address depend on what the data directory knows, which may be newer than the configuration file.
	if err := r.awaitDisk(); err != nil {
		return err
	}
	if err := r.findMark(); err != nil {
		return err
	}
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

	sm, err := apps.Choose(r.o.StateMachine, r.cfg.StateMachine)
	if err != nil {
		return err
	}
	_, r.hasReads = sm.(statemachine.Reader)
	_, r.readsPast = sm.(statemachine.PastReader)
	r.stepper, _ = sm.(stepper)
	if err := r.connectRunner(sm); err != nil {
		return err
	}

	if err := r.checkAnyData(); err != nil {
		return err
	}
	build := r.buildDurable
	if r.cfg.Durability == config.Memory || r.waitsAlone() {
		build = r.buildMemory
	}
	engine, err := build(sm)
	if err != nil {
		return err
	}
	r.recallSeals(sm)
	if r.provisional {
		r.announceWaiting()
	}

	start := r.core.EpochStart()
	departed, err := r.adoptEpoch(start)
	if departed != nil {
		err = r.checkRetired(departed)
	}
	if err != nil {
		return err
	}

	// Even a replica that has left needs its services, because the others may still lack the proof of that epoch.
	if err := r.buildServices(engine, start); err != nil || departed == nil {
		return err
	}
	r.leftBeforeStart = true
	return r.leave(start, departed)
}

// buildServices creates the executor, the transport and the gateway for the epoch that the core is in.
func (r *Replica) buildServices(engine *execution.Engine, start *message.EpochStart) (err error) {
	info := r.core.Info()
	r.status.Store(uint32(info.Status))
	r.view.Store(info.View)
	r.epoch.Store(start)
	r.watchEpoch(r.config())
	r.inbox.grow(len(r.config().Nodes))

	r.auth, err = newAuth(r.config())
	if err != nil {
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
		Config: r.config(), Index: r.o.Index, Logger: r.log, Version: r.o.Version,
		ReplicasInProcess: r.o.ReplicasInProcess,
		Metrics:           &metrics{r: r, timeout: askTimeout},
		Key:               r.key, Certificate: r.o.TLSCert, CertificateKey: r.o.TLSKey, Auth: r.auth, Send: r.sendToGateway,
	}, served{r})
	if err != nil {
		return err
	}
	return r.gateway.Reconfigure(r.config(), r.members(), r.key)
}

// tick is the duration of one tick of the core's clock.
const tick = setup.Tick

// Addr returns the address of the public port.
func (r *Replica) Addr() net.Addr { return r.o.PublicListener.Addr() }

// flushTimeout bounds how long a stopping replica waits for its queued log lines to be written.
const flushTimeout = time.Second

// Run serves until ctx ends or the replica is removed from its cluster, then stops gracefully and returns nil. It
// returns an error if the replica had to halt, if its state is in doubt when it stops, or if this process can no longer
// take part for another reason, such as a change of its address (see [ErrLeft]).
func (r *Replica) Run(ctx context.Context) error {
	err := r.run(ctx)
	if errors.Is(err, errOrderedToFound) {
		return r.runAgain(ctx, r.o.Config)
	}
	if older, ok := errors.AsType[olderRulesError](err); ok {
		return r.runAgain(ctx, withRules(r.file, older.version))
	}
	return err
}

func (r *Replica) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.started = time.Now() // New may have taken a long time

	var wg sync.WaitGroup
	failed := make(chan error, 1)
	wg.Go(r.exec.start)
	wg.Go(func() { r.logReadiness(ctx) })
	wg.Go(func() { r.awaitHistory(ctx) })
	wg.Go(func() { r.watchDiskSpace(ctx) })
	wg.Go(func() { r.storeEvidence(ctx) })

	// The peer port must be in place before the event loop starts, because a new epoch's transport uses it too.
	r.peerPort = &peerPort{Listener: r.o.PeerListener, conns: make(chan net.Conn), closed: make(chan struct{})}
	wg.Go(func() { r.peerPort.run(r.log) })
	r.serveLinks(r.transport.Load())
	wg.Go(r.loop)
	wg.Go(func() {
		if err := r.gateway.Serve(r.o.PublicListener); err != nil {
			failed <- fmt.Errorf("public port: %w", err)
		}
	})
	r.log.Info("replica started", "addr", r.Addr().String(), "peer_addr", r.o.PeerListener.Addr().String(),
		"replicas", r.config().NumReplicas(), "cluster", r.cluster.String(),
		"state_machine", r.cfg.StateMachine, "durability", r.cfg.Durability)

	var err error
	select {
	case <-ctx.Done():
	case <-r.removed:
		err = r.finishLeaving(ctx)
	case <-r.halted:
		err = errors.New(*r.reason.Load())
	case version := <-r.olderRules.found:
		err = olderRulesError{version}
		r.succeeded.Store(true)
		r.log.Info("this replica has no data, and starts again", "reason", err)
	case <-r.founder.ordered:
		err = errOrderedToFound
		r.succeeded.Store(true)
		r.log.Info("this replica has no data, and starts again", "reason", err)
	case err = <-failed:
	}

	cancel()
	r.stop()
	wg.Wait()

	// The event loop may have begun an epoch, with a new transport, during stop.
	r.transport.Load().Stop()
	r.links.Wait()

	// The event loop and the executor have ended, so this goroutine may now read the core and the effects.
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
