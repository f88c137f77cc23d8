package consensus

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// fresh starts n replicas without disks, and runs them until they have established that they are new.
func fresh(t *testing.T, n int) (*cluster, func(*Config)) {
	edit := func(c *Config) { c.Fresh = true }
	c := newCluster(t, n, edit)
	for i := range c.nodes {
		c.begin(i)
	}
	c.settle("the start", func() bool {
		for _, nd := range c.nodes {
			if !nd.normal() {
				return false
			}
		}
		return true
	})
	return c, edit
}

func (c *cluster) begin(i int) {
	c.nodes[i].step(Input{Kind: InStart})
	c.nodes[i].flush()
}

// Three of four replicas lose their data at once, because they have no disks or their disks were emptied. Only the
// fourth remembers their votes, and it might be lying, but a certificate carries their signatures. They must not
// order different batches at numbers that clients have been answered for.
func TestSection5_4_ACertificateProvesThatTheMemoryWasLost(t *testing.T) {
	t.Run("the fourth replica keeps running", func(t *testing.T) { loseThree(t, false) })
	t.Run("the fourth replica restarts from its disk", func(t *testing.T) { loseThree(t, true) })
}

func loseThree(t *testing.T, again bool) {
	c, edit := fresh(t, 4)
	for x := range uint64(5) {
		c.request(0, Source{}, "a", x)
		c.settle("a request", func() bool { return c.live(int(x) + 1) })
	}
	c.settle("a checkpoint", func() bool { return c.nodes[0].h == 4 })
	c.queue = nil
	for i := 1; i < 4; i++ {
		c.start(i, 4, edit)
		c.begin(i)
	}
	if again {
		c.restart(0, 4, nil)
	}
	for end := c.tick + 20*c.nodes[0].Replica.c.Timeout; c.tick < end; {
		if len(c.queue) > 0 {
			c.deliver(0)
			continue
		}
		c.ticks(1)
		if c.tick%100 == 0 {
			c.request(1, Source{}, "b", 1)
		}
	}
	c.checkAgreement()
	votes := 0
	for _, nd := range c.nodes {
		if nd.normal() || nd.status == message.Changing {
			votes++
		}
	}
	if votes >= 3 {
		t.Errorf("%d replicas are voting, although only one has kept its data", votes)
	}
}

// A faulty peer claims to have a checkpoint, but never sends its certificate.
func TestSection5_6_AClaimedCheckpointOnlyCausesADelay(t *testing.T) {
	l := newLab(t, 4, 1, func(c *Config) { c.Fresh = true })
	l.do(Input{Kind: InStart})
	l.hear(0, &message.Status{H: 1 << 40})
	l.wantNone(l.hear(2, &message.Status{}), "event status")
	l.ticks(int(l.Replica.c.Timeout))
	l.want(l.hear(3, &message.Status{}), "event status normal")
}

// All peers have restarted in the meantime, so none of them remembers this replica's votes.
func TestSection5_7_AnOldCopyOfTheDiskIsRevealedByTheReplicasOwnSignature(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.run(1, 4)
	own := l.vote(1, 8, letter('s'))
	cert := &message.StableCertificate{}
	cert.Certificate.Votes = []message.Checkpoint{*l.vote(0, 8, letter('s')), *own, *l.vote(2, 8, letter('s'))}
	l.want(l.hear(2, cert), "status learner", "lost")
	l.wantNone(l.hear(0, &message.PrePrepare{Batch: l.batch(9, "a", 9)}), "send all: prepare")
}

