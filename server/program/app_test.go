package program_test

import (
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/internal/kvstate"
	"github.com/pbft-go/pbft/server/internal/sandbox"
	"github.com/pbft-go/pbft/server/program"
	"github.com/pbft-go/pbft/server/statemachine"
)

func op(text string) statemachine.Op { return statemachine.Op{Client: "north/2", Data: []byte(text)} }

func deploy(t *testing.T, box *sandbox.Sandbox, source string) *sandbox.Sandbox {
	t.Helper()
	if migration := box.Deploy(source)[0]; migration.Failed {
		t.Fatalf("%s (%v):\n%s", migration.Result, program.Check(source, box.AppVersion), source)
	}
	return box
}

// expect submits an operation, and checks the beginning of its result.
func expect(t *testing.T, box *sandbox.Sandbox, text, want string) {
	t.Helper()
	calls := box.Submit(op(text))
	if got := calls[len(calls)-1].Result; !strings.HasPrefix(got, want) {
		t.Errorf("%q gives %q, want %q", text, got, want)
	}
}

// activated is a state whose program has arrived as it does in a state transfer, without a migration.
type activated struct {
	*merkle.Store
	deployment.Slots
}

func activate(source string) activated {
	store := merkle.New(crypto.ClusterID{})
	st := activated{Store: store, Slots: deployment.Slots{Store: store}}
	st.Want(source, program.Language, 1)
	st.Activate(1)
	return st
}

func TestAnOrderedReadGetsTheBatchButChangesNothing(t *testing.T) {
	box := deploy(t, sandbox.New(), `
def timer(key): pass
def apply(op):
    now = pbft.time_us()
    if op == "put": pbft.put("k", "v")
    if op == "delete": pbft.delete("k")
    if op == "emit": pbft.emit("topic", "data")
    if op == "set": pbft.set_timer("t", now + 1)
    if op == "cancel": pbft.cancel_timer("t")
    return "%s %s %d %d" % (pbft.request_id(), pbft.format_time(now), len(pbft.seed()), len(pbft.scan()))
`)
	size := box.Store.Size()
	for _, change := range []string{"put", "delete", "emit", "set", "cancel"} {
		calls, _ := box.Read(op(change))
		if len(calls) != 1 || !strings.Contains(calls[0].Result, "would write") || len(calls[0].Events) > 0 {
			t.Errorf("%s: got %+v, want a refusal", change, calls)
		}
	}

	const want = "north/2 0 2030-01-01T00:00:00Z 64 0"
	if calls, ordered := box.Read(op("look")); !ordered || calls[0].Result != want || box.Store.Size() != size {
		t.Errorf("got %+v, want %q from an unchanged state", calls, want)
	}
}

type ruled struct {
	activated
	deployment.Hosted
	version uint64
}

func (s ruled) RulesVersion() uint64 { return s.version }

type indexHost struct {
	deployment.Host
	store *merkle.Store
}

func (h indexHost) TimerIndexBytes() int          { return merkle.TimerIndexBytes(h.store) }
func (h indexHost) SpaceIndexBytes(space int) int { return kvstate.SpaceIndexBytes(h.store, space) }

type hostOf struct{ store *merkle.Store }

func (h hostOf) Host() deployment.Host { return indexHost{store: h.store} }

func TestFromVersion9TheIndexOfASpacesTimersCountsTowardsItsQuota(t *testing.T) {
	// Each session takes 14 bytes for its entry, 21 for its timer, and 101 in the index.
	for version, want := range map[uint64]int{8: 39, 9: 10} {
		st := ruled{version: version, activated: activate(`
def timer(key): pbft.delete(key)
def apply(key):
    pbft.check_space(key, "v")
    pbft.put(key, "v")
    pbft.set_timer(key, pbft.time_us() + 1000000)
`)}
		st.Hosted = hostOf{store: st.Store}
		st.SetSpaces(statemachine.Spaces{{Prefix: "n/", Writers: []string{"north"}, Quota: 10 * 136}}, 1)

		batch := &statemachine.Batch{N: 2, TimeUS: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro()}
		for i := range 50 {
			batch.Ops = append(batch.Ops, op(fmt.Sprintf("n/%03d", i)))
		}

		var results statemachine.Results
		new(program.App).Apply(batch, st, &results)
		if got := merkle.CountTimers(st.Store); got != want || !strings.Contains(string(results.Get(49)), "quota") {
			t.Errorf("version %d has stored %d sessions, want %d; the last gave %s", version, got, want, results.Get(49))
		}
	}
}

