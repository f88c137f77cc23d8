//go:build !quick

package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/clitest"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	programapp "github.com/pbft-go/pbft/server/program"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

const echoProgram = `
def apply(op):
    if op == "fail":
        fail("as asked")
    if op.startswith("remind "):
        pbft.check_space("anna/note", op)
        pbft.put("anna/note", op)
        pbft.set_timer(op[7:], pbft.time_us() + 3600 * 1000000)
    print(op)
    return op

def timer(key):
    pbft.emit("reminder", apply(key))
`

// writePrograms changes to a new directory with echo.star, and with two successors whose migrations fail and succeed.
func writePrograms(t *testing.T) {
	t.Chdir(t.TempDir())
	writeText(t, "echo.star", echoProgram)
	writeText(t, "bad.star", "def apply(op): pass\ndef upgrade():\n  pbft.delete('anna/note')\n  fail('not yet')")
	writeText(t, "next.star", echoProgram+"def upgrade(): pbft.put('copy', pbft.get('anna/note'))")
}

func TestTheExampleProgramsPassTheirTranscripts(t *testing.T) {
	programs, err := filepath.Glob("../../examples/programs/*.star")
	if err != nil || len(programs) == 0 {
		t.Fatalf("found no examples: %v", err)
	}
	for _, file := range programs {
		runs(t, exitOK, "# passed", "program", "run", file, strings.TrimSuffix(file, ".star")+".txt")
	}
}

func TestATranscriptDecidesTheExitCode(t *testing.T) {
	writePrograms(t)
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String("a: é\r\n= é\r\n")
	if err != nil {
		t.Fatal(err)
	}

	for code, cases := range map[int]map[string]string{
		exitOK: {
			"\ufeff# a comment\r\n\r\na: x: #y \r\n\t= x: #y": "passed, with expectations for 1 of 1 steps",
			utf16:                       "passed",
			"a: hello\n= he...":         "passed",
			"a:\n=":                     "passed",
			"a:\n= ...":                 "passed",
			"a: fail":                   "# at echo.star:4, in apply",
			"a: \"x\\n y\"\n= x\n=  y":  "passed",
			"a: \x1b[2J":                "a: \"\\x1b[2J\"\n  # print: \\x1b[2J\n  = \\x1b[2J\n",
			"a: remind fail\nwait 1d1h": "retries that failed in the same way: 1440",

			"read a: remind x\n= ERROR the operation would write...\nwait 2h\n!": "passed",
			"a: remind x\nwait 59m\n!\nwait 1m\n! reminder x":                    "# timer x at 2030-01-01T01:00:00Z",
			"space anna/ a 99\na/2: remind x\nb: remind x\n= ERROR permis...":    "passed",
			"a: remind x\nupgrade next.star\nstate c\n= copy remind x":           "passed",
			"a: remind x\nupgrade bad.star\n= ERROR not yet\nstate a\n= ann...":  "echo.star stays active",
		},
		exitFailed: {
			"\na: x\n= y":                   "steps:2: a: x\n  want = y\n  got  = x\n",
			"a: x\n= x\n= x":                "steps:1:",
			"a: x\n! reminder x":            "want ! reminder x\n  got  !\n",
			"a: remind x\nwait 1h\n!":       "got  ! reminder x",
			"a: fail\na: x\n= x":            "want no failure\n  got  = ERROR as asked",
			"a: remind fail\n=...\nwait 1h": "got  ! program/fault fail: as asked",
			"upgrade bad.star":              "# at bad.star:4, in upgrade",
		},
		exitUsage: {
			"# a test\ra: x\r= y\r":     "end lines with LF or CRLF",
			"a: M\xfcller":              "not text in UTF-8",
			"= OK":                      "must follow a step",
			"\nhello":                   `steps: line 2: "hello" is not a step`,
			"wait -1s":                  "wait needs a duration",
			"wait 9999999d":             "wait needs a duration",
			"space a b 1\nspace ab b 1": "line 2",
			"upgrade none.star":         "no such file",
			"upgrade echo.star":         "already active",
		},
	} {
		for steps, want := range cases {
			t.Logf("%q", steps)
			writeText(t, "steps", steps)
			runs(t, code, want, "program", "run", "echo.star", "steps")
		}
	}
}

func TestDueTimersFireInTheStepThatSetThem(t *testing.T) {
	t.Chdir(t.TempDir())
	writeText(t, "count.star", `
def apply(op): pbft.set_timer(op, 0)
def timer(key):
    pbft.emit("left", key)
    if key != "0": apply(str(int(key) - 1))`)

	writeText(t, "steps", "a: 1\n= OK\n! left 1\n! left 0\nstate\n=\na: -1")
	runs(t, exitOK, "still due after 100 calls", "program", "run", "count.star", "steps")
}

func TestATranscriptCanLeaveATimerLate(t *testing.T) {
	t.Chdir(t.TempDir())
	writeText(t, "auction.star", `
def apply(op):
    if op == "open": pbft.set_timer("lot", pbft.time_us() + 1000000)
    return pbft.get("lot", "accepted")
def timer(key):
    pbft.put(key, "closed")
    pbft.emit("closed", key)`)

	writeText(t, "steps", `
		anna: open
		wait 1m --late
		  !
		bert: bid
		  = accepted
		  !
		wait 0s
		  ! closed lot
		bert: bid
		  = closed`)
	runs(t, exitOK, "timers that are late until the next wait: 1", "program", "run", "auction.star", "steps")
}

