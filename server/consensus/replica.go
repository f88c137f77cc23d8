package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// SignFunc signs tag || cluster id || canonical with the replica's key. It is
// a pure function: Ed25519 needs no randomness.
type SignFunc func(tag crypto.Tag, canonical []byte) [crypto.SignatureSize]byte

// Replica is the state of one replica. At every moment
//
//	lastExec <= execSent <= lastCommitted
//	h <= lastCommitted <= h+L
//
// CheckInvariants asserts this in tests and simulations. A replica whose lastExec is
// below h is behind: see catchup.go.
type Replica struct {
	c       Config
	members []int // the replicas that vote, by rising index
	f, q    int
	sign    SignFunc
	out     *Effects // effects of the present step

	status message.ReplicaStatus
	view   uint64
	maxS   uint64 // max-s of the paper (OSDI 4.4): the highest number that the last new view decided

	recorded PersistID // number of the newest batch of records
	durable  PersistID
	deferred []deferred // waiting for their records, oldest first: see durable.go

	h             uint64 // low watermark: the last stable checkpoint
	slots         []slot // entries of the window (h, h+L], n at n mod L
	tail          []slot // stable entries that are not executed here, (lastExec, lastExec+L] up to h, n at n mod L
	freshBytes    int    // size of the fresh bodies above h in the present view
	lastProposed  uint64
	recentClients int    // the most clients that waited for one of the last proposals; it decays
	preparedUpTo  uint64 // the highest number that is prepared in the present view
	lastCommitted uint64 // every batch up to it is committed
	execSent      uint64 // last number given to execution
	lastExec      uint64
	lastTimeUS    int64  // agreed time of the last batch given to execution
	highest       uint64 // highest number with a log entry, or above it
	awaited       uint64 // highest number that should be executed: it is committed, or was accepted or vouched for in this view
	missingBodies int    // number of entries whose body is missing

	ckpt     checkpoints
	pend     pending
	revoked  revocations
	views    views
	catchUp  catchUp
	fetching fetching
	measurements

	tick    uint64
	wallUS  int64
	timers  timers
	outage  outage
	probe   probe
	fill    fill
	peers   []peer
	started PersistID // batch with the record that this replica proposed, 0: it has not
	restart restart
	epoch   epoch
	rejoin  rejoin
	pace    pace
}

// peer is what a replica knows of another one.
type peer struct {
	votes             bool   // it is a member that votes
	heardAt           uint64 // tick of its last message
	hasVoted          bool   // it sent a vote, in this epoch or an earlier one
	answered          bool   // it answered whether it has seen votes of this replica (5.6)
	sawOwnVote        bool   // it has seen votes of this replica
	hasForgotten      bool   // it has seen a vote that this replica has lost
	highestVote       message.PQ
	highestViewChange uint64
	status            message.Status // its last one
	statusAt          uint64         // tick of the last Status sent because it asked
	budget            int            // bytes left for answers to it in this interval
	reserveUsed       int            // bytes of answers beyond that in this interval
	queries           int            // number of its queries in this interval
	discounted        int            // bytes of bodies sent to it at a discount in this view
	budgetAt          uint64         // tick at which the interval began
	load                             // pending requests that it relayed
	watched           load           // groups that are watched because it asked
	fetchedAt         uint64         // tick at which it was last asked for a certificate
	trip              trip
	pace              peerPace
	linkedAt          uint64 // tick at which its link came up, plus one
	acked             uint64 // number of its last new Prepare in this replica's view
	ackedAt           uint64 // tick at which that Prepare came
	owesSince         uint64 // tick since which its next body is awaited
	silences          uint   // times in a row that it let questions for bodies expire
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
		c: c, members: members, f: protocol.MaxFaulty(len(members)), q: protocol.Quorum(len(members)), sign: sign,
		status: message.Normal,
		slots:  make([]slot, c.Window),
		tail:   make([]slot, c.Window),
		peers:  slices.Repeat([]peer{{budget: c.StatusBudget}}, c.N),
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
	r.pend.c, r.pend.clients, r.pend.owners = &r.c, make(map[string]*client), make(map[string]*owner)
	r.timers.second = 10 * c.RetryFirst // RetryFirst is 100 ms
	switch {
	case !r.hasVote(c.Self) || r.isInvited():
		r.status = message.Learner
	case c.Fresh && c.N > 1:
		r.status = message.Starting
	}
	return r, nil
}