func TestAWriteIsKnownEvenIfItFirstAsksForTheTime(t *testing.T) {
	st := activate(`
def apply(op):
    now = pbft.time_us()
    if op == "pay": pbft.put("paid", str(now))
`)
	var runner program.App
	if !runner.Writes([]byte("pay"), st, 1) || runner.Writes([]byte("look"), st, 1) {
		t.Error("only pay writes")
	}
}

func TestCheckRefusesWhatCouldNotRun(t *testing.T) {
	const valid = "def apply(op): pass\n"
	for source, want := range map[string]string{
		"\ufeffdef apply(op):\r\n  pass\r\n": "<nil>",
		"def apply(op, more = 1): pass":      "<nil>",
		"apply = lambda *args: 1":            "<nil>",
		"":                                   "between 1 and 49152 bytes",
		valid + strings.Repeat("#", 48<<10):  "between 1 and 49152 bytes",
		"def aply(op): pass":                 "def apply(op):",
		"def apply(): pass":                  "def apply(op):",
		valid + "timer = 5":                  "def timer(key):",
		valid + "def upgrade(old): pass":     "def upgrade():",
		valid + "x = pbft.get('a')":          "line 2: pbft.get",
		valid + "x = 'a' * 100000000":        "fuel",
		valid + "def f(): pbft.putt('a')":    "line 2",
		valid + "# hidden\rx = 1":            "line 2",
		valid + "# \xff":                     "UTF-8",
	} {
		if got := fmt.Sprint(program.Check(source, program.Language)); !strings.Contains(got, want) {
			t.Errorf("%.60q: got %s, want %s", source, got, want)
		}
	}
}

// The engine takes an empty reason to mean success.
func TestAMigrationThatFailsWithoutAReasonStillFails(t *testing.T) {
	box := deploy(t, sandbox.New(), "def apply(op): return 'old'")
	for _, body := range []string{`fail()`, `fail("")`, `fail("", "", sep = "")`, `return "ERROR "`} {
		box.Deploy("def apply(op): return 'new'\ndef upgrade(): " + body)
		expect(t, box, body, "old")
	}
}

func TestTheCacheFollowsTheState(t *testing.T) {
	runner := new(program.App)
	for _, want := range []string{"1", "2", "1"} {
		if got, _ := runner.Read(nil, activate("def apply(op): return "+want), nil); string(got) != want {
			t.Errorf("the answer is %s, want %s", got, want)
		}
	}
}

func TestAnActiveProgramThatCannotBeLoadedHaltsTheReplica(t *testing.T) {
	defer func() {
		if reason := fmt.Sprint(recover()); !strings.Contains(reason, "cannot load the active program") {
			t.Errorf("the panic is %s", reason)
		}
	}()
	new(program.App).Apply(&statemachine.Batch{}, activate("def"), new(statemachine.Results))
}

