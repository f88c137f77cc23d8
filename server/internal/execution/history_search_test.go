package execution

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/kvstate"
	"github.com/pbft-go/pbft/server/program"
	"github.com/pbft-go/pbft/server/statemachine"
)

// registerSource executes words such as "a=1", which stores a, "a", which deletes it, "@a", which has a timer do so,
// "#a", which emits an event, and "!", which fails.
const registerSource = `
def apply(op):
    for word in op.split(" "):
        if word == "!":
            fail("refused")
        elif word.startswith("@"):
            pbft.set_timer(word[1:], 0)
        elif word.startswith("#"):
            pbft.emit(word[1:], "data")
        elif "=" in word:
            key, value = word.split("=")
            pbft.put(key, value)
        else:
            pbft.delete(word)

def timer(key):
    pbft.delete(key)
`

func newExpiringKV() statemachine.StateMachine {
	sm := &hostedKV{}
	kvstate.AllowExpiry(&sm.KV, func(statemachine.View, int) int { return 0 })
	return sm
}

func withWrites(c *Config) {
	c.RulesVersion = rules.ProgramWritesSince
	c.HistoryBytes = 1 << 30
}

// programLab returns a cluster without keys under the given rules, whose first batch has activated registerSource.
func programLab(t *testing.T, version uint64) *lab {
	l := newLab(t, new(program.App), func(c *Config) {
		withWrites(c)
		c.RulesVersion = version
		c.Limits.Programs = true
	})
	l.slots().Want(registerSource, 0, 1)
	l.exec()
	return l
}

// searchPages returns the pages of a key's writes, and the number of steps that they have taken.
func searchPages(t testing.TB, e *Engine, key string) (pages []feed.Page, steps int) {
	t.Helper()
	for from := feed.First; from.Batch <= e.lastN; from = pages[len(pages)-1].Next {
		search := NewWriteSearch([]byte(key), from, e.lastN)
		for steps++; !search.Step(e); {
			steps++
		}
		if err := search.Check(); err != nil || len(search.Entries) > feed.MaxEntries {
			t.Fatalf("a page with %d entries is too long or invalid: %v", len(search.Entries), err)
		}
		pages = append(pages, search.Page)
	}
	return pages, steps
}

func describeWrite(n uint64, who, client string, number uint64, verb, value string) string {
	return fmt.Sprintf("%d: %s %d %s %q", n, strings.TrimSpace(who+" "+client), number, verb, value)
}

// writesOf describes the writes of a key, and the gaps between them.
func writesOf(t *testing.T, e *Engine, key string) (list []string) {
	t.Helper()
	pages, _ := searchPages(t, e, key)
	for _, p := range pages {
		if p.Gap {
			list = append(list, fmt.Sprintf("gap %d to %d", p.From.Batch, p.Next.Batch-1))
		}
		for _, x := range p.Entries {
			list = append(list, describeWrite(x.Batch, string(x.Op), x.Client, x.Number, x.Topic, string(x.Value)))
		}
	}
	return list
}

