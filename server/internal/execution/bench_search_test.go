package execution

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/state"
	programapp "github.com/pbft-go/pbft/server/program"
)

// BenchmarkTheHistoryOfAKey searches a history on disk whose values have 100 bytes.
func BenchmarkTheHistoryOfAKey(b *testing.B) {
	for _, c := range []struct{ name, form string }{
		{"text", "put key%d %0100d"}, {"json", `{"op":"put","key":"key%d","value":"%0100d"}`}, {"program", "key%d=%0100d"},
	} {
		for _, perBatch := range []int{1, 200} {
			b.Run(fmt.Sprint(c.name, "/", perBatch), func(b *testing.B) {
				e := filledHistory(b, c.name == "program", c.form, perBatch)
				b.SetBytes(e.SavedHistoryBytes())
				for b.Loop() {
					searchPages(b, e, "key12345")
				}
			})
		}
	}
}

// filledHistory returns an engine that has saved 32 MiB of operations of the given form.
func filledHistory(b *testing.B, program bool, form string, perBatch int) *Engine {
	cfg := benchConfig()
	cfg.RulesVersion = rules.Latest
	cfg.HistoryBytes = 1 << 20
	cfg.SaveBytes = 8 << 20
	cfg.Limits.Programs = program
	sm := newExpiringKV()
	if program {
		sm = new(programapp.App)
	}

	db, err := state.Open(state.Options{Dir: b.TempDir(), Failed: func(err error) { b.Error(err) }})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { closed(b, db) })
	e, _, err := Open(cfg, sm, db)
	if err != nil {
		b.Fatal(err)
	}
	if program {
		e.slots().Want(registerSource, 0, 1)
	}

	for number := uint64(0); e.SavedHistoryBytes() < 32<<20; {
		var list []op
		for range perBatch {
			number++
			list = append(list, op{number, fmt.Sprintf(form, number%20_000, number)})
		}

		n := e.lastN + 1
		header := message.Header{N: n, WallUS: int64(n)}
		batch := message.NewBatch(testCluster, header, []request.GroupView{group(b, "c", 1, list...)})
		e.Execute(&consensus.Exec{
			N: n, TimeUS: int64(n), Digest: batch.Digest, Batch: batch, Checkpoint: n%128 == 0, Stable: e.checkpointN,
		})
		for n%128 == 0 && e.HasWork() {
			e.Advance()
			if p := e.TakeSave(); p != nil {
				if err := p.Commit(); err != nil {
					b.Fatal(err)
				}
				e.Saved(p)
			}
		}
	}
	return e
}
