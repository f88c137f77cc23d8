package consensus

import (
	"cmp"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// SignFunc signs the concatenation of tag, the cluster id and canonical with the replica's key. It must be a pure
// function, which is possible because Ed25519 needs no randomness.
type SignFunc func(tag crypto.Tag, canonical []byte) [crypto.SignatureSize]byte

// Replica is the consensus state of one replica. It owns the log of batches between the watermarks, the votes and
// view changes of all replicas, the pending requests and the protocol's timers. It does not own the application's
// state, the disk or the network, which belong to the host. Create one with [New], or with a [Recovery] after a
// restart, and drive it with [Replica.Step].
//
// # Concurrency
//
// A Replica has no locks and is not safe for concurrent use. All its methods, including those that only read, must
// be called from the host's event loop (driver.Loop). No method blocks. Slow work leaves as an effect, and its
// completion returns as a later input. The replica retains the messages and batches that it is given and shares
// them with the host through [Effects], so neither side may modify them.
//
// # The life of a batch
//
// A backup accepts the primary's proposal, records it, and sends Prepare. On a quorum of Prepares it records the
// batch as prepared and sends Commit. On a quorum of Commits, or early on the Prepares of all voters, the batch is
// committed. It is handed to execution as soon as its body is present and all earlier batches have been handed over.
// Its log entry is freed once it has been executed and a stable checkpoint covers it. Four counters follow these
// stages, and between steps they satisfy
//
//	lastExec <= execSent <= lastCommitted
//	h <= lastCommitted <= h+L
//
// The low watermark h follows certificates rather than local execution, so lastExec can be below h. Such a replica
// is behind, and keeps voting while it catches up (paper_catchup.go). [Replica.CheckInvariants] checks the counters and
// the bounds on the log in tests and simulations.
//
// # Safety rules
//
//   - A replica votes only on sequence numbers in (h, h+L] that do not exceed the epoch's boundary.
//   - It accepts at most one digest per view and sequence number, and prepares it only if it has the body.
//   - It neither sends nor counts its own vote until the vote's record is durable (ext_durable.go).
//   - Once it has asked for view w, it never sends a PrePrepare, Prepare or Commit for a lower view.
//   - If it finds that it has lost votes, it stops voting until it has rejoined in a new epoch (ext_amnesia.go).
//
// Bad input from a peer is rejected and never causes a panic. Evidence that more than f replicas are faulty halts
// the replica, after which Step ignores all input.
//
// # Epochs
//
// When an epoch begins, resetForEpoch overwrites the whole struct with a fresh one. A field that must survive the
// change of epoch has to be copied there.
type Replica struct {
	c       Config
	members []int // members holds the indexes of the voting replicas, in ascending order.
	f, q    int   // f is the number of faults tolerated, and q the size of a quorum.
	sign    SignFunc
	out     *Effects // out collects the effects of the current step.

	status message.ReplicaStatus
	view   uint64
	maxS   uint64 // maxS is the paper's max-s (OSDI 4.4), the highest number that the last new view decided.

	recorded PersistID  // recorded is the newest batch of records.
	durable  PersistID  // durable is the newest batch of records that would survive a crash.
	deferred []deferred // deferred holds the actions that wait for their records, oldest first (see ext_durable.go).

	h     uint64 // h is the low watermark, which is the last stable checkpoint.
	slots []slot // slots holds the window (h, h+L], with entry n at index n mod L.
	// tail holds the stable entries that have not been executed here, with entry n at index n mod L. It covers
	// (lastExec, lastExec+L], but nothing above h.
	tail          []slot
	freshBytes    int    // freshBytes is the total size of the bodies accepted above h and maxS in this view.
	lastProposed  uint64 // lastProposed is the last number that this replica proposed as the primary.
	recentClients int    // recentClients is a decaying maximum of the number of owners that waited for a batch.
	acceptedUpTo  uint64 // acceptedUpTo is the highest number for which a Prepare is durable in the current view.
	preparedUpTo  uint64 // preparedUpTo is the highest number that is prepared in the current view.
	lastCommitted uint64 // lastCommitted is the number up to which every batch is committed.
	execSent      uint64 // execSent is the last batch that was handed to execution.
	lastExec      uint64 // lastExec is the last batch that the host reported as executed.
	lastTimeUS    int64  // lastTimeUS is the agreed time of batch execSent, in microseconds.
	highest       uint64 // highest is an upper bound on the numbers that have a log entry.
	// awaited is the highest number that this replica expects to execute, because it is committed, or was accepted or
	// vouched for in this view.
	awaited       uint64
	missingBodies int // missingBodies is the number of entries whose body is missing.

	postponed []*message.PrePrepare // postponed holds the proposals whose time has yet to come.

	lazy     lazyCommit
	barriers barriers
	ckpt     checkpoints
	pend     pending
	revoked  request.Revocations
	views    views
	catchUp  catchUp
	fetching fetching
	measurements

	tick    uint64 // tick is the monotonic clock as of the last InTick.
	wallUS  int64  // wallUS is the wall clock as of the last InTick or InFlush, in microseconds.
	timers  timers
	outage  outage
	stall   stall
	probe   probe
	fill    fill
	wake    wake
	peers   []peer    // peers is indexed by replica, and includes an entry for this one.
	started PersistID // started is the batch of records with RecStarted, or 0 if this replica has not proposed.
	restart restart
	epoch   epoch
	rejoin  rejoin
	pace    pace
	grounds grounds

	memberQuotas map[memberRoute]memberQuota // memberQuotas has at most one entry for each pair of replicas.

	stopping  bool          // stopping is set once the host has said that it is about to stop.
	farewells flow.Throttle // farewells limits how often the peers are told so.
}

// peer is what a replica knows about another replica.
type peer struct {
	votes             bool           // votes reports whether the peer is a voting member.
	heardAt           uint64         // heardAt is the tick of its last message.
	hasVoted          bool           // hasVoted reports whether it has sent a vote, in this epoch or an earlier one.
	answered          bool           // answered reports whether it has said which of this replica's votes it has seen.
	sawOwnVote        bool           // sawOwnVote reports whether it has seen any vote from this replica.
	hasForgotten      bool           // hasForgotten reports whether it has seen a vote that this replica has lost.
	highestVote       message.PQ     // highestVote is its highest Prepare or Commit, by view and then number.
	highestViewChange uint64         // highestViewChange is the highest view that it has asked for in this run.
	status            message.Status // status is its last Status.
	statuses          flow.Throttle  // statuses limits how often it is sent a Status on request.
	stops             flow.Throttle  // stops limits how often its announcement of a stop is confirmed at once.
	viewResendAt      uint64         // viewResendAt is the earliest tick at which view changes are resent to it.
	ownResends        flow.Throttle  // ownResends limits how often it is sent this replica's own view change.
	viewsResent       int            // viewsResent rotates the choice of view changes to forward to it.
	turn              int            // turn counts the peer's Status messages for exchangeCertificates.
	budget            flow.Budget    // budget limits the answers to its Status messages and queries.
	discounted        int            // discounted is the number of bytes sent to it at a discount in this view.
	load                             // The embedded load covers the pending groups that it relayed.
	watched           load           // watched covers the groups that are watched at its request.
	fetches           flow.Throttle  // fetches limits how often it is asked for a certificate.
	trip              flow.Trip
	pace              peerPace
	accusation        accusation
	linkedAt          uint64 // linkedAt is the tick at which its link came up, plus one, or 0.
	unlinkedAt        uint64 // unlinkedAt is the tick at which that link went down, plus one, or 0 if it has not.
	acked             uint64 // acked is the number of its latest Prepare in this replica's view.
	ackedAt           uint64 // ackedAt is the tick at which that Prepare arrived.
	owesSince         uint64 // owesSince is the tick since which this replica has been waiting for its next body.
	silences          uint   // silences is the number of consecutive times that it let queries for bodies expire.
	// originUS holds the last two estimates of the peer's clock at the arrival of a message sent at tick 0, or zeros. A
	// single sample would mistake a delayed Status for a slow clock.
	originUS [2]int64
}

// takesPart reports whether the peer votes, according to its last Status.
func (p *peer) takesPart() bool {
	return p.status.Status == message.Normal || p.status.Status == message.Changing
}

// New returns a replica in view 0 with an empty log.
func New(c Config, sign SignFunc) (*Replica, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}

	members := c.Members(c.Current)
	r := &Replica{
		c:       c,
		members: members,
		f:       protocol.MaxFaulty(len(members)),
		q:       protocol.Quorum(len(members)),
		sign:    sign,
		status:  message.Normal,
		slots:   make([]slot, c.Window),
		tail:    make([]slot, c.Window),
		peers:   make([]peer, c.N),
	}

	for _, i := range members {
		r.peers[i].votes = true
	}
	for i := range r.slots {
		r.slots[i].init(c.N)
		r.tail[i].init(c.N)
	}
	r.views.held = make([]heldViewChange, c.N)
	r.views.pendingNewViews = make([]*pendingNewView, c.N)
	r.ckpt.init(&r.c)
	r.flight.Limit = cmp.Or(c.FirstFlight, firstFlight)

	r.pend.c = &r.c
	r.pend.clients = make(map[string]*client)
	r.pend.owners = make(map[string]*owner)
	r.pend.counted = make(map[groupID]bool)
	r.memberQuotas = make(map[memberRoute]memberQuota)

	r.timers.second = 10 * c.RetryFirst // RetryFirst is 100 ms.

	// A large cluster would react to a delay with enough queries to prolong it. So the interval grows with the number
	// of peers beyond 12, as long as eight attempts fit into the timeout.
	r.timers.poll = max(c.RetryFirst, min(c.RetryFirst*uint64(len(members)-1)/12, c.Timeout/8))

	// An empty replica cannot tell whether it is new or has lost its votes, so it must not vote before it has asked its
	// peers.
	switch {
	case !r.hasVote(c.Self) || r.isInvited():
		r.status = message.Learner
	case c.Fresh && c.N > 1:
		r.status = message.Starting
	}
	return r, nil
}

