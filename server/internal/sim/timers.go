package sim

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/statemachine"
)

// In some runs the application sets timers. The checker compares the timers that fire with a model (I40, I41), and
// the liveness check waits for them while the clients are idle (L20).

// TimersPlan describes the timers that the application sets.
type TimersPlan struct {
	// Longest is the longest delay of a timer, in microseconds. It is zero if the application sets no timers.
	Longest int64
	// Exact makes every delay the longest one.
	Exact bool
	// Burst is the number of additional timers that the first put sets, all for the same time.
	Burst int
}

// timerStream is the random stream of timers. Its value was chosen so that no seed named by a test or a mutation has
// timers.
const timerStream = 257

// drawTimers gives timers to some of the plans. It uses its own random stream, so the other plans are unaffected.
func drawTimers(p *Plan) {
	r := rand.New(rand.NewPCG(p.Seed, timerStream))
	if r.IntN(6) > 0 || p.Application != "kv" || p.Strain != NoStrain {
		return
	}
	p.Timers.Longest = int64(p.Timeout) * tick * pick[int64](r, 1, 3, 8)
	if r.IntN(8) == 0 {
		p.Timers.Burst = statemachine.MaxTimersPerBatch + 20
	}
	for i := range p.Liars {
		if r.IntN(2) == 0 {
			p.Liars[i].Behaviours = append(p.Liars[i].Behaviours, ignoresTimers)
		}
	}
}

// hasTimers reports whether the application sets timers. A race measures other things, and has none.
func (p *Plan) hasTimers() bool {
	return p.Timers.Longest > 0 && p.Application == "kv" && p.Race.Kind == NoRace && p.Strain == NoStrain
}

// timedKV extends the kv application by setting a timer for each key that is put. It counts the timers that have
// fired.
type timedKV struct {
	strictKV
	plan TimersPlan
}

var (
	firedKey  = []byte("fired")
	burstKey  = []byte("burst")
	errUndone = errors.New("undone")
)

// Apply implements statemachine.StateMachine.
func (a timedKV) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	if len(b.Timers) > 0 {
		count := uint64(len(b.Timers))
		if before, ok := st.Get(firedKey); ok {
			count += binary.BigEndian.Uint64(before)
		}
		st.Put(firedKey, binary.BigEndian.AppendUint64(nil, count))
	}
	a.WithPast.Apply(b, st, r)
	rnd := rand.New(rand.NewChaCha8(b.Seed))
	for _, op := range b.Ops {
		switch words := bytes.Fields(op.Data); {
		case len(words) < 2:
		case string(words[0]) == "delete":
			statemachine.CancelTimer(st, words[1])
		case string(words[0]) == "put":
			a.setTimers(st, words[1], b.TimeUS, rnd)
		}
	}
}

// setTimers sets a key's timer, possibly to a time in the past. Sometimes it then rolls the change back.
func (a timedKV) setTimers(st statemachine.State, key []byte, nowUS int64, rnd *rand.Rand) {
	atUS := nowUS + a.plan.Longest
	if !a.plan.Exact {
		atUS = nowUS + between(rnd, -a.plan.Longest/8, a.plan.Longest)
	}
	// Errors are of no interest here: the replicas must only agree with the model about them.
	_ = statemachine.Atomically(st, func(st statemachine.State) error {
		_ = statemachine.SetTimer(st, key, atUS)
		if !a.plan.Exact && rnd.IntN(5) == 0 {
			return errUndone
		}
		return nil
	})
	if _, done := st.Get(burstKey); done || a.plan.Burst == 0 {
		return
	}
	_ = statemachine.Atomically(st, func(st statemachine.State) error {
		for i := range a.plan.Burst {
			_ = statemachine.SetTimer(st, fmt.Append(nil, i), atUS)
		}
		st.Put(burstKey, nil)
		return nil
	})
}

// timerSize returns the number of bytes that a timer adds to the size of the state.
func timerSize(key string) int { return statemachine.EntryOverhead + len(key) + 8 }

func (s modelState) SetTimer(key []byte, atUS int64) error {
	if _, ok := s.timers[string(key)]; !ok && !s.fits(timerSize(string(key))) {
		return statemachine.ErrFull
	}
	s.timers[string(key)] = atUS
	return nil
}

