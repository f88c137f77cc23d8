//go:build !quick

package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/program"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file compares the ledger with its translation, examples/programs/ledger.star.

// A contender is one of the two ledgers, and its state.
type contender struct {
	*execution.Store
	deployment.Slots

	app     statemachine.StateMachine
	results statemachine.Results
	events  []string
}

func inGo(testing.TB) *contender {
	return &contender{Store: execution.NewStore(crypto.ClusterID{}), app: Ledger{}}
}

func asProgram(tb testing.TB) *contender {
	source, err := os.ReadFile("../programs/ledger.star")
	if err != nil {
		tb.Fatal(err)
	}

	store := execution.NewStore(crypto.ClusterID{})

	c := &contender{Store: store, Slots: deployment.Slots{Store: store}, app: new(program.App)}
	c.Want(string(source), program.Language, 1)
	c.Activate(1)
	return c
}

// timerHost implements the only part of deployment.Host that the ledger needs.
type timerHost struct{ deployment.Host }

func (timerHost) TimerIndexBytes() int { return 0 }

func (c *contender) Host() deployment.Host { return timerHost{} }

func (c *contender) Emit(topic string, data []byte) {
	c.events = append(c.events, topic+" "+string(data))
}

func (c *contender) Atomically(f func() error) error {
	earlier := c.events
	err := c.Store.Atomically(f)
	if err != nil {
		c.events = earlier
	}
	return err
}

// apply executes a batch, and returns its first result.
func (c *contender) apply(timeUS int64, ops ...statemachine.Op) string {
	c.results.Reset()
	c.events = c.events[:0]
	timers := c.TakeDue(timeUS)
	if _, isProgram := c.app.(*program.App); isProgram { // A program's timers stay set until it has handled them.
		for _, timer := range timers {
			_ = c.SetTimer(timer.Key, timer.AtUS) // The store has no limit.
		}
	}
	c.app.Apply(&statemachine.Batch{TimeUS: timeUS, Version: 1, Ops: ops, Timers: timers}, c, &c.results)
	return string(c.results.Get(0))
}

func operation(client, format string, args ...any) statemachine.Op {
	return statemachine.Op{Client: client, Data: fmt.Appendf(nil, format, args...)}
}

// randomOperation returns an operation that is usually valid. hold is the id of the latest hold.
func randomOperation(random *rand.Rand, hold string) statemachine.Op {
	pick := func(usual, odd string) string {
		choices := strings.Split(usual, ",")
		if random.IntN(8) == 0 {
			choices = strings.Split(odd, ",")
		}
		return choices[random.IntN(len(choices))]
	}

	bank := pick("north,south", "west,n@rth")
	own := pick(bank, "north,") + pick("/anna,/B_2.x-y", `,/,/a/b,/"\,/`+strings.Repeat("x", 41))
	other := pick("north/anna,south/anna,south/B_2.x-y", "south/nobody,anna")
	amount := pick("1,99,100,101,2500", "0,-5,+7,++7,007,1.5,1_0,0x10,ten,999999999990000,1000000000000001,"+
		"9223372036854775808,,1 2,"+strings.Repeat("9", 300))
	duration := pick("2s,90s,1m30s,1.5m,2500ms", "0,0s,-1s,+3s,5,s,.s,.5s,1.s,1.2.3s,1d,720h,720h1us,9999999999999h,1S")

	forms := [][]string{
		{"open", own}, {"deposit", own, amount}, {"transfer", own, other, amount}, {"hold", own, other, amount, duration},
		{"capture", hold}, {"balance", own}, {"statement", own}, {"statement", own, amount}, {pick("help", ",open")},
	}
	return operation(bank+pick("", "/2"), "%s", strings.Join(forms[random.IntN(len(forms))], pick(" ", "\t,  ,\r\n")))
}

func TestTheProgramAnswersLikeTheGoLedger(t *testing.T) {
	for seed := range longtest.Pick(2, 100) {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		original := inGo(t)
		program := asProgram(t)
		seen := map[string]bool{}
		hold := "none"

		for i := range int64(3000) {
			op := randomOperation(random, hold)
			want := original.apply(i*500_000, op)
			got := program.apply(i*500_000, op)
			if got != want || !slices.Equal(program.events, original.events) {
				t.Fatalf("seed %d, step %d: %s: %q gives %q and the events %q, want %q and %q",
					seed, i, op.Client, op.Data, got, program.events, want, original.events)
			}

			if !strings.HasPrefix(want, "ERROR ") {
				verb, _ := split(op.Data)
				seen[verb] = true
				if verb == "hold" {
					hold = want
				}
			}
			for _, event := range original.events {
				seen[strings.Fields(event)[0]] = true
			}
		}

		if len(seen) != 8 {
			t.Errorf("seed %d has covered only %v, want seven operations and an expiry", seed, seen)
		}
	}
}

// BenchmarkTransfer measures a transfer between two banks, with its fee, in batches of 256. Run it with -cpu 1, so that
// the time includes the garbage collector's.
func BenchmarkTransfer(b *testing.B) {
	b.Run("go", func(b *testing.B) { benchmarkTransfer(b, inGo(b)) })
	b.Run("program", func(b *testing.B) { benchmarkTransfer(b, asProgram(b)) })
}

func benchmarkTransfer(b *testing.B, c *contender) {
	const accounts = 1000
	for i := range accounts {
		c.apply(1, operation("north", "open north/%d", i), operation("south", "open south/%d", i),
			operation("north", "deposit north/%d 1000000000000", i))
	}

	ops := make([]statemachine.Op, b.N)
	for i := range ops {
		ops[i] = operation("north", "transfer north/%d south/%d %d", 7*i%accounts, 13*i%accounts, 1+i%900)
	}

	b.ReportAllocs()
	b.ResetTimer()
	for batch := range slices.Chunk(ops, 256) {
		if result := c.apply(2, batch...); len(c.events) != len(batch) {
			b.Fatalf("%d of %d transfers succeeded; the first result is %q", len(c.events), len(batch), result)
		}
	}
}