// Step handles one input and appends its effects to out. The same inputs produce the same effects, byte for byte.
func (r *Replica) Step(in *Input, out *Effects) {
	r.out = out
	if r.status == message.Halted {
		return
	}

	switch in.Kind {
	case InMessage:
		// Once the next epoch has been recorded, the messages of this one are void.
		if r.epoch.start == nil {
			r.onMessage(in.From, in.Msg)
		}
	case InEpochStart:
		r.beginEpoch(in.Epoch)
	case InRequest:
		r.onRequest(in)
	case InTick:
		r.onTick(in.Tick, in.WallUS)
	case InDurable:
		r.onDurable(in.K)
	case InExecuted:
		// countService needs the clients' windows from before the batch, which onExecuted replaces.
		r.countService(in.Executed)
		r.onExecuted(in.Executed)
	case InCheckpointReady:
		r.onCheckpointReady(in.State)
	case InStart:
		r.onStart()
	case InStateInstalled:
		r.onStateInstalled(in.State, in.Executed)
	case InFlush:
		r.wallUS = cmp.Or(in.WallUS, r.wallUS)
		r.sendBarrier()

		// Proposing only now lets the requests of one iteration share a batch. The postponed Commits come last, so that
		// they can share the sync of a new proposal.
		if !r.windsDown() {
			r.proposeBatches()
		}
		r.timeBatches()
		r.releaseCommits()
	case InComplaint:
		r.onComplaint()
	case InWantCheckpoint:
		r.onWantCheckpoint(in.N)
	case InWantBarrier:
		r.barriers.wanted = max(r.barriers.wanted, in.N)
	case InBanned:
		// A ban counts against a primary like an invalid proposal, which is one without a batch.
		r.onPrePrepare(in.From, &message.PrePrepare{View: r.view})
	case InAccuse:
		r.onAccuse(in.From)
	case InWithdraw:
		r.grounds.order = 0
	case InDrain:
		if r.normal() && r.isPrimary() {
			r.suspect(Draining)
		}
	case InStop:
		r.onStop()
	case InDiskSpace:
		r.onDiskSpace(in.LowDisk)
	case InConnected:
		r.onConnected(in.From)
	case InDisconnected:
		r.onDisconnected(in.From)
	}

	// Nothing of the old epoch may be recorded after the new one. A proof that was completed during this step has
	// therefore waited until the handler returned.
	if r.epoch.proven != nil {
		r.beginEpoch(r.epoch.proven)
	}

	r.out = nil
}