func (s modelState) CancelTimer(key []byte) { delete(s.timers, string(key)) }

func (s modelState) TimerAt(key []byte) (int64, bool) {
	atUS, ok := s.timers[string(key)]
	return atUS, ok
}

// due returns the timers that are due at timeUS, in the order in which they must fire.
func (s modelState) due(timeUS int64) (list []statemachine.Timer) {
	for key, atUS := range s.timers { //maporder: sorted below
		if atUS <= timeUS {
			list = append(list, statemachine.Timer{Key: []byte(key), AtUS: atUS})
		}
	}
	slices.SortFunc(list, func(a, b statemachine.Timer) int {
		return cmp.Or(cmp.Compare(a.AtUS, b.AtUS), bytes.Compare(a.Key, b.Key))
	})
	return list
}

// fire removes the timers that must fire in b from the model, and adds them to b.
func (h *history) fire(b *statemachine.Batch, stamp int64) {
	_, allowed := rules.SplitStamp(stamp)
	due := h.state.due(b.TimeUS)
	b.Timers = due[:min(len(due), allowed, max(statemachine.MaxTimersPerBatch, len(b.Ops)))]
	for _, t := range b.Timers {
		h.state.CancelTimer(t.Key)
	}
	h.fired = b.Timers
}

// advancesTime reports whether the next batch must advance the agreed time.
func (h *history) advancesTime(x *consensus.Exec) bool {
	if x.Batch == nil {
		return false
	}
	return x.Batch.Header.Count > 0 || len(h.state.due(max(h.lastUS+1, rules.ClockOf(x.Batch.Header.WallUS)))) > 0
}

// checkTimers checks the timers that a replica has fired in batch x. No timer may fire early (I40). The timers must
// also be exactly those that the model fired, so that each fires once (I41).
func (k *checker) checkTimers(h *host, x *consensus.Exec, got, want []statemachine.Timer) {
	for _, t := range got {
		if t.AtUS > x.TimeUS {
			k.fail("I40", "replica %d fired timer %q in batch %d, %s early", h.id, t.Key, x.N, us(t.AtUS-x.TimeUS))
			return
		}
	}
	same := func(a, b statemachine.Timer) bool { return a.AtUS == b.AtUS && bytes.Equal(a.Key, b.Key) }
	if !slices.EqualFunc(got, want, same) {
		k.fail("I41", "replica %d fired %d timers in batch %d, which differ from the %d that the model fired",
			h.id, len(got), x.N, len(want))
	}
}

// countTimers records the timers that the model has just fired in batch x.
func (k *checker) countTimers(x *consensus.Exec) {
	fired := k.history.fired
	if len(fired) == 0 {
		return
	}
	k.history.latest = max(k.history.latest, epochUS+k.w.now-fired[0].AtUS)
	if x.Batch.Header.Count == 0 {
		k.w.cover.add("timers fired without requests")
	} else {
		k.w.cover.add("timers fired beside requests")
	}
}

// awaitsTimers reports whether a timer has yet to fire. It leaves out timers that are far in the future, which were
// set while the clocks were ahead.
func (l *liveness) awaitsTimers() bool {
	p := l.w.plan
	return len(l.w.check.history.state.due(epochUS+l.w.now+p.Timers.Longest+2*p.MaxDrift)) > 0
}

const ignoresTimers = "B60 ignores timers"

// timerRegistry lists the behaviours that only drawTimers chooses.
var timerRegistry = []registered{{ignoresTimers, func() layers { return layers{ignoringTimers{}} }}}

// ignoringTimers orders requests as it should, but never proposes a batch for a timer, even if asked to. (B60)
type ignoringTimers struct{ Honest }

func (ignoringTimers) Receive(l *Liar, _ int, m message.Message) []message.Message {
	if s, ok := m.(*message.Status); ok && s.Probe {
		l.countLie("B60 request for a batch ignored")
		deaf := *s
		deaf.Probe = false
		m = &deaf
	}
	return []message.Message{m}
}

// hideTimers keeps the core of a liar that ignores timers from learning of them.
func (h *host) hideTimers(in *consensus.Input) {
	if h.liar != nil && in.Executed != nil && slices.Contains(h.liar.behaviours, Behaviour(ignoringTimers{})) {
		in.Executed.WakeUS = 0
	}
}