func wantWrites(t *testing.T, e *Engine, key string, want ...string) {
	t.Helper()
	if got := writesOf(t, e, key); !slices.Equal(got, want) {
		t.Fatalf("the writes of %q are\n%s\nwant\n%s", key, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestAProgramsWritesBeforeTheRaiseAreAGap(t *testing.T) {
	l := programLab(t, rules.ProgramWritesSince-1)
	l.one("c", 1, 1, "k=old #first")
	if err := l.CheckWrites(); err == nil || !strings.Contains(err.Error(), "rules_version 10") {
		t.Errorf("before the raise, the search gives %v, want the version that it needs", err)
	}
	if _, marked := l.store.Mark(sourcesKey); marked || bytes.Contains(l.history.entries[1].outputs, []byte("program/")) {
		t.Error("the earlier rules have changed the state or the events")
	}

	// The first batch under the new rules is a null batch, which cannot note that they have begun.
	l.cfg.RulesVersion = rules.ProgramWritesSince
	l.Execute(&consensus.Exec{N: 3})
	wantWrites(t, l.Engine, "k", "gap 1 to 3")

	l.one("c", 1, 2, "k=new #second k=newer absent #third")
	wantWrites(t, l.Engine, "k", "gap 1 to 3", `4: c 2 put "new"`, `4: c 2 put "newer"`)
	wantWrites(t, l.Engine, "absent", "gap 1 to 3")
	wantFollowed(t, l.Engine, feed.Changes, feed.First, "2.0 kput: old", "4.0 kput: new", "4.1 kput: newer")
	wantFollowed(t, l.Engine, feed.Events, feed.First, "2.0 first: data", "4.0 second: data", "4.1 third: data")
	if _, stored := changesOf(l.history.entries[3].outputs); stored {
		t.Error("the changes are stored as well as recorded")
	}
}

func TestAClusterThatHadNoProgramBeforeTheRaiseHasNoGap(t *testing.T) {
	l := newLab(t, new(program.App), func(c *Config) {
		c.RulesVersion = rules.ProgramWritesSince - 1
		c.Limits.Programs = true
	})
	l.one("c", 1, 1, "k=refused")
	l.cfg.RulesVersion = rules.ProgramWritesSince
	wantWrites(t, l.Engine, "k")

	l.slots().Want(registerSource, 0, 1)
	l.one("c", 1, 2, "k=v")
	wantWrites(t, l.Engine, "k", `2: c 2 put "v"`)
}

func TestRecordingAWriteCostsNoFuel(t *testing.T) {
	var fuel []int64
	for _, version := range []uint64{rules.ProgramWritesSince - 1, rules.ProgramWritesSince} {
		l := programLab(t, version)
		l.sm.(*program.App).Observe = func(r program.Report) { fuel = append(fuel, r.Fuel) }
		l.one("c", 1, 1, "k=v k")
	}
	if len(fuel) != 2 || fuel[0] != fuel[1] {
		t.Errorf("the calls have used %d, want the same fuel under both rules", fuel)
	}
}

func TestTheWritesOfKVSurviveItsConversion(t *testing.T) {
	for version, rest := range map[uint64][]string{
		rules.ProgramWritesSince - 1: {"gap 2 to 2"},
		rules.ProgramWritesSince:     {`2: c 2 delete ""`, `2: c 2 put "ruled"`},
	} {
		l := newLab(t, newExpiringKV(), func(c *Config) { c.RulesVersion = version })
		l.one("c", 1, 1, "put k direct")

		l.RecordConversion()
		l.sm = new(program.App)
		l.changes = newChangeLog(l.sm)
		l.cfg.Limits.Programs = true
		l.slots().Want(registerSource, 0, 1)

		// The program's result is OK, so kv's way of deriving changes would take this for a put of "k=ruled".
		l.one("c", 1, 2, "put k k=ruled")
		wantWrites(t, l.Engine, "k", append([]string{`1: c 1 put "direct"`}, rest...)...)
		if err := l.CheckWrites(); err != nil {
			t.Errorf("under version %d: %v", version, err)
		}
	}
}

func TestOnlyKVAndProgramsKeepTheHistoryOfAKey(t *testing.T) {
	if err := newLab(t, setter{}, withWrites).CheckWrites(); err == nil {
		t.Error("a Go application's history can be searched, although nothing certifies its changes")
	}
}

func TestAGoApplicationMayUseTheTopicsOfTheRecords(t *testing.T) {
	l := newLab(t, topicEmitter{}, withWrites)
	l.one("c", 1, 1, "program/put")
	wantFollowed(t, l.Engine, feed.Events, feed.First, "1.0 program/put: ")
}

// topicEmitter emits each operation as a topic.
type topicEmitter struct{}

func (topicEmitter) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		statemachine.Emit(st, string(op.Data), nil)
		r.Add(nil)
	}
}

func TestWhateverTheHistoryLacksIsAGapInTheWritesOfAKey(t *testing.T) {
	labs := map[string]*lab{"put k %d": newLab(t, newExpiringKV(), withWrites), "k=%d": programLab(t, rules.Latest)}
	labs["put k %d"].exec()
	for form, l := range labs {
		for n := uint64(2); n <= 8; n++ {
			l.one("c", 1, n, fmt.Sprintf(form, n))
		}

		// Two batches are trimmed, one has lost its outputs, and one was refilled without its events.
		entries := l.history.entries
		entries[3].outputs = nil
		record := l.record(entries[5])
		record.Keep(archive.Whole &^ (1 << archive.Events))
		entries[5].outputs = l.entryOf(record).outputs
		entries[7].outputs = nil
		l.history.dropOldest()
		l.history.dropOldest()

		wantWrites(t, l.Engine, "k", "gap 1 to 2", `3: c 3 put "3"`, "gap 4 to 4", `5: c 5 put "5"`, "gap 6 to 6",
			`7: c 7 put "7"`, "gap 8 to 8")
	}
}

func TestABatchWithAWriteThatCannotBeDerivedIsAGapInTheWritesOfAKey(t *testing.T) {
	l := newLab(t, &agreeable{}, withWrites)
	l.exec(group(t, "c", 1, op{1, `{"op":"put","key":"k","value":"v"}`}, op{2, `{"op":"append","key":"k","value":"w"}`}))
	wantWrites(t, l.Engine, "k", "gap 1 to 1")
}

func TestAKeyIsFoundHoweverItsOperationSpellsIt(t *testing.T) {
	l := newLab(t, newExpiringKV(), withWrites)
	for i, op := range []string{
		`{"op":"put","key":"\u007a","value":"1"}`, "put zz 2", "put j z", `{"op":"put","key":{"base64":"eg=="},"value":"4"}`,
	} {
		l.one("c", 1, uint64(i+1), op)
	}
	wantWrites(t, l.Engine, "z", `1: c 1 put "1"`, `4: c 4 put "4"`)
}

func TestASearchTakesSmallStepsAndMakesFewPages(t *testing.T) {
	const size, batches = 64 << 10, 300
	l := newLab(t, newExpiringKV(), withWrites)
	for n := range uint64(batches) {
		l.one("c", 1, n, "put other "+text(size))
	}
	pages, steps := searchPages(t, l.Engine, "k")
	if len(pages) != 2 || steps < size*batches/(searchStepBytes+size) {
		t.Errorf("the search has made %d pages in %d steps", len(pages), steps)
	}
}

func TestAPageOfWritesMayEndInsideABatch(t *testing.T) {
	l := newLab(t, newExpiringKV(), withWrites)
	var groups []request.GroupView
	var want []string
	for number := range uint64(20) {
		value := fmt.Sprint(number, text(100<<10))
		groups = append(groups, group(t, "c", 1, op{number, "put k " + value}))
		want = append(want, describeWrite(1, "", "c", number, feed.Put, value))
	}
	l.exec(groups...)

	pages, _ := searchPages(t, l.Engine, "k")
	if len(pages) != 4 || !slices.Equal(writesOf(t, l.Engine, "k"), want) {
		t.Errorf("%d pages have other writes than the batch", len(pages))
	}
}

func TestARecordCanBeStrippedOfAProgramsWrites(t *testing.T) {
	l := programLab(t, rules.ProgramWritesSince-1)
	l.one("c", 1, 1, "k=old")
	l.cfg.RulesVersion = rules.ProgramWritesSince
	l.one("c", 1, 2, "k=new")

	for r := range l.Records(2, 3, true) {
		l.HideWrites(r)
		hidden := r.Events == nil && r.Link == nil && r.Parts.Has(archive.Results) && !r.Parts.Has(archive.Events)
		if (r.Header.N == 2 && r.Parts != archive.Whole) || (r.Header.N == 3 && !hidden) {
			t.Errorf("batch %d has the parts %b", r.Header.N, r.Parts)
		}
	}
}

func TestAnAdministratorsWriteBelongsToTheOrganisationOfItsKey(t *testing.T) {
	l := newLab(t, newExpiringKV(), func(c *Config) {
		withWrites(c)
		c.Limits.Signed = true
		c.MaxClients = AdminIDs + 100
		c.Admins = []publicKey{keyOfClient(0), keyOfClient(1)}
		c.Agreed = settingsOfOwners("north", "south", "east")
	})

	// Both use the same client id, which says nothing about their keys.
	l.exec(signedBy(t, 1, "admin", request.KindOperation, 1, []byte("put k 1")),
		signedBy(t, 0, "admin", request.KindOperation, 2, []byte("put k 2")))
	wantWrites(t, l.Engine, "k", `1: south admin 1 put "1"`, `1: north admin 2 put "2"`)
}