// The certificate that proves the loss arrives in the view changes that make this replica the primary. The replica
// must neither send a new view nor repeat its own view change, which lacks the forgotten votes.
func TestSection5_7_AReplicaThatLostVotesNeverLeadsAView(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.run(1, 4)
	certified := func(m *message.ViewChange) {
		m.H = 8
		m.Certificate.Votes = []message.Checkpoint{
			*l.vote(0, 8, letter('s')), *l.vote(1, 8, letter('s')), *l.vote(2, 8, letter('s')),
		}
	}
	lines := l.hear(0, l.viewChange(0, 1, certified))
	lines = append(lines, l.hear(2, l.viewChange(2, 1, certified))...)
	l.want(lines, "view-change v1 by=1")
	own := l.views.own.Digest(l.c.id)
	lines = append(lines, l.hear(3, l.viewChange(3, 1, certified))...)
	l.want(lines, "status learner")
	l.wantNone(lines, "new-view")
	l.wantNone(l.hear(2, &message.FetchViewChange{
		View: 1, Ref: message.ViewChangeRef{Replica: 1, Digest: own},
	}), "view-change")
}

// No certificate carries the replica's signature, and no peer has its votes in memory. Only the peers' disks record
// them.
func TestSection5_7_AnOldCopyIsNoticedAfterAllReplicasRestart(t *testing.T) {
	for _, tt := range []struct {
		name   string
		copied int // copied is the number of requests before the copy is made.
		want   message.ReplicaStatus
	}{
		{"an old copy", 2, message.Learner},
		{"the disk as it was", 10, message.Normal},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newCluster(t, 4, nil)
			c.startAll()
			const old = 3
			var log []Record
			for x := range 10 {
				c.request(0, Source{}, "a", uint64(x))
				for len(c.queue) > 0 {
					if _, ok := c.queue[0].msg.(*message.Checkpoint); ok && c.queue[0].from == old {
						c.queue = c.queue[1:] // The vote arrives too late for the certificate.
						continue
					}
					c.deliver(0)
				}
				if x+1 == tt.copied {
					log = slices.Clone(c.nodes[old].log)
				}
			}
			for i, nd := range c.nodes {
				if nd.h != 8 || len(nd.executed) != 10 {
					t.Fatalf("replica %d has h=%d and has executed %d batches, want h=8 and 10 batches", i, nd.h, len(nd.executed))
				}
			}
			c.nodes[old].log = log
			for _, nd := range c.nodes {
				nd.stopped = true
			}
			for i := range c.nodes {
				c.restart(i, 0, nil)
			}
			c.settle("the end of the replica's startup", func() bool { return c.nodes[old].status != message.Starting })
			c.drain()
			if got := c.nodes[old].status; got != tt.want && (got != message.Changing || tt.want != message.Normal) {
				t.Errorf("the status is %s, want %s", got, tt.want)
			}
		})
	}
}

// In a large cluster, the peers take turns exchanging certificates. A starting replica cannot wait for a peer's turn,
// because that peer may hold the only proof of its forgotten votes.
func TestAStartingReplicaAsksEveryPeerForItsCertificateAtOnce(t *testing.T) {
	const n = 31
	for peer := 1; peer <= 3; peer++ { // Each of these peers has a different turn.
		c := newCluster(t, n, func(c *Config) { c.Fresh = true })
		c.begin(0)
		nd, from := c.nodes[0], message.ReplicaID(peer)
		h := nd.Replica.c.Interval
		nd.do(func(r *Replica) { r.onStatus(from, &message.Status{Status: message.Normal, H: h}) })
		if !slices.ContainsFunc(c.queue, func(e envelope) bool {
			_, ok := e.msg.(*message.FetchCertificate)
			return ok && e.to == peer
		}) {
			t.Fatalf("replica %d was not asked for its certificate", peer)
		}
		proof := &message.StableCertificate{}
		for i := range message.ReplicaID(nd.q) {
			proof.Certificate.Votes = append(proof.Certificate.Votes, message.Checkpoint{Replica: i, N: h})
		}
		nd.do(func(r *Replica) { r.onStableCertificate(from, proof) })
		if nd.status != message.Learner {
			t.Errorf("the status is %s after a certificate with a forgotten vote, want %s", nd.status, message.Learner)
		}
	}
}