// Step handles one input and appends its effects to out. The same inputs give the same
// effects, byte for byte.
func (r *Replica) Step(in *Input, out *Effects) {
	r.out = out
	if r.status == message.Halted {
		return
	}
	switch in.Kind {
	case InMessage:
		if r.epoch.start == nil { // otherwise this epoch is over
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
		r.onExecuted(in.Executed)
	case InCheckpointReady:
		r.onCheckpointReady(in.State)
	case InStart:
		r.onStart()
	case InStateInstalled:
		r.onStateInstalled(in.State, in.Executed.Windows, in.Executed.Next)
	case InFlush:
		r.proposeBatches()
	case InComplaint:
		r.onComplaint()
	case InWantCheckpoint:
		r.onWantCheckpoint(in.N)
	case InDrain:
		if r.isPrimary() {
			r.suspect(Draining)
		}
	case InConnected:
		if int(in.From) < r.c.N && in.From != r.c.Self {
			r.sendStatusTo(int(in.From), true)
			r.peers[in.From].linkedAt = r.tick + 1
			if r.normal() && int(in.From) == r.primary() { // what was forwarded while there was no link is lost
				r.forwardAgain()
			}
		}
	}
	if r.epoch.proven != nil {
		r.beginEpoch(r.epoch.proven)
	}
	r.out = nil
}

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
		r.onRelay(from, m)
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

// mayAsk reports whether a replica without a vote may send a message: it may ask for what it lacks, and
// relay its request to join. What others signed comes from those that vote.
func mayAsk(m message.Message) bool {
	switch m.(type) {
	case *message.Status, *message.Relay, *message.FetchBody, *message.FetchCommitted, *message.FetchCertificate, *message.FetchViewChange:
		return true
	}
	return false
}

// hasVote reports whether a replica votes in the present epoch.
func (r *Replica) hasVote(i message.ReplicaID) bool { return int(i) < r.c.N && r.peers[i].votes }

// Epoch returns the present epoch.
func (r *Replica) Epoch() uint64 { return r.c.Epoch }

// View returns the present view.
func (r *Replica) View() uint64 { return r.view }

// Info is what status pages show of a replica.
type Info struct {
	Epoch                                           uint64
	Boundary                                        uint64 // the last batch of the epoch, 0: its end is not ordered
	View, LowWatermark, LastExecuted, LastCommitted uint64
	Primary                                         int
	Members                                         []int  // that vote, by rising index
	Installing                                      uint64 // checkpoint whose state is being fetched, 0: none
	Status                                          message.ReplicaStatus
	Diverged                                        bool   // this replica's state is not what a quorum certified
	Split                                           uint64 // checkpoint that can no longer get a quorum, 0: none
	Pending, PendingBytes                           int
	RoundTrip                                       uint64           // ticks in which a quorum can answer; 0: unknown
	RetryHint                                       uint64           // ticks after which a client that is refused for overload should ask again
	Peers                                           []message.Status // the last Status of each
}

// Info returns the replica's figures.
func (r *Replica) Info() Info {
	i := Info{
		Epoch: r.c.Epoch, Boundary: r.epoch.boundary,
		View: r.view, Primary: r.primary(), Members: r.members, LowWatermark: r.h, LastExecuted: r.lastExec, LastCommitted: r.lastCommitted,
		Installing: r.catchUp.installing,
		Diverged:   r.ckpt.diverged, Split: r.splitAt(),
		Status: r.status, Pending: r.pend.requests, PendingBytes: r.pend.bytes, RoundTrip: r.ticksToQuorum(), RetryHint: r.retryHint(),
		Peers: make([]message.Status, r.c.N),
	}
	for p := range r.peers {
		i.Peers[p] = r.peers[p].status
	}
	return i
}

func (r *Replica) normal() bool    { return r.status == message.Normal }
func (r *Replica) takesPart() bool { return r.normal() || r.status == message.Changing }
func (r *Replica) isPrimary() bool { return r.primary() == int(r.c.Self) }
func (r *Replica) primary() int    { return r.primaryOf(r.view) }

// primaryOf returns the primary of a view among the members that vote.
func (r *Replica) primaryOf(view uint64) int {
	return r.members[protocol.Primary(view, len(r.members))]
}

// nextMember returns the next other replica after i that votes, in a circle.
func (r *Replica) nextMember(i int) int {
	for range r.peers {
		if i = (i + 1) % r.c.N; i != int(r.c.Self) && r.peers[i].votes {
			return i
		}
	}
	return i
}

// gen returns view+1, which marks votes of the present view: see vote.
func (r *Replica) gen() uint64 { return r.view + 1 }

// countPeers counts the other replicas that vote and for which ok returns true.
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

// halt stops the replica for good: it found a contradiction that f faulty replicas cannot cause.
func (r *Replica) halt(why string) {
	r.setStatus(message.Halted, why)
	r.out.Halt = &Halt{Reason: why}
}