func TestARunKeepsEachProgramsLanguage(t *testing.T) {
	t.Chdir(t.TempDir())
	writeText(t, "old.star", "def apply(op): return json.decode(op, 'refused')")
	writeText(t, "new.star", "def apply(op): return pbft.organisation()")
	writeText(t, "steps", `
		org north anna
		upgrade new.star
		anna: who
		  = north
		upgrade old.star
		anna: 4.5
		  = refused
		upgrade old.star --language 1
		anna: 4.5
		  = 4.5`)

	runs(t, exitOK, "passed", "program", "run", "old.star", "steps", "--language", "0")
	runs(t, exitUsage, "valid in language 1", "program", "run", "new.star", "steps", "--language", "0")
	runs(t, exitUsage, "knows only up to", "program", "run", "old.star", "steps", "--language", "99")
}

func TestARunWarnsOfTimersThatNothingHandles(t *testing.T) {
	writePrograms(t)
	writeText(t, "plain.star", "def apply(op): pass")
	writeText(t, "steps", "a: remind x\nupgrade plain.star")
	runs(t, exitOK, "plain.star has no function timer", "program", "run", "echo.star", "steps")
}

func TestTheOutputOfARunIsATestThatPasses(t *testing.T) {
	writePrograms(t)
	b := newTestbed(0, untilEnd)
	b.stdin = strings.NewReader("a: remind x\na: remind fail\nstate\nwait 2h\n" +
		"a: \"\\xff \\n\"\na: fail\nupgrade next.star")
	if code := b.main([]string{"program", "run", "echo.star"}); code != exitOK {
		t.Fatalf("exit code %d: %s", code, b.stderr.String())
	}

	writeText(t, "steps", b.stdout.String())
	clitest.Want(t, runJSON(t, exitOK, "program", "run", "echo.star", "steps"), "steps", "7", "checked", "7")

	writeText(t, "echo.star", strings.Replace(echoProgram, "reminder", "alarm", 1))
	runJSON(t, exitFailed, "program", "run", "echo.star", "steps")
}

func TestInitAndAssembleGiveTheSettingsThatProgramsNeed(t *testing.T) {
	assemble := append([]string{"assemble", "--set", "state_machine=program", "--dir", "a"}, describeAll(t)...)
	runs(t, exitUsage, "rules_version", append(assemble, "--set", "rules_version=4")...)
	runs(t, exitOK, "Wrote", assemble...)
	runs(t, exitOK, "program propose FILE", "init", "bank", "--app", "program")

	for _, dir := range []string{"a", "bank"} {
		cfg, err := config.Load(filepath.Join(dir, defaultConfig))
		if err != nil {
			t.Fatal(err)
		}
		if err := rules.CheckProgramSettings(cfg.RulesVersion, cfg.Signed(), cfg.MaxBatch); err != nil {
			t.Errorf("%s: %v", dir, err)
		}
	}
}

func TestAnUpgradeIsRehearsedOnABackup(t *testing.T) {
	longtest.Slow(t)
	writePrograms(t)
	testport.Simulate(t, func(t *testing.T) {
		newApp := func() statemachine.StateMachine { return new(programapp.App) }
		settings := map[string]string{"state_machine": rules.ProgramApp}
		c := replicatest.StartApp(t, newApp, replicatest.Options{Keys: true, Settings: settings})

		plan, err := c.AdminClient().PlanProgram(t.Context(), echoProgram)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.AdminClient().Apply(t.Context(), plan); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Client("anna").Submit(t.Context(), []byte("remind x")); err != nil {
			t.Fatal(err)
		}
		c.SetSpace(statemachine.Space{Prefix: "anna/", Writers: []string{"anna"}, Quota: 4096})
		writeText(t, "backup", string(c.Backup(1)))
	})

	writeText(t, "steps", `
		state copy
		  = copy remind x
		bert: remind y
		  = ERROR permission denied...
		wait 30m
		  !
		wait 30m
		  ! reminder x`)
	runs(t, exitOK, "passed", "program", "run", "next.star", "steps", "--state", "backup")
	runs(t, exitFailed, "not be activated: ERROR not yet", "program", "run", "bad.star", "steps", "--state", "backup")
	runs(t, exitOK, "nothing to migrate", "program", "run", "echo.star", os.DevNull, "--state", "backup")
	runs(t, exitUsage, "not a backup", "program", "run", "next.star", "steps", "--state", "steps")

	// A timer that fails counts without any expectation, even if it is due before the first step.
	writeText(t, "wait", "bert: fail\nwait 2h")
	const faulty = "def apply(op): pass\ndef timer(key): fail('broken')\n"
	writeText(t, "later.star", faulty)
	writeText(t, "now.star", faulty+"def upgrade(): pbft.set_timer('y', 0)")
	runs(t, exitOK, "reminder x", "program", "run", "next.star", "wait", "--state", "backup")
	runs(t, exitFailed, "got  ! program/fault x", "program", "run", "later.star", "wait", "--state", "backup")
	runs(t, exitFailed, "got  ! program/fault y", "program", "run", "now.star", os.DevNull, "--state", "backup")
}
