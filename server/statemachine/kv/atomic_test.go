package kv

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/kvmodel"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/internal/kvstate"
	"github.com/pbft-go/pbft/server/statemachine"
)

// atomic returns an operation with the given conditions and steps, each of which are separated by commas.
func atomic(conditions, steps string) string {
	return `{"op":"atomic","conditions":[` + conditions + `],"steps":[` + steps + `]}`
}

func builtIn() *WithPast {
	sm := new(WithPast)
	kvstate.AllowExpiry(sm, func(st statemachine.View, space int) int {
		store := st.(interface{ store() *merkle.Store }).store()
		if space == kvstate.WholeState {
			return merkle.TimerIndexBytes(store)
		}
		return kvstate.SpaceIndexBytes(store, space)
	})
	return sm
}

func TestTheResultsOfVersion8AreFrozen(t *testing.T) {
	const transfer = `{"op":"add","key":"b","amount":4},{"op":"add","key":"a","amount":-4,"min":0}`
	play(t, stateUnder(8), [][2]string{
		{`{"op":"add","key":"a","amount":5}`, `{"status":"OK","value":"5"}`},
		{`{"op":"add","key":"a","amount":-6,"min":0}`, `{"status":"BELOW_MIN"}`},
		{atomic("", transfer), `{"status":"OK","values":["4","1"]}`},
		{atomic("", transfer), `{"status":"BELOW_MIN","step":1}`},
		{`{"op":"list","values":true}`, `{"status":"OK","keys":["a","b"],"values":["1","4"],"more":false}`},
		{`{"op":"list","values":true,"limit":1}`, `{"status":"OK","keys":["a"],"values":["1"],"more":true}`},

		{atomic(`{"key":"a","value":"1"},{"key":"c","exists":false}`, ""), `{"status":"OK","values":[]}`},
		{atomic(`{"key":"a","exists":true},{"key":"c","value":""}`, transfer), `{"status":"MISMATCH","condition":1}`},
		{
			atomic("", `{"op":"put","key":"c","value":""},{"op":"get","key":"c"},{"op":"delete","key":"a"},`+
				`{"op":"get","key":"a"},{"op":"add","key":"a","amount":"9007199254740993"}`),
			`{"status":"OK","values":[null,"",null,null,"9007199254740993"]}`,
		},

		{
			atomic("", transfer+`,{"op":"add","key":"c","amount":1}`),
			`ERROR steps[2]: add needs a value that is a decimal integer of at most 64 bits, but it begins with ""`,
		},
		{
			`{"op":"add","key":"b","amount":9223372036854775804}`,
			"ERROR adding 9223372036854775804 to 4 overflows; the limits are -9223372036854775808 and 9223372036854775807",
		},
		{`{"op":"add","key":"d","amount":-9223372036854775808}`, `{"status":"OK","value":"-9223372036854775808"}`},
		{
			`{"op":"add","key":"d","amount":-1}`,
			"ERROR adding -1 to -9223372036854775808 overflows; the limits are -9223372036854775808 and 9223372036854775807",
		},
		{`{"op":"add","key":"b","amount":0}`, `{"status":"OK","value":"4"}`},
	})
}

func TestEarlierRulesRefuseTheNewOperationsAsTheyAlwaysHave(t *testing.T) {
	const unknown = `: no operation has it; the fields are op, key, value, old, new, prefix, after and limit`
	steps := [][2]string{
		{`{"op":"add","key":"a","amount":5}`, `ERROR field "amount"` + unknown},
		{`{"op":"put","key":"a","value":"","ttl_seconds":5}`, `ERROR field "ttl_seconds"` + unknown},
		{`{"op":"list","values":true}`, `ERROR field "values"` + unknown},
		{atomic("", `{"op":"get","key":"a"}`), `ERROR field "conditions"` + unknown},
	}

	for _, step := range steps {
		if got := apply(t, builtIn(), stateUnder(7), step[0])[0]; got != step[1] {
			t.Errorf("%s\n got %s\nwant %s", step[0], got, step[1])
		}

		for version, want := range map[uint64]bool{5: true, 7: true, 8: false} {
			got := apply(t, builtIn(), stateUnder(version), step[0])[0]
			remedy := kvop.Remedy([]byte(step[0]), []byte(got[:min(len(got), 40)]))
			if strings.Contains(remedy, "rules_version 8") != want {
				t.Errorf("under version %d, %s has the remedy %q", version, step[0], remedy)
			}
		}
	}
}

