package execution

import (
	"flag"
	"os"
	"runtime/debug"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// TestMain makes garbage collection less frequent. The tests create hundreds of short-lived engines, each with
// megabytes of tables, so collection would otherwise take a quarter of their time. Benchmarks keep the default
// setting, and so do the full sweeps, whose heaps are large.
func TestMain(m *testing.M) {
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" && !longtest.Enabled() {
		debug.SetGCPercent(400)
	}
	os.Exit(m.Run())
}
