package pbftclient

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/wire"
)

// callingRoll returns a client of four replicas that has lost replica 0, and has begun a roll call through replica 1.
func callingRoll(t *testing.T) *Client {
	c, _ := settled(t, 4)
	c.members, c.n, c.began, c.pace.sawCrowd = []int{0, 1, 2, 3}, 4, time.Now(), true
	c.confirm.wake = make(chan struct{}, 1)
	for i, k := range c.conns {
		k.normal = true
		k.info = &wire.ServerInfo{
			Index: i, Replicas: 4, ClientWindow: 1024, MaxGroup: 256, MaxGroupBytes: 256 << 10, MaxOperationBytes: 1 << 20,
			Normal: true, ManyClients: true, RollCalls: true,
			Ticket: message.Ticket{byte(i + 1)}, VoucherKey: message.Key{byte(i + 1)},
		}
	}
	c.subscribe(c.now())
	c.chooseStreams(c.now(), c.now()+1)

	c.conns[0].up = false
	c.leavePrimary("a test", 0)

	next := c.conns[1]
	next.unconfirmed = true
	next.info.View = 1
	c.advanceMove(nil)
	if next.rollCall == nil {
		t.Fatal("the client makes no roll call")
	}
	return c
}

// The successor and one more replica may both have been retired, and still have all their secrets.
func TestOnlyAQuorumsFreshVouchersConfirmASuccessor(t *testing.T) {
	for _, tt := range []struct {
		name      string
		change    func(c *Client, last *wire.Voucher)
		confirmed bool
	}{
		{name: "a quorum", change: func(*Client, *wire.Voucher) {}, confirmed: true},
		{name: "one replica twice", change: func(c *Client, v *wire.Voucher) { *v = present(c, 2, 0, v.Read) }},
		{name: "the successor itself", change: func(c *Client, v *wire.Voucher) { *v = present(c, 1, 0, v.Read) }},
		{name: "a replica without a ticket", change: func(c *Client, v *wire.Voucher) { *v = present(c, 0, 0, v.Read) }},
		{name: "no such replica", change: func(_ *Client, v *wire.Voucher) { v.Replica = 9 }},
		{name: "a later epoch", change: func(c *Client, v *wire.Voucher) { *v = present(c, 3, 1, v.Read) }},
		{name: "a later epoch, concealed", change: func(c *Client, v *wire.Voucher) { v.MAC = present(c, 3, 1, v.Read).MAC }},
		{name: "an earlier roll call", change: func(c *Client, v *wire.Voucher) { v.MAC = present(c, 3, 0, v.Read+2).MAC }},
		{name: "a false view", change: func(_ *Client, v *wire.Voucher) { v.View = 5 }},
		{name: "answers that were held up", change: func(c *Client, _ *wire.Voucher) {
			c.streams.move.asked = time.Now().Add(-membership.Lifetime)
		}},
		{name: "news of a later epoch", change: func(c *Client, _ *wire.Voucher) { c.conns[0].info.Epoch = 1 }},
	} {
		c := callingRoll(t)
		nonce := c.conns[1].rollCall.Nonce
		answers := []wire.Voucher{present(c, 2, 0, nonce), present(c, 3, 0, nonce)}
		tt.change(c, &answers[1])

		c.advanceMove(answers)
		if got := c.conns[1].up; got != tt.confirmed {
			t.Errorf("%s: the successor's stream is admitted: %t, want %t", tt.name, got, tt.confirmed)
		}
	}
}

// present returns the answer of a replica that is in view 1 of an epoch.
func present(c *Client, replica int, epoch, nonce uint64) wire.Voucher {
	mac := c.conns[replica].voucherKey.RollCall(epoch, 1, nonce)
	return wire.Voucher{Replica: replica, Read: nonce, Epoch: epoch, View: 1, MAC: mac}
}
