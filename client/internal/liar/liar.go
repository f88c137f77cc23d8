// Package liar is a faulty replica for the tests of clients.
//
// A [Liar] stands at the public address of one replica, and holds that replica's key. It learns the truth from the real
// replica behind it, and passes on whatever its seed suggests, over gRPC and as JSON. It also stands before the correct
// replicas, where it changes nothing, but overhears and delays what they say, as the network may.
//
// The liar finds methods and fields by reflection, so it lies about a new one from its first day. Only the lies that
// need a signature or a special encoding know the types that they forge.
//
// liar.go chooses the tactics, front.go serves the ports, and relay.go applies the tactics to calls. The lies
// themselves are in alter.go, sign.go, pages.go, useless.go and burden.go, and draw on what memory.go has overheard.
// rival.go adds the requests of other callers, and saved.go edits saved proofs.
//
// # The trials
//
// "make liar CLIENT=Python RANGE=17" runs one seed against one client, and "-run GoClient -seeds 100-199" does the like
// under go test. The seed does not determine the timing, so a failure may take several attempts to repeat.
//
// In each trial, one program runs throughout, while another is restarted again and again. Meanwhile, a replica is
// added, another is removed, and the cluster is sealed. Every call must succeed, and return the truth. The first three
// seeds are repeated with distant replicas, which ask early questions, and with one replica of the latest release.
//
// The liar lies only to clients, and votes correctly. It never makes up an address, since a client might dial it. The
// trials' locks last too long to need renewing, which is left to tools/faults.
package liar

import (
	"crypto/ed25519"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/crypto"
)

// A Tactic is one way to misbehave.
type Tactic string

// These are the tactics.
const (
	Alter      Tactic = "alter"      // Alter changes some fields of a response, and signs it again.
	Replay     Tactic = "replay"     // Replay sends an earlier response, whose signatures are still valid.
	Invent     Tactic = "invent"     // Invent answers at once, before any replica knows the answer.
	Misask     Tactic = "misask"     // Misask has the others sign the answer to a slightly different question.
	Refuse     Tactic = "refuse"     // Refuse carries a call out, and then reports an error.
	Delay      Tactic = "delay"      // Delay holds a response back, so that later ones overtake it.
	Drop       Tactic = "drop"       // Drop never sends a response.
	Repeat     Tactic = "repeat"     // Repeat sends a message of a stream three times.
	Understate Tactic = "understate" // Understate reports request numbers that were reached long ago.
	Withhold   Tactic = "withhold"   // Withhold leaves out whatever the signatures do not cover.
	Pad        Tactic = "pad"        // Pad adds megabytes in a field that nobody knows.
	Flood      Tactic = "flood"      // Flood sends a stream of padded messages about batches that do not exist.
	Junk       Tactic = "junk"       // Junk attaches a long chain of well-formed proofs that prove nothing.

	// Sever is the network's help. It fails JSON calls to correct replicas, which drives the libraries back to a liar
	// that they have learnt to avoid. The Go client listens to all replicas anyway.
	Sever Tactic = "sever"

	// These need [Rivals], and apply to the groups that the libraries send.
	Outrun Tactic = "outrun" // Outrun carries a group out, has its numbers closed, and then refuses it.
	Copy   Tactic = "copy"   // Copy has a group compete with another client's that has the same session.

	// Mispage needs [Options.Entries]. It answers a direct read with an old page, a shortened one, or another key's.
	Mispage Tactic = "mispage"
)

// lies lists the tactics of the liar itself.
var lies = []Tactic{
	Alter, Replay, Invent, Misask, Refuse, Delay, Drop, Repeat, Understate, Withhold, Pad, Flood, Junk,
}

// A Plan holds the tactics of one liar. It uses each in one of the given number of opportunities.
type Plan map[Tactic]int

// PlanOf returns the plan for a seed. An even seed mixes the tactics at random. The odd seeds take one tactic each, in
// turn, and use it at every opportunity: clients soon stop asking a replica that is caught lying, so some harm can be
// done only by one that is otherwise flawless. Every second pass through the tactics adds Sever.
func PlanOf(seed uint64) Plan {
	if seed%2 == 1 {
		count := uint64(len(lies))
		plan := Plan{lies[seed/2%count]: 1}
		if seed/2/count%2 == 1 {
			plan[Sever] = 2
		}
		return plan
	}

	random := rand.New(rand.NewPCG(seed, 1))
	plan := Plan{Alter: 2, Invent: 3, Sever: 2}
	for _, tactic := range lies {
		if random.IntN(2) == 0 {
			plan[tactic] = 2 << random.IntN(4)
		}
	}
	return plan
}