func TestNoCallLeavesATraceInTheCachedProgram(t *testing.T) {
	const source = `
LIST = [1, 2]
DICT = {str(i): [i] for i in range(50)}
def counter(seen):
    return lambda: seen.append(1) or seen
def default(seen = []):
    seen.append(1)
    return seen
def upgrade():
    pbft.put("size", str(len([k for k in DICT])))
CASES = [counter([]), default, LIST.pop, DICT.clear, lambda: DICT["7"].append(1), lambda: [fail() for x in LIST],
         lambda: [DICT[k] for k in DICT], lambda: LIST + [3], lambda: pbft.put(pbft.seed(), str(DICT))]
def apply(op):
    return CASES[int(op) % len(CASES)]()
`
	warm := deploy(t, sandbox.New(), source)
	cold := deploy(t, sandbox.New(), source)
	for i := range 27 {
		// Only some replicas see a read, and only some are restarted.
		warm.Read(op("6"))
		cold.Restart()

		next := op(fmt.Sprint(i))
		if got, want := warm.Submit(next), cold.Submit(next); !reflect.DeepEqual(got, want) {
			t.Errorf("a replica that has kept running has %+v, but a restarted one has %+v", got, want)
		}
	}
	if warm.Store.Root() != cold.Store.Root() {
		t.Error("the states differ")
	}
}

const busyTimers = `
def apply(op):
    for i in range(int(op)):
        pbft.set_timer(str(i), 0)
def timer(key):
    pbft.set_timer(key, -1)
    "x" * 1000000
`

func TestTimersShareABudgetAndTakeTurns(t *testing.T) {
	box := deploy(t, sandbox.New(), busyTimers)
	expect(t, box, "300", "OK")

	fired := map[string]bool{}
	for batch := 0; len(fired) < 300; batch++ {
		operations := batch % 2 * 16
		budget := int64(program.CallFuel + operations*program.CallFuel/16)

		for _, call := range box.Submit(slices.Repeat([]statemachine.Op{op("0")}, operations)...) {
			switch {
			case call.Failed:
				t.Fatalf("a call has failed: %+v", call)
			case call.Function != program.Timer:
				continue
			case budget <= 0:
				t.Fatalf("timer %s has started after the budget was used up", call.Argument)
			case fired[call.Argument] && len(fired) < 300:
				t.Fatalf("timer %s has fired twice, although only %d have had their turn", call.Argument, len(fired))
			}
			fired[call.Argument] = true
			budget -= call.Fuel
		}

		if budget > program.CallFuel/16 {
			t.Fatalf("timers were left waiting, although %d units of the budget remained", budget)
		}
	}

	deploy(t, box, "def apply(op): pass\ndef timer(key): pass")
	if _, late := box.Wait(time.Second); late || box.Store.Size() != 0 {
		t.Error("the next program has not used up the timers")
	}
}

func TestAFullStateLosesNoTimerAndAllowsAReplacement(t *testing.T) {
	box := deploy(t, sandbox.New(), `
def apply(op):
    pbft.put(op, "value")
    pbft.set_timer(op, 0)
def timer(key):
    pbft.put(key, "a longer value")
`)
	expect(t, box, "a", "OK")

	// The administrators may lower the limit below the size.
	box.Store.SetLimit(1)
	expect(t, box, "b", "ERROR the state is full")
	if retries, _ := box.Wait(150 * time.Second); len(retries) != 2 {
		t.Errorf("the timer's retries are %+v, want two", retries)
	}

	deploy(t, box, "def apply(op): pass\ndef timer(key): pbft.delete(key)")
	box.Wait(time.Minute)
	if size := box.Store.Size(); size != 0 {
		t.Errorf("the state still has %d bytes", size)
	}
}

func TestTheLogIsLimitedButTheUsageCountsEveryCall(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		var log strings.Builder
		runner := new(program.App)
		runner.SetLogger(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})))

		st := activate("def apply(op):\n  print('x' * 9999)\n  return 1 // int(op)")
		for i := range 100 {
			runner.Read(fmt.Append(nil, i%4), st, nil)
		}

		text := log.String()
		if lines := strings.Count(text, "\n"); lines != 20 || len(text) > 50_000 || !strings.Contains(text, "apply:3") {
			t.Errorf("the log has %d lines and %d bytes, want 20 short lines with a trace", lines, len(text))
		}
		if usage := runner.Usage(); usage.Calls != 100 || usage.Faults != 25 || usage.Fuel < 100*9999 {
			t.Errorf("the usage is %+v", usage)
		}
	})
}