// onMessage checks that the sender may send m, and passes m to its handler.
func (r *Replica) onMessage(from message.ReplicaID, m message.Message) {
	if int(from) >= r.c.N || from == r.c.Self {
		r.event(Event{Kind: EvRejected, Replica: from, Reason: FromSelf})
		return
	}

	r.peers[from].heardAt = r.tick
	if !r.peers[from].votes && !mayAsk(m) {
		r.reject(from, NotMember, 0)
		return
	}

	// A peer that may have a different history must not lead this replica to give up its own (ext_survivor.go).
	if !r.screen(from, m) {
		return
	}

	switch m := m.(type) {
	case *message.PrePrepare:
		r.onPrePrepare(from, m)
	case *message.Prepare:
		r.onPrepare(from, m)
	case *message.Commit:
		r.onCommit(from, m)
	case *message.Checkpoint:
		r.onCheckpoint(from, m)
	case *message.StableCertificate:
		r.onStableCertificate(from, m)
	case *message.Status:
		r.onStatus(from, m)
	case *message.Relay:
		if r.admitsRelay(from, &m.Group) {
			r.onRelay(from, m)
		}
	case *message.FetchBody:
		r.onFetchBody(from, m)
	case *message.Body:
		r.onBody(from, m)
	case *message.FetchCommitted:
		r.onFetchCommitted(from, m)
	case *message.Committed:
		r.onCommitted(from, m)
	case *message.FetchCertificate:
		r.onFetchCertificate(from, m)
	case *message.ViewChange:
		r.onViewChange(from, m)
	case *message.NewView:
		r.onNewView(from, m)
	case *message.FetchViewChange:
		r.onFetchViewChange(from, m)
	case *message.Pace:
		r.onPace(from, m)
	default:
		r.reject(from, NotSupported, 0)
	}
}