func TestSpacesAndTheLimitApplyToTheWholeOperation(t *testing.T) {
	const move = `{"op":"put","key":"c/b","value":"12345"},{"op":"delete","key":"c/a"}`
	const grow = `{"op":"put","key":"c/b","value":""},{"op":"put","key":"c/c","value":""}`
	const stays = `{"status":"OK","keys":["c/b"],"values":["12345"],"more":false}`

	spaced := stateUnder(8, statemachine.Space{Prefix: "c/", Writers: []string{"c"}, Quota: 20})
	limited := stateUnder(8)
	limited.SetLimit(20)

	for st, full := range map[ruledState]error{spaced: statemachine.ErrQuota, limited: errFull} {
		play(t, st, [][2]string{
			{"put c/a 12345", "OK"},
			{atomic("", move), `{"status":"OK","values":[null,null]}`},
			{atomic("", grow), "ERROR steps[1]: " + full.Error()},
			{`{"op":"list","values":true}`, stays},
		})
	}

	play(t, spaced, [][2]string{
		{
			atomic(`{"key":"none","exists":true}`, `{"op":"get","key":"d/"},{"op":"delete","key":"d/"}`),
			"ERROR steps[1]: " + statemachine.ErrNotWriter.Error(),
		},
		{`{"op":"add","key":"d/","amount":1}`, "ERROR " + statemachine.ErrNotWriter.Error()},
	})
}

// A countingState counts the bytes of the values that are replaced or deleted.
type countingState struct {
	ruledState
	replaced *int
}

func (s countingState) Put(key, value []byte) bool {
	old, _ := s.Get(key)
	*s.replaced += len(old)
	return s.Store.Put(key, value)
}

func (s countingState) Delete(key []byte) {
	old, _ := s.Get(key)
	*s.replaced += len(old)
	s.Store.Delete(key)
}

func TestAnOperationThatFailsHasLittleToUndo(t *testing.T) {
	const size = 100 << 10
	st := countingState{ruledState: stateUnder(8), replaced: new(int)}
	var deletions string
	for i := range kvop.MaxSteps - 1 {
		st.Put(fmt.Append(nil, i), make([]byte, size))
		deletions += fmt.Sprintf(`{"op":"delete","key":"%d"},`, i)
	}
	st.SetLimit(1)
	before := st.Size()

	for _, last := range []string{`{"op":"add","key":"a","amount":-1,"min":0}`, `{"op":"put","key":"a","value":""}`} {
		*st.replaced = 0
		got := apply(t, New(), st, atomic("", deletions+last))[0]
		if strings.Contains(got, "OK") || st.Size() != before || *st.replaced > size {
			t.Errorf("%s gave %.80s, after replacing %d bytes", last, got, *st.replaced)
		}
	}
}

func TestResultsAreLimited(t *testing.T) {
	const get, add = `{"op":"get","key":"k"}`, `{"op":"add","key":"n","amount":1}`
	st := stateUnder(8)
	st.Put([]byte("k"), []byte(strings.Repeat(`"`, kvop.MaxGot)))
	st.Put([]byte("l"), make([]byte, MaxResults))

	got := apply(t, New(), st, atomic("", add+","+get+","+get), atomic("", get), `{"op":"list","values":true}`,
		"get l", atomic("", add+","+get), atomic("", add))
	for i, want := range map[int]string{
		0: "ERROR steps[2]: the operation gets 2097152 bytes of values, but the limit is 1048576; get fewer keys at once",
		4: "ERROR " + errBatchFull.Error(),
		5: `{"status":"OK","values":["1"]}`,
	} {
		if got[i] != want {
			t.Errorf("operation %d gave %.200s, want %s", i, got[i], want)
		}
	}

	// The history must keep the whole result, because changes are derived from it.
	for _, result := range got[1:3] {
		if len(result) < kvop.MaxGot || len(result) > statemachine.MaxFollowed {
			t.Errorf("the result %.60s has %d bytes", result, len(result))
		}
	}
}

// A recordingState keeps the keys that are announced as expired.
type recordingState struct {
	ruledState
	expired *[]string
}

func (s recordingState) Emit(topic string, key []byte) {
	if topic == kvop.ExpiredTopic {
		*s.expired = append(*s.expired, string(key))
	}
}

func batchAt(n uint64, timeUS int64, timers []statemachine.Timer, ops ...string) *statemachine.Batch {
	b := &statemachine.Batch{N: n, TimeUS: timeUS, Timers: timers}
	for _, op := range ops {
		b.Ops = append(b.Ops, statemachine.Op{Client: "c", Data: []byte(op)})
	}
	return b
}

