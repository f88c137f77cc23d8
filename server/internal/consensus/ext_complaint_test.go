package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

func TestSection7_2_AComplaintMakesAllWatchWhatIsPending(t *testing.T) {
	l := newLab(t, 4, 2, nil)
	l.watched(1)
	l.want(l.do(Input{Kind: InComplaint}), "event complaint", "send all: relay a#1 count=1 watch=true")
	l.wantNone(l.do(Input{Kind: InComplaint}), "send") // Only one complaint per second has an effect.
	if l.status != message.Normal {
		t.Fatal("a complaint alone deposed the primary")
	}
}

func TestSection7_2_AComplaintWithNothingPendingProbesThePrimary(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.want(l.do(Input{Kind: InComplaint}), "send 0: status", "probe=true")
	l.wantNone(l.ticks(int(l.Replica.c.Timeout)-1), "view-change")
	l.want(l.ticks(1), "send all: view-change v1 by=1")
}

func TestSection7_2_AProbeThatIsAnsweredChangesNothing(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	l.do(Input{Kind: InComplaint})
	l.ticks(50)
	l.commit(1, message.NewBatch(l.c.id, message.Header{N: 1}, nil))
	l.wantNone(l.ticks(3*int(l.Replica.c.Timeout)), "view-change", "probe=true")
}

func TestSection4_9_ThePrimaryAnswersAProbeWithAnEmptyBatch(t *testing.T) {
	l := newLab(t, 4, 0, nil)
	probe := &message.Status{Status: message.Normal, Probe: true}
	l.want(l.hear(1, probe), "send all: pre-prepare v0 n1", "count=0")
	l.wantNone(l.hear(2, probe), "pre-prepare v0 n2")
	l.commit(1, l.slot(1).body(l.slot(1).digest))
	l.wantNone(l.hear(2, probe), "pre-prepare v0 n2") // At most one empty batch is proposed per second.
	l.ticks(101)
	l.wantNone(l.hear(2, &message.Status{View: 1, Status: message.Normal, Probe: true}), "pre-prepare v0 n2")
	l.want(l.hear(2, probe), "pre-prepare v0 n2")
}

func TestSection7_2_ComplaintsOnAWorkingClusterDeposeNobody(t *testing.T) {
	c := newCluster(t, 4, nil)
	for range 20 {
		for _, nd := range c.nodes {
			nd.step(Input{Kind: InComplaint})
			nd.flush()
		}
		at := c.tick
		c.settle("the end of the pause", func() bool { return c.tick > at+50 })
	}
	for _, nd := range c.nodes {
		if nd.view != 0 || nd.views.asked != 0 || nd.lastExec == 0 {
			t.Fatalf("a replica is in view %d, asked for view %d and executed %d batches; want view 0 and some batches",
				nd.view, nd.views.asked, nd.lastExec)
		}
	}
}

func TestSection7_2_AComplaintAboutASilentPrimaryDeposesIt(t *testing.T) {
	c := newCluster(t, 4, nil)
	c.nodes[0].stopped = true
	for _, nd := range c.nodes[1:] {
		nd.step(Input{Kind: InComplaint})
		nd.flush()
	}
	c.settle("view 1", func() bool { return c.nodes[1].view == 1 && c.nodes[2].view == 1 && c.nodes[3].view == 1 })
	c.settle("an answer to the probe in view 1",
		func() bool { return c.nodes[3].lastExec == 1 && !c.nodes[3].probe.open })
}

// One replica keeps asking for empty batches, and the timeout is short. The probes of other replicas must still be
// answered in time.
func TestSection7_2_ProbesOfOthersHideNoAnswer(t *testing.T) {
	c := newCluster(t, 4, func(c *Config) { c.Timeout = 50 })
	for range 1000 {
		c.nodes[0].step(Input{Kind: InMessage, From: 3, Msg: &message.Status{Status: message.Normal, Probe: true}})
		c.nodes[0].flush()
		if c.tick%103 == 5 {
			c.nodes[1].step(Input{Kind: InComplaint})
			c.nodes[1].flush()
		}
		c.drain()
		c.ticks(1)
	}
	if nd := c.nodes[1]; nd.views.asked != 0 || nd.lastExec == 0 {
		t.Errorf("replica 1 asked for view %d and executed %d batches, want no view change and some batches",
			nd.views.asked, nd.lastExec)
	}
}

// A primary that lags still orders requests, so it answers probes too.
func TestSection4_9_APrimaryWithoutTheStateAnswersAProbe(t *testing.T) {
	l := newLab(t, 4, 0, nil)
	var c message.Certificate
	for i := 1; i < 4; i++ {
		c.Votes = append(c.Votes, *l.vote(i, 20, crypto.Digest{5}))
	}
	l.hear(1, &message.StableCertificate{Certificate: c})
	l.want(l.hear(1, &message.Status{Status: message.Normal, Probe: true, H: 20}), "send all: pre-prepare v0 n21")
}
