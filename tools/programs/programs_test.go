//go:build linux

package programs

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

const outOfFuel = "the program ran out of fuel"

// renewingTimers is the number of timers in siege.star that never end.
const renewingTimers = 300

// The stages share one cluster, so that each recovery also has to cope with all that the earlier ones have left behind.
func TestNoProgramHaltsOrSplitsTheReplicasOrPreventsItsReplacement(t *testing.T) {
	c := newConsortium(t)
	began := time.Now()
	announce := func(stage string) { t.Logf("after %.0f s: %s", time.Since(began).Seconds(), stage) }

	announce("runaway calls")
	c.deploy(c.source("hostile"))
	oldest := c.count()
	c.runAway()
	c.failToMigrate()
	c.checkAgreement()
	c.checkMetrics()

	for _, stage := range []struct {
		name    string
		disturb func()
	}{
		{name: "all replicas crash", disturb: c.crashAll},
		{name: "the primary crashes", disturb: c.crashPrimary},
		{name: "a disk is lost", disturb: c.loseDisk},
		{name: "a backup is restored", disturb: c.restore},
		{name: "the cluster is sealed", disturb: c.seal},
		{name: "runaway operations flood the cluster", disturb: c.startFlood},
	} {
		announce(stage.name)
		c.deploy(c.source("hostile", "siege") + "# " + stage.name + "\n")
		latest := c.count()

		stage.disturb()
		c.checkSiege()
		c.count()

		c.deploy(c.source("tame"))
		c.stopFlood()
		c.refuses("tamed", "spin")
		c.checkAgreement()
		c.checkSource(oldest)
		c.checkSource(latest)
	}
}

// runAway makes the calls that reach or exceed each limit.
func (c *consortium) runAway() {
	for _, call := range []struct{ op, reason string }{
		{op: "spin", reason: outOfFuel},
		{op: "recurse", reason: "calls are nested more than"},
		{op: "double", reason: outOfFuel},
		{op: "repeat", reason: outOfFuel},
		{op: "tree", reason: outOfFuel},
		{op: "cycle", reason: "contains itself"},
		{op: "shout", reason: outOfFuel},
		{op: "remember", reason: "is constant"},
		{op: "huge key", reason: "the key has 102400 bytes"},
		{op: "huge value", reason: "the value has 1024000 bytes"},
		{op: "huge result", reason: outOfFuel},
		{op: "huge error", reason: "xxx..."},
		{op: "endless events", reason: outOfFuel},
		{op: "endless timers", reason: outOfFuel},
		{op: "forged event", reason: "reserved"},
	} {
		c.refuses(call.reason, call.op)
	}
	c.refuses(outOfFuel, "--read", "only spin")
	c.refuses("calls are nested more than", "--read", "only recurse")

	for _, op := range []string{"large value", "large event", "odd bytes"} {
		c.submit(exitOK, rogue, op)
	}
	if got := c.submit(exitOK, rogue, "large result").stdout; got != strings.Repeat("x", 100<<10) {
		c.t.Fatalf("got the result %.20q of %d bytes, want 100 KiB of x", got, len(got))
	}
}

// failToMigrate has the administrators approve programs whose migrations fail, and checks that the old one stays.
func (c *consortium) failToMigrate() {
	for _, migration := range []struct{ statement, reason string }{
		{statement: "spin()", reason: outOfFuel},
		{statement: "[pbft.put(str(i), LARGE) for i in range(20)]", reason: "the state is full"},
		{statement: `fail("not text", hex.decode("ff") * 1000000)`, reason: "not text ?"},
	} {
		source := c.source("hostile") + "def upgrade():\n    spoil()\n    " + migration.statement + "\n"
		c.write("next.star", source)
		tried := c.run(exitRefused, "pbft", "program", "propose", "next.star").stderr
		if !strings.Contains(tried, migration.reason) {
			c.t.Fatalf("the trial of %s ended with %q, want %q", migration.statement, tried, migration.reason)
		}

		if got := c.propose(exitRefused, source, "--force").stderr; !strings.Contains(got, migration.reason) {
			c.t.Fatalf("the migration %s ended with %q, want %q", migration.statement, got, migration.reason)
		}
		c.checkSource(c.count())
	}
}

// checkMetrics checks that the runaway calls show in the metrics, next to those that have succeeded.
func (c *consortium) checkMetrics() {
	total := func(name string) float64 {
		value, err := c.Metric(c.t.Context(), 0, "pbft_program_"+name+"_total")
		c.must(err)
		return value
	}

	const migrationFuel = 128_000_000
	faults := total("faults")
	calls := total("calls")
	fuel := total("fuel")
	if faults == 0 || calls <= faults || fuel < migrationFuel {
		c.t.Fatalf("the metrics count %v calls, %v faults and %v units of fuel; "+
			"want both failed and successful calls, and at least the fuel of an endless migration", calls, faults, fuel)
	}
}

// checkSiege checks that the state has no room for another byte, and that the timers still run. Otherwise, replacing
// the program would prove nothing.
func (c *consortium) checkSiege() {
	if got := c.submit(exitRefused, honest, "grow"); !got.contains("the state is full") {
		c.t.Fatalf("one more byte gave %+v, want a full state", got)
	}
	c.awaitTicks(1)
}

// awaitTicks waits until the timers that renew themselves have fired n more times in total.
func (c *consortium) awaitTicks(n int) {
	want := c.ticks() + n
	c.await(func() error {
		if got := c.ticks(); got < want {
			return fmt.Errorf("the timers have ticked %d times, want %d", got, want)
		}
		return nil
	})
}

func (c *consortium) ticks() int {
	n, err := strconv.Atoi(c.submit(exitOK, honest, "--read", "ticks").stdout)
	c.must(err)
	return n
}