func TestWhatEachCommandDoesToAnExpiry(t *testing.T) {
	const keeps, cancels = true, false
	for op, want := range map[string]bool{
		"get k": keeps, "cas k 1 1": keeps, "cas k 2 3": keeps, `{"op":"add","key":"k","amount":1}`: keeps,
		"put k 1": cancels, "cas k 1 2": cancels, "delete k": cancels, `{"op":"cas","key":"k","old":"1","new":"1"}`: cancels,
	} {
		for _, timeUS := range []int64{999_999, 1_000_000} {
			sm := builtIn()
			st := recordingState{ruledState: stateUnder(8), expired: new([]string)}
			apply(t, sm, st, `{"op":"put","key":"k","value":"1","ttl_seconds":1}`)
			sm.Apply(batchAt(1, timeUS, nil, op), st, new(statemachine.Results))

			overdue := timeUS == 1_000_000 && kvop.IsWrite([]byte(op))
			if _, expires := st.TimerAt([]byte("k")); expires != (want && !overdue) || overdue != (len(*st.expired) == 1) {
				t.Errorf("after %s at %d µs, the key expires: %t, and %q have expired", op, timeUS, expires, *st.expired)
			}
		}
	}
}

func TestAnAddSetsAnExpiryOnlyIfItCreatesTheKey(t *testing.T) {
	const take = `{"op":"add","key":"k","amount":-1,"min":-2,"ttl_seconds":10}`
	sm, st := builtIn(), stateUnder(9)
	for _, step := range []struct {
		second     int64
		op, result string
		expires    int64
	}{
		{1, strings.Replace(take, "-1", "-3", 1), `{"status":"BELOW_MIN"}`, 0},
		{2, take, `{"status":"OK","value":"-1"}`, 12},
		{3, take, `{"status":"OK","value":"-2"}`, 12},
		{11, take, `{"status":"BELOW_MIN"}`, 12},
		{12, take, `{"status":"OK","value":"-1"}`, 22}, // The timer is late.
		{13, atomic("", `{"op":"delete","key":"k"},`+take+","+take), `{"status":"OK","values":[null,"-1","-2"]}`, 23},
		{14, atomic("", `{"op":"put","key":"k","value":"5"},`+take), `{"status":"OK","values":[null,"4"]}`, 0},
		{15, take, `{"status":"OK","value":"3"}`, 0},
	} {
		var r statemachine.Results
		sm.Apply(batchAt(1, step.second*1e6, nil, step.op), st, &r)
		if atUS, _ := st.TimerAt([]byte("k")); string(r.Get(0)) != step.result || atUS != step.expires*1e6 {
			t.Errorf("%+v gave %s, and the key expires at %d µs", step, r.Get(0), atUS)
		}
	}

	if got := apply(t, New(), st, take)[0]; got != "ERROR "+errNoExpiry.Error() {
		t.Errorf("a store whose keys cannot expire gave %s", got)
	}
}

func TestAnApplicationThatEmbedsTheStoreKeepsItsTimers(t *testing.T) {
	for _, sm := range []statemachine.StateMachine{new(struct{ KV }), new(struct{ WithPast })} {
		st := stateUnder(8)
		st.Put([]byte("fired"), nil)
		if err := st.SetTimer([]byte("k"), 1); err != nil {
			t.Fatal(err)
		}

		var r statemachine.Results
		sm.Apply(batchAt(1, 5, []statemachine.Timer{{Key: []byte("fired")}}, "put k 1", "delete k",
			atomic("", `{"op":"put","key":"k","value":"2"}`), `{"op":"put","key":"k","value":"","ttl_seconds":1}`), st, &r)

		_, stays := st.Get([]byte("fired"))
		atUS, _ := st.TimerAt([]byte("k"))
		if !stays || atUS != 1 || string(r.Get(3)) != "ERROR "+errNoExpiry.Error() {
			t.Errorf("the entry stays: %t, the timer is at %d, and a put with an expiry gave %s", stays, atUS, r.Get(3))
		}
	}
}

func entriesOf(st statemachine.View) map[string]string {
	all := map[string]string{}
	for i := range kvmodel.Keys {
		key := fmt.Append(nil, kvmodel.Prefix, i)
		if value, exists := st.Get(key); exists {
			all[string(key)] = string(value)
		}
	}
	return all
}

// derive applies the changes of a batch to a copy, as a mirror gets them.
func derive(t *testing.T, copied map[string]string, expired []string, b *statemachine.Batch, r *statemachine.Results) {
	for _, key := range expired {
		delete(copied, key)
	}
	for i, op := range b.Ops {
		changes, known := kvop.AppendChanges(nil, op.Data, r.Get(i))
		if !known {
			t.Fatalf("the changes of %s cannot be derived", op.Data)
		}
		for _, change := range changes {
			delete(copied, string(change.Key))
			if change.Verb == kvop.Put {
				copied[string(change.Key)] = string(change.Value)
			}
		}
	}
}

