package offline

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage/state"
)

func TestARestoredSeriesMustAgreeWithTheNewestTree(t *testing.T) {
	t.Parallel()
	cfg, err := config.Parse("test", []byte("nodes: [{host: a, port: 1}]\n"))
	if err != nil {
		t.Fatal(err)
	}
	db, err := state.Open(state.Options{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = db.Close() }()

	c := setup.Engine(cfg, 0)
	c.SaveBytes = 1
	e, _, err := execution.Open(c, noApplication{}, db)
	if err != nil {
		t.Fatal(err)
	}
	for n := uint64(1); n <= 4; n++ {
		e.Execute(batchOf(t, cfg.ClusterID, n, n == 4))
	}
	settle(t, e)

	// Like a restore, this engine has the history only on its disk.
	if e, _, err = execution.Open(c, noApplication{}, db); err != nil {
		t.Fatal(err)
	}
	if err := checkSeries(e); err != nil {
		t.Fatal(err)
	}

	altered := slices.Collect(e.Records(3, 3, true))
	altered[0].TimeUS++
	if err := e.ImportHistory(altered); err != nil {
		t.Fatal(err)
	}
	if err := checkSeries(e); err == nil || !strings.Contains(err.Error(), "at batch 3") {
		t.Errorf("got %v, want an error about batch 3", err)
	}
}