// mayAsk reports whether a replica without a vote may send m. It may ask for what it lacks, and relay its request
// to join. Even messages that others have signed are accepted only from voters.
func mayAsk(m message.Message) bool {
	switch m.(type) {
	case *message.Status, *message.Relay, *message.FetchBody, *message.FetchCommitted,
		*message.FetchCertificate, *message.FetchViewChange:
		return true
	}
	return false
}

// hasVote reports whether replica i is a voter in the current epoch.
func (r *Replica) hasVote(i message.ReplicaID) bool { return int(i) < r.c.N && r.peers[i].votes }

// Epoch returns the current epoch.
func (r *Replica) Epoch() uint64 { return r.c.Epoch }

// View returns the current view.
func (r *Replica) View() uint64 { return r.view }

// Info is a snapshot of a replica, for status pages and metrics.
type Info struct {
	Epoch uint64
	// Boundary is the last batch of the epoch, or 0 if its end has not been ordered.
	Boundary                                        uint64
	View, LowWatermark, LastExecuted, LastCommitted uint64
	Primary                                         int
	// Members holds the indexes of the voting replicas, in ascending order.
	Members []int
	// Installing is the checkpoint whose state is being fetched, or 0.
	Installing uint64
	Status     message.ReplicaStatus
	// Diverged reports whether this replica's state is known or suspected to be wrong.
	Diverged bool
	// Split is a checkpoint that can no longer reach a quorum, or 0.
	Split                 uint64
	Pending, PendingBytes int
	// RoundTrip is the number of ticks in which a quorum can answer, or 0 if it is unknown.
	RoundTrip uint64
	// RetryHint is the number of ticks that a client should wait after being refused because of overload.
	RetryHint uint64
	// Peers holds the last Status from each replica, by index.
	Peers []message.Status
	// MayStop is set after InStop, once the peers no longer need this replica's votes for the batches under way.
	MayStop bool
	// TimersDueFor is the number of ticks for which the application's timers have been due without a break.
	TimersDueFor uint64
	// TimersSuspended reports whether they have to wait because too many disks are low.
	TimersSuspended bool
	// Waiting is the number of ticks for which the oldest request that this replica times has waited for the primary.
	Waiting uint64
	// Busy reports, on a backup, whether useful work explains why requests are waiting.
	Busy bool
	// NeedsState reports whether this replica votes, but can execute nothing until it has fetched a state.
	NeedsState bool
	// StalledFor is the number of ticks for which work has waited while nothing was executed, or 0 unless that is longer
	// than changes of primary and slow links can explain.
	StalledFor uint64
	// LowDisks has a bit for each voter, including this replica, whose own disk is low.
	LowDisks uint64
	// WritesRefused reports whether some voter is low, and too few running voters have free space for a quorum.
	WritesRefused bool
	// ClockLeadUS is how far this replica's clock is ahead of those of all but f other voters, in microseconds.
	ClockLeadUS int64
}

