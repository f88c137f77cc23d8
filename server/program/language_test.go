package program_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pbft-go/pbft/server/internal/sandbox"
	"github.com/pbft-go/pbft/server/program"
)

func TestAProgramKeepsItsLanguageThroughARestartAndARollback(t *testing.T) {
	const source = "TOP = json.decode('1.5', 0)\ndef apply(op): return [TOP, json.decode('2.5', 0)]\n"
	box := sandbox.New()
	box.AppVersion = 0
	deploy(t, box, source)

	box.AppVersion = 1
	box.Restart()
	expect(t, box, "after a restart", "[0,0]")
	expect(t, deploy(t, box, source+"# changed"), "a new file", "[1.5,2.5]")
	expect(t, deploy(t, box, source), "a rollback", "[0,0]")

	box.DeployIn(source, 1)
	expect(t, box, "a chosen language", "[1.5,2.5]")
}

func TestTimersCountAtTheirRealSize(t *testing.T) {
	const source = `
def timer(key): pbft.set_timer(key, pbft.time_us() + 1000000)
def apply(op): pbft.put(op, "") if op == "put" else pbft.set_timer(op, pbft.time_us() + 1000000)
`
	for language, want := range [program.Language + 1]int{53, 10, 10} {
		box := sandbox.New()
		box.Store.SetLimit(10 * 128)
		box.DeployIn(source, uint64(language))

		count := 0
		for !box.Submit(op(fmt.Sprintf("%08d", count)))[0].Failed {
			count++
		}
		if count != want {
			t.Errorf("language %d has room for %d timers, want %d", language, count, want)
		}

		// More timers than would fit now must prevent neither the move to the new language, nor their own renewal.
		deploy(t, box, source+"# changed")
		expect(t, box, "put", "ERROR the state is full")
		expect(t, box, "00000000", "OK")
		if calls, _ := box.Wait(2 * time.Second); calls[0].Failed {
			t.Errorf("a timer from language %d gives %s", language, calls[0].Result)
		}
	}
}

// BenchmarkPrices reports the time that a unit of fuel buys, in a state of 200,000 entries. It leaves out the hashing
// and saving that follow a write.
func BenchmarkPrices(b *testing.B) {
	box := sandbox.New()
	for i := range 200_000 {
		box.Store.Put(fmt.Append(nil, i), make([]byte, 100))
	}
	for i := range 250 {
		box.Store.Put(fmt.Appendf(nil, "long/%01000d", i*7919%1009), nil)
	}

	for _, test := range []struct{ name, work string }{
		{"loop", `pass`},
		{"json", `json.decode(json.encode({"id": key, "owner": "north", "status": "good", "units": i}))`},
		{"get", `pbft.get(key)`},
		{"put", `pbft.put(key, "x" * 100)`},
		{"create", `pbft.put(key + "x", ""); pbft.delete(key + "x")`},
		{"emit", `pbft.emit("topic", key)`},
		{"scan-one", `pbft.scan(key, limit = 1)`},
		{"scan-many", `pbft.scan(after = key, limit = 500)`},
		{"scan-long", `pbft.scan("long/")`},
		{"write-and-scan-long", `pbft.put("long/x", ""); pbft.scan("long/x"); pbft.delete("long/x")`},
	} {
		source := "def apply(op):\n for i in range(int(op), 1 << 40, 7919):\n  key = str(i % 200000)\n  " + test.work
		for language := range uint64(program.Language + 1) {
			b.Run(fmt.Sprint(test.name, "/", language), func(b *testing.B) {
				box.DeployIn(source, language)
				fuel := int64(0)
				for i := 0; b.Loop(); i++ {
					fuel += box.Submit(op(fmt.Sprint(i * 101)))[0].Fuel
				}
				b.ReportMetric(float64(b.Elapsed())/float64(fuel), "ns/unit")
			})
		}
	}
}
