package execution

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/statemachine"
)

// bytesWritten returns the number of bytes that this process has written.
func bytesWritten(b *testing.B) (written float64) {
	text, _ := os.ReadFile("/proc/self/io")
	if _, err := fmt.Sscanf(string(text), "rchar: %d\nwchar: %f", new(int), &written); err != nil {
		b.Skip("this benchmark needs Linux:", err)
	}
	return written
}

// BenchmarkGrowth measures kv with 100 MB and 1 GB of keys and values. Run it with -benchtime 1x. The bytes written
// include compactions, and one copy of each batch. With -short, it measures only listing and the restart.
func BenchmarkGrowth(b *testing.B) {
	for _, mb := range []int{100, 1000} {
		b.Run(fmt.Sprintf("MB=%d", mb), func(b *testing.B) { benchmarkGrowth(b, mb*10_000) })
	}
}

func benchmarkGrowth(b *testing.B, keys int) {
	cfg := benchConfig()
	cfg.RulesVersion = 3
	cfg.SaveBytes = 0
	e, db := savedEngine(b, 0, cfg)
	h, value, rnd := &host{t: b, Engine: e}, []byte(text(92)), rand.New(rand.NewPCG(1, 1))
	for i := range keys {
		if e.store.Put(fmt.Appendf(nil, "%08d", i), value); (i+1)%1_000_000 == 0 {
			e.SaveSoon()
			saveNow(b, e)
		}
	}
	number := uint64(1 << 20)
	// load overwrites random keys during some saves. The pause is the longest time for which the engine was busy.
	load := func(name string, perBatch, saves int) {
		before, first, pause := bytesWritten(b), number, time.Duration(0)
		for h.saves = 0; h.saves < saves; {
			g := request.Group{Client: "client", Session: 7}
			for range perBatch {
				number++
				g.Requests = append(g.Requests, request.Request{Number: number, Kind: request.KindOperation,
					Op: fmt.Appendf(nil, "put %08d %s", rnd.IntN(keys), value), ClientTime: request.NoClientTime})
			}
			x, began := benchExec(b, e.lastN+1, []request.Group{g}), time.Now()
			x.Checkpoint = x.N%128 == 0
			e.Execute(x)
			pause = max(pause, time.Since(began))
			for h.saves == saves-1 && e.saver.gathering != nil { // No put is left out of the last save.
				e.Advance()
				h.commit()
			}
			h.commit()
		}
		b.ReportMetric((bytesWritten(b)-before)/float64(100*(number-first)), name+"-B/B")
		b.ReportMetric(pause.Seconds()*1000, name+"-pause-ms")
	}
	if !testing.Short() {
		load("busy", 250, 2)
		load("quiet", 10, 2)
	}

	began := time.Now()
	for range 1000 {
		left := 100
		for range statemachine.Range(e.store, fmt.Appendf(nil, "%08d", rnd.IntN(keys)), nil) {
			if left--; left == 0 {
				break
			}
		}
	}
	b.ReportMetric(time.Since(began).Seconds(), "list100-ms")

	*e = Engine{}
	runtime.GC()
	began = time.Now()
	if _, _, err := Open(cfg, newKV(), db); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(time.Since(began).Seconds(), "restart-s")
	b.ReportMetric(float64(db.DiskUsage()>>20), "disk-MiB")
}
