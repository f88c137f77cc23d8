package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/message"
)

// TestNoFaultyPrimaryIsBackWithEveryEpoch: one liar starves a client as the first primary of the first
// epoch, and another one rejoins without end. Each epoch must have another first primary.
func TestNoFaultyPrimaryIsBackWithEveryEpoch(t *testing.T) {
	t.Parallel()
	// The client calls only a correct replica, so the liar gets its requests by relays alone.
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
