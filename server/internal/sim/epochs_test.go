package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// TestNoFaultyPrimaryIsBackWithEveryEpoch has two liars. One is the first primary of the first epoch and
// starves a client, while the other keeps rejoining to start new epochs. Each epoch must begin with a
// different primary.
func TestNoFaultyPrimaryIsBackWithEveryEpoch(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	// The client calls only a correct replica, so its requests reach the liar only as relays.
	deaf := &scripted{receive: func(_ *Liar, _ int, m message.Message) bool {
		relay, ok := m.(*message.Relay)
		return !ok || string(request.NameOf(relay.Group.Client)) == request.MemberClient
	}}
	w := withLiar(0, deaf, func(p *Plan) {
		p.Timeout, p.MaxTimeout, p.SyncInterval, p.Retry, p.End = 50, 100, 25, 250_000, 3_000_000
		p.N, p.Liars = 7, append(p.Liars, LiarPlan{Replica: 2, Behaviours: []string{rejoinsForEver}})
		p.Clients[0] = ClientPlan{Mode: ModeUnary, OneReplica: true, Window: 8, Group: 1, Requests: 40, Pause: 50_000}
	})
	wantNoViolation(t, w)
	wantCovered(t, w, "epochs entered")
}