// String lists the tactics with their frequencies.
func (p Plan) String() string {
	var parts []string
	for _, tactic := range slices.Sorted(maps.Keys(p)) {
		parts = append(parts, fmt.Sprintf("%s 1/%d", tactic, p[tactic]))
	}
	return strings.Join(parts, ", ")
}

// Options describe a liar.
type Options struct {
	// Seed determines the plan and the random choices. Which message meets which choice depends on the scheduler.
	Seed    uint64
	Cluster crypto.ClusterID
	// Index is the index of the faulty replica.
	Index int
	// Caller is the key of the clients under test. Replicas believe each other about who is calling, so a faulty one
	// can ask its peers anything in a caller's name. The liar has the same power by showing this key to its replica.
	Caller ed25519.PrivateKey
	// Distance is the least time by which the messages of correct replicas are delayed, so that the liar is the nearest.
	Distance time.Duration
	// Rivals, if it is set, adds the tactics Outrun and Copy to the plan.
	Rivals *Rivals
	// Entries adds the tactic Mispage to the plan. For some seeds, that replaces the plan; see [OnlyMispages].
	Entries bool
}

// A Liar is one faulty replica. It is safe for concurrent use.
type Liar struct {
	o    Options
	plan Plan
	junk []junkChain // junk holds chains of proofs, if the plan needs them. It never changes.
	sent atomic.Int64

	// mu guards the fields below. It is held while a lie is made up, but never while the liar waits or sends.
	mu        sync.Mutex
	random    *rand.Rand
	signers   map[int]crypto.Signer // signers holds the key of each front. Only understate uses those of the others.
	port      string                // port is the liar's own port.
	memory    memory
	allowance int // allowance is how many more bytes of padding and junk may be sent.
	told      map[Tactic]int
}

// New returns a liar that has no ports yet.
func New(o Options) *Liar {
	l := &Liar{
		o: o, plan: PlanOf(o.Seed), random: rand.New(rand.NewPCG(o.Seed, 0)),
		signers: map[int]crypto.Signer{}, memory: newMemory(), told: map[Tactic]int{},
	}
	if o.Rivals != nil {
		l.plan[Outrun] = 2
		l.plan[Copy] = 6
	}
	if o.Entries {
		l.plan[Mispage] = 2
	}
	if o.Entries && OnlyMispages(o.Seed) {
		l.plan = Plan{Mispage: 1, Sever: 2}
	}
	if l.plan[Junk] > 0 {
		l.junk = junkChains(o.Cluster)
	}
	return l
}

// Allow lets the liar send the given number of bytes of padding and junk from now on. Without a limit, a test would
// spend all its time on encrypting them.
func (l *Liar) Allow(bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.allowance = bytes
}

// Sent returns the number of bytes that the faulty replica has sent to clients.
func (l *Liar) Sent() int64 { return l.sent.Load() }

// Told returns how often each kind of lie has been told.
func (l *Liar) Told() map[Tactic]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.told)
}

// tries reports whether a tactic's turn has come. l.mu must be held, as for all unexported methods that do not lock it.
func (l *Liar) tries(t Tactic) bool { return l.plan[t] > 0 && l.oneIn(l.plan[t]) }

// uses is like tries, for a tactic that always applies, and counts it.
func (l *Liar) uses(t Tactic) bool {
	if !l.tries(t) {
		return false
	}
	l.told[t]++
	return true
}

func (l *Liar) oneIn(n int) bool { return l.random.IntN(n) == 0 }

// upTo returns a time of at most the given length. Short times are as likely as long ones, by orders of magnitude.
func (l *Liar) upTo(most time.Duration) time.Duration {
	return time.Duration(l.random.Int64N(1 + int64(most)>>l.random.IntN(8)))
}

func pick[T any](l *Liar, choices ...T) T { return choices[l.random.IntN(len(choices))] }