func TestAnAddCountsFromTheFloorOnlyIfItAsksTo(t *testing.T) {
	const fromFloor = `{"op":"add","key":"n","amount":1,"from_floor":true}`
	st := stateUnder(rules.KVFloorSince)
	play(t, st, [][2]string{{fromFloor, `{"status":"OK","value":"1"}`}})

	st.floor = 1 << 40
	play(t, st, [][2]string{
		{`{"op":"add","key":"n","amount":1,"from_floor":false}`, `{"status":"OK","value":"2"}`},
		{fromFloor, `{"status":"OK","value":"1099511627777"}`},
		{atomic("", fromFloor), `{"status":"OK","values":["1099511627778"]}`},
		{"delete n", "OK"},
		{fromFloor, `{"status":"OK","value":"1099511627777"}`},
		{"put n text", "OK"},
		{fromFloor, `ERROR add needs a value that is a decimal integer of at most 64 bits, but it begins with "text"`},
	})
}

// Timers are often late here, as they are in a cluster whose primary holds them back.
func TestRandomOperationsMatchTheModel(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(longtest.Pick(20, 2000)) {
		random := rand.New(rand.NewPCG(seed, 119))
		version := rules.KVAtomicSince + seed/2%(rules.Latest-rules.KVAtomicSince+1)
		st := recordingState{ruledState: stateUnder(version), expired: new([]string)}
		room := 130
		if version >= rules.KVChargedExpirySince {
			room = 300
		}
		if seed%2 == 0 {
			st.SetLimit(room)
		} else {
			st.SetSpaces(statemachine.Spaces{{Prefix: kvmodel.Prefix, Writers: []string{"c"}, Quota: room}}, 2)
		}

		sm, model, copied := builtIn(), kvmodel.New(room), map[string]string{}
		if version < rules.KVChargedExpirySince { // The model does not know the separate limit on the index.
			kvstate.AllowExpiry(sm, func(statemachine.View, int) int { return 0 })
		}
		model.Rules = version
		st.floor = int64(seed % 5 * 10)
		model.Floor = st.floor
		models := []*kvmodel.Model{model.Clone()}
		for n := uint64(1); n <= 100; n++ {
			timeUS := int64(n) * 500_000
			b := batchAt(n, timeUS, st.TakeTimers(timeUS, random.IntN(3)/2))
			for _, timer := range b.Timers {
				model.Expire(string(timer.Key), timeUS)
			}

			var want []string
			for range random.IntN(4) {
				op := kvmodel.Random(random)
				b.Ops = append(b.Ops, statemachine.Op{Client: "c", Data: op.Encode()})
				want = append(want, model.Apply(op, timeUS))
			}

			var r statemachine.Results
			*st.expired = nil
			sm.Apply(b, st, &r)
			for i, op := range b.Ops {
				if !kvmodel.Matches(r.Get(i), want[i]) {
					t.Fatalf("seed %d, batch %d: %s\n got %s\nwant %s", seed, n, op.Data, r.Get(i), want[i])
				}
				for _, kind := range []string{"OK", "MISMATCH", "BELOW_MIN", "quota", "is full", "overflows", "integer"} {
					seen[kind] += strings.Count(string(r.Get(i)), kind)
				}
			}
			seen["fired"] += len(b.Timers)
			seen["overdue"] += len(*st.expired) - len(b.Timers)

			derive(t, copied, *st.expired, b, &r)
			if got := entriesOf(st); !maps.Equal(got, model.Values) || !maps.Equal(copied, got) {
				t.Fatalf("seed %d, batch %d: the store has %v and its mirror %v, want %v", seed, n, got, copied, model.Values)
			}

			models = append(models, model.Clone())
			seen["past"] += readAtSomeBatch(t, random, sm, st, models)
		}
	}

	if slices.Contains(slices.Collect(maps.Values(seen)), 0) {
		t.Errorf("some cases never occurred: %v", seen)
	}
}

// readAtSomeBatch compares a random read as of a recent batch with that batch's model, and returns 1 if it is answered.
func readAtSomeBatch(t *testing.T, random *rand.Rand, sm *WithPast, st statemachine.View, models []*kvmodel.Model) int {
	op := kvmodel.Random(random)
	for op.Writes() {
		op = kvmodel.Random(random)
	}

	n := max(len(models)-1-random.IntN(10), 0)
	got, ok := sm.ReadAt(uint64(n), op.Encode(), st, nil)
	if !ok {
		return 0
	}
	if want := models[n].Apply(op, 0); !kvmodel.Matches(got, want) {
		t.Fatalf("%s as of batch %d\n got %s\nwant %s", op.Encode(), n, got, want)
	}
	return 1
}
