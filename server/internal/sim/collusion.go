package sim

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Collusion is the state that all liars of a run share: everything that any of them has received, and their keys.
type Collusion struct {
	Liars    []*Liar
	replicas uint64 // replicas has a bit for each liar.

	// These fields hold what the liars have received, oldest first. Each list has at most maxMemory entries.
	Batches     []*message.Batch    // Batches come from proposals and bodies.
	Groups      []request.GroupView // Groups come from batches and relays.
	ViewChanges []*message.ViewChange
	NewViews    []*message.NewView
	Votes       []Vote
	Certificate *message.Certificate // Certificate is the newest certificate, or nil.

	w      *world
	seen   setOf[message.Message]
	number uint64 // number is the last request number that the puppet has used.

	// These fields are shared by all instances of one behaviour.
	twins             map[slot]*twins                       // twins is used by equivocating.
	versions          map[crypto.Digest]*message.ViewChange // versions is described in lie_views.go.
	unproposed        map[uint64]*message.Batch             // unproposed holds the batches of inventedVotes, by number.
	unproposedBodies  map[crypto.Digest]*message.Batch
	victim            string // victim is the client that the starving behaviour targets.
	viewChangesForced bool
	ambush            *ambush // ambush is the latest ambush, or nil.
}

// Vote is a Prepare or a Commit.
type Vote struct {
	Commit  bool
	View, N uint64
	Digest  crypto.Digest
}

// maxMemory is the maximum number of messages of each kind that the liars remember.
const maxMemory = 512

// puppet is the name of a client that the liars control. It has the same rights as other clients.
const puppet = "puppet"

func remember[T any](list []T, more ...T) []T {
	for _, x := range more {
		if len(list) == maxMemory {
			list = slices.Delete(list, 0, maxMemory/4)
		}
		list = append(list, x)
	}
	return list
}

// saw records a message that a liar received.
func (c *Collusion) saw(m message.Message) {
	if v, ok := voteIn(m); ok {
		c.Votes = remember(c.Votes, v)
		return
	}
	if !c.seen.add(m) {
		return
	}
	switch m := m.(type) {
	case *message.PrePrepare:
		if m.Batch != nil {
			c.sawBatch(m.Batch)
		}
	case *message.Body:
		c.sawBatch(m.Batch)
	case *message.Relay:
		c.Groups = remember(c.Groups, m.Group)
	case *message.ViewChange:
		c.ViewChanges = remember(c.ViewChanges, m)
	case *message.NewView:
		c.NewViews = remember(c.NewViews, m)
	case *message.StableCertificate:
		if c.Certificate == nil || m.Certificate.N() > c.Certificate.N() {
			c.Certificate = &m.Certificate
		}
	}
}

func (c *Collusion) sawBatch(b *message.Batch) {
	c.Batches = remember(c.Batches, b)
	c.Groups = remember(c.Groups, b.Groups...)
}

// Sign signs a Checkpoint, ViewChange or NewView as the replica that it names, which must be a liar.
func (c *Collusion) Sign(m interface{ AppendSigned(b []byte) []byte }) {
	sign := func(r message.ReplicaID, tag crypto.Tag) [crypto.SignatureSize]byte {
		if !c.w.plan.lies(int(r)) {
			panic("sim: a liar may use only the keys of liars")
		}
		return c.w.keys.sign(c.w.keys.replica(int(r)), tag, m.AppendSigned(nil))
	}
	switch m := m.(type) {
	case *message.Checkpoint:
		m.Epoch, m.Incarnation = c.envelope(m.Replica)
		m.Signature = sign(m.Replica, crypto.TagCheckpoint)
	case *message.ViewChange:
		m.Epoch, m.Incarnation = c.envelope(m.Replica)
		m.Signature = sign(m.Replica, crypto.TagViewChange)
	case *message.NewView:
		m.Epoch, m.Incarnation = c.envelope(m.Replica)
		m.Signature = sign(m.Replica, crypto.TagNewView)
	}
}

// envelope returns the epoch that a liar is in, and its incarnation there.
func (c *Collusion) envelope(replica message.ReplicaID) (epoch uint64, incarnation uint32) {
	if core := c.w.hosts[replica].core; core != nil && core.EpochStart() != nil {
		m := core.EpochStart()
		return m.Number(), m.Epoch.Replicas[replica].Number
	}
	return 0, message.FirstIncarnation
}

// Group returns a group with one new request, signed by the puppet.
func (c *Collusion) Group(op string) request.GroupView {
	return c.SignGroup(1, newRequest(c.number+1, []byte(op)))
}

// SignGroup returns a group signed by the puppet, and marks its request numbers as used.
func (c *Collusion) SignGroup(session uint64, requests ...request.Request) request.GroupView {
	if last := requests[len(requests)-1].Number; last < request.MaxNumber {
		c.number = max(c.number, last)
	}
	return c.w.keys.signGroup(&request.Group{Client: puppet, Session: session, Requests: requests})
}

// Batch returns a valid batch at sequence number n. wallUS is its timestamp, in microseconds since 1970.
func (c *Collusion) Batch(n uint64, wallUS int64, groups ...request.GroupView) *message.Batch {
	return message.NewBatch(clusterID, message.Header{Epoch: c.w.latestEpoch(), N: n, WallUS: wallUS}, groups)
}

// ViewChangesFor returns each replica's newest view change for a view, sorted by sender.
func (c *Collusion) ViewChangesFor(view uint64) []*message.ViewChange {
	set := make([]*message.ViewChange, c.w.plan.slots())
	for _, m := range c.ViewChanges {
		if m.NewView == view {
			set[m.Replica] = m
		}
	}
	return slices.DeleteFunc(set, func(m *message.ViewChange) bool { return m == nil })
}

// ViewChange returns a view change, signed by a liar, that contains nothing but the newest certificate known
// to the liars.
func (c *Collusion) ViewChange(replica int, view uint64) *message.ViewChange {
	m := &message.ViewChange{Replica: message.ReplicaID(replica), NewView: view}
	if c.Certificate != nil {
		m.H = c.Certificate.N()
		m.Certificate = *c.Certificate
	}
	c.Sign(m)
	return m
}

// NewView returns a new view signed by the view's primary, which must be a liar. set must be sorted by
// sender. The decision need not follow from it.
func (c *Collusion) NewView(view uint64, set []*message.ViewChange, decided crypto.Digest) *message.NewView {
	primary := message.ReplicaID(c.w.primaryOf(c.w.latestEpoch(), view))
	m := &message.NewView{Replica: primary, View: view, DecisionDigest: decided}
	for _, vc := range set {
		m.ViewChanges = append(m.ViewChanges, message.ViewChangeRef{Replica: vc.Replica, Digest: vc.Digest(clusterID)})
	}
	c.Sign(m)
	return m
}
