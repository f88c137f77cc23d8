package consensus

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// An endless stream of clients sends one small request each, so that more than a batch of them is always waiting.
func TestSection4_2_ALargeRequestWaitsForFewRounds(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.Pipeline, c.Window, c.WindowBytes = 1, 400, 1<<30 })
	group := func(client string, size int) request.GroupView {
		r := request.Request{Number: 1, Kind: request.KindOperation, Op: make([]byte, size), ClientTime: request.NoClientTime}
		v, err := request.ParseGroup((&request.Group{Client: client, Session: 7, Requests: []request.Request{r}}).Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	comers := 0
	fill := func() {
		for ; l.pend.requests < 200; comers++ {
			l.do(Input{Kind: InRequest, Group: group(fmt.Sprint("c", comers), 900)})
		}
	}
	fill()
	l.do(Input{Kind: InRequest, Group: group("large", 60_000)})
	for n := uint64(1); l.done["large#1"] == 0; n++ {
		if n > 12 {
			t.Fatal("the large request was not executed within 12 batches")
		}
		l.commit(n, l.peek(n).body(l.peek(n).digest))
		fill()
	}
}

func TestSection4_2_TheLastPipelineSlotWaitsForManyClients(t *testing.T) {
	for name, c := range map[string]struct {
		first, second int // These are the numbers of clients in the two rounds.
		commit        bool
		proposed      uint64
	}{
		"after few clients":      {manyClients - 1, 1, false, 2},
		"fewer than before":      {manyClients, manyClients - 1, false, 1},
		"as many as before":      {manyClients, manyClients, false, 2},
		"with nothing in flight": {manyClients, 1, true, 2},
	} {
		l := newLab(t, 4, 0, func(c *Config) { c.Depth, c.Limits.MaxBatch = 2, 100 })
		for number, clients := range []int{c.first, c.second} {
			for i := range clients {
				l.step(Input{Kind: InRequest, Group: makeGroup(fmt.Sprint("c", i), uint64(number))})
			}
			l.flush()
		}
		if c.commit {
			l.commit(1, l.peek(1).body(l.peek(1).digest))
		}
		if l.lastProposed != c.proposed {
			t.Errorf("%s: the primary proposed %d batches, want %d", name, l.lastProposed, c.proposed)
		}
	}
}

// The check of the turns relies on this (ext_pace_turns.go).
func TestSection8_3_NobodyGetsASecondTurnBeforeASmallGroup(t *testing.T) {
	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 0))
		l := newLab(t, 4, 0, func(c *Config) { c.Pipeline, c.Window, c.WindowBytes = 1, 400, 1<<30 })
		number := uint64(0)
		send := func(client string, size int) {
			number++
			l.pend.addGroup(l.pend.client([]byte(client)), sizedGroup(client, number, size), []uint64{number}, -1)
		}

		waited := 0
		for range 100 {
			for range random.IntN(30) {
				send(fmt.Sprint("busy", random.IntN(5)), random.IntN(quantum<<random.IntN(3)))
			}
			l.selectGroups()
			send("victim", random.IntN(smallBytes-100))

			others := map[string]*owner{}
			l.pace.laps.since = 0
			for served := false; !served; {
				for _, g := range l.selectGroups() {
					if served = served || string(g.Client) == "victim"; served {
						break
					}

					// At worst, the first byte completes a quantum.
					others[string(g.Client)] = cmp.Or(others[string(g.Client)], &owner{turns: turns{bytes: quantum - 1}})
					l.noteTurn(others[string(g.Client)], &slot{acceptedAt: 1}, len(g.Raw), true)
					waited++
				}
			}
			if l.pace.laps.since != 0 {
				t.Fatalf("seed %d: a backup would have seen a second turn", seed)
			}
		}
		if waited == 0 {
			t.Errorf("seed %d: the victim never had to wait", seed)
		}
	}
}

// newWitness returns a backup that watches a small group at the request of another.
func newWitness(t *testing.T) (*lab, *group) {
	l := newLab(t, 4, 2, roomy)
	l.run(1, 1)
	l.ticksInTouch(10)
	l.want(l.hear(1, &message.Relay{Group: sizedGroup("victim", 1, 10), Watch: true}), "send 0: relay victim")
	return l, l.pend.oldest()
}

// passOver shows the backup that others have had two turns while g waited, and reports whether it accuses the primary.
func (l *lab) passOver(g *group) (accuses bool) {
	l.pace.laps.since = l.serviceTime() + l.timeout()
	g.dueBatch = 1
	l.act(func(r *Replica) { accuses = r.reviewTurns() })
	return accuses
}

// The primary may have had no room for a group while its owner was being served.
func TestSection8_3_AWitnessOffersAGroupAgainAfterItsOwnersTurn(t *testing.T) {
	l, g := newWitness(t)
	l.ticks(1)
	l.noteTurn(g.client.owner, l.peek(1), 10, true)
	l.ticks(1)
	l.startTiming(g)

	if l.passOver(g) {
		t.Error("the witness accuses the primary without offering the group again")
	}
	if !l.passOver(g) {
		t.Error("the witness does not accuse a primary that has ignored its offer")
	}
}

// A correct primary makes an owner sit out rounds after a large group.
func TestSection8_3_AnOwnerInDebtIsNotOwedATurn(t *testing.T) {
	l, g := newWitness(t)
	l.noteTurn(g.client.owner, l.peek(1), 100*quantum, true)

	for range 3 {
		l.ticks(1)
		if l.passOver(g) {
			t.Fatal("the witness accuses the primary on behalf of an owner in debt")
		}
	}
}
