package pbftclient

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// greetedBy returns a client in epoch 1 that holds back some new streams, whose greetings agree with it.
func greetedBy(t *testing.T, replicas quorum.Set) *Client {
	t.Helper()
	c, _ := newSigningCluster(t).unconfirmedClient(t)
	c.epoch = 1
	c.confirm.reopening = reopening{streams: replicas, began: time.Now()}

	voters := crypto.Digest(signedanswer.VotersDigest(c.known.Anchor()))
	for i := range replicas.All() {
		k := c.conns[i]
		k.up = false
		k.unconfirmed = true
		k.info = &wire.ServerInfo{Index: i, Replicas: 4, Epoch: 1, VotersDigest: voters}
	}
	return c
}

func TestGreetingsAdmitStreamsOnlyIfAQuorumAgreesInTime(t *testing.T) {
	for _, test := range []struct {
		name   string
		change func(c *Client)
		want   bool
	}{
		{name: "equal greetings", change: func(*Client) {}, want: true},
		{name: "an earlier epoch", change: func(c *Client) { c.conns[2].info.Epoch = 0 }},
		{name: "another cluster", change: func(c *Client) { c.conns[2].info.Cluster[0]++ }},
		{name: "other voters", change: func(c *Client) { c.conns[2].info.VotersDigest[0]++ }},
		{name: "a stream that has stayed open", change: func(c *Client) { c.confirm.reopening.drop(2) }},
		{name: "late greetings", change: func(*Client) { time.Sleep(membership.Lifetime) }},
		{name: "a claim of a later epoch", change: func(c *Client) { c.conns[3].info = &wire.ServerInfo{Epoch: 2} }},
	} {
		testport.Bubble(t, func(t *testing.T) {
			c := greetedBy(t, quorum.SetOf(0, 1, 2))
			test.change(c)
			c.confirmHeld()
			if admitted := !c.conns[0].unconfirmed; admitted != test.want {
				t.Errorf("%s: the streams are admitted: %t, want %t", test.name, admitted, test.want)
			}
		})
	}
}

func TestAQuorumOfGreetingsDoesNotAdmitAStreamThatDisagrees(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		c := greetedBy(t, quorum.SetOf(0, 1, 2, 3))
		c.conns[3].info.VotersDigest[0]++

		c.confirmHeld()
		if held := c.voters.Where(func(i int) bool { return c.conns[i].unconfirmed }); held != quorum.SetOf(3) {
			t.Errorf("the streams %b are held back, want only that of replica 3", held)
		}
	})
}