// Info returns a snapshot of the replica.
func (r *Replica) Info() Info {
	info := Info{
		Epoch:         r.c.Epoch,
		Boundary:      r.epoch.boundary,
		View:          r.view,
		Primary:       r.primary(),
		Members:       r.members,
		LowWatermark:  r.h,
		LastExecuted:  r.lastExec,
		LastCommitted: r.lastCommitted,
		Installing:    r.catchUp.installing,
		Diverged:      r.ckpt.diverged,
		Split:         r.splitAt(),
		Status:        r.status,
		Pending:       r.pend.requests,
		PendingBytes:  r.pend.bytes,
		RoundTrip:     r.ticksToQuorum(),
		RetryHint:     r.retryHint(),
		MayStop:       r.mayStop(),
		Peers:         make([]message.Status, r.c.N),

		TimersDueFor:    r.timersDueFor(),
		TimersSuspended: r.suspendsTimers(),
		Waiting:         r.waiting(),
		Busy:            r.isSaturated(),
		NeedsState:      r.votesWithoutState(),
		StalledFor:      r.stalledFor(),
		LowDisks:        r.lowDisks(),
		WritesRefused:   r.refusesWrites(),
		ClockLeadUS:     r.clockLead(),
	}
	for p := range r.peers {
		info.Peers[p] = r.peers[p].status
	}
	return info
}

// waiting returns Info.Waiting. If clients sign, it leaves out requests that only wait behind their owner's others.
func (r *Replica) waiting() uint64 {
	if since, ok := r.oldestWatched(); ok && !r.c.Limits.Signed {
		return r.tick - since
	}
	if oldest := r.pend.timed.Front(); oldest != nil {
		return r.waitOf(oldest.Value.(*group))
	}
	return 0
}

func (r *Replica) normal() bool    { return r.status == message.Normal }
func (r *Replica) takesPart() bool { return r.normal() || r.status == message.Changing }
func (r *Replica) isPrimary() bool { return r.primary() == int(r.c.Self) }
func (r *Replica) primary() int    { return r.primaryOf(r.view) }

// primaryOf returns the primary of a view among the members that vote.
func (r *Replica) primaryOf(view uint64) int {
	return r.members[protocol.Primary(view, len(r.members))]
}

// nextMember returns the first voting peer after index i, wrapping around.
func (r *Replica) nextMember(i int) int {
	for range r.peers {
		i = (i + 1) % r.c.N
		if i != int(r.c.Self) && r.peers[i].votes {
			return i
		}
	}
	return i
}

// gen returns view+1, which marks the votes of the current view (see vote).
func (r *Replica) gen() uint64 { return r.view + 1 }

// countPeers returns the number of voting peers for which ok returns true.
func (r *Replica) countPeers(ok func(*peer) bool) (count int) {
	for _, i := range r.members {
		if i != int(r.c.Self) && ok(&r.peers[i]) {
			count++
		}
	}
	return count
}

// send sends m to one replica, or to Everyone.
func (r *Replica) send(to int, m message.Message) { r.post(Send{To: to, Msg: m}) }

func (r *Replica) post(s Send) {
	if r.c.N > 1 {
		r.out.Sends = append(r.out.Sends, s)
	}
}

func (r *Replica) event(e Event) { r.out.Events = append(r.out.Events, e) }

func (r *Replica) reject(from message.ReplicaID, why Reason, n uint64) {
	r.event(Event{Kind: EvRejected, Replica: from, Reason: why, N: n})
}

func (r *Replica) setStatus(s message.ReplicaStatus, why string) {
	r.status = s
	r.event(Event{Kind: EvStatus, Status: s, Text: why})
}

// halt stops the replica for good. It is called if the replica finds a contradiction that f faulty peers cannot cause,
// or cannot adopt an epoch's settings.
func (r *Replica) halt(why string) {
	r.setStatus(message.Halted, why)
	r.out.Halt = &Halt{Reason: why}
}
