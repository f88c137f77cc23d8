package replica

import (
	"strconv"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

func TestNoNameAndNoPeerCanTakeAllSearches(t *testing.T) {
	var w writeSearches
	var releases []func()
	admitted := func(asker int, name func(i int) string) (count int) {
		for i := range 2 * maxSearchesOfAsker {
			if release, ok := w.admit(asker, name(i)); ok {
				releases = append(releases, release)
				count++
			}
		}
		return count
	}

	one := func(int) string { return "name" }
	if got := admitted(1, strconv.Itoa); got != maxSearchesOfAsker {
		t.Errorf("a peer that invents names has %d searches, want %d", got, maxSearchesOfAsker)
	}
	if got := admitted(0, one); got != maxSearchesOfName {
		t.Errorf("a name has %d searches, want %d", got, maxSearchesOfName)
	}

	for _, release := range releases {
		release()
	}
	if len(w.open) > 0 {
		t.Errorf("%d counts are left", len(w.open))
	}
}

type plainKV struct{ kv.KV }

func (*plainKV) RunsKV() bool { return true }

func TestRecentPagesOfWritesAreSharedButGapsAreNot(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		cfg := execution.Config{HistoryBytes: 1}
		cfg.ClientWindow = 128
		cfg.MaxClients = 1
		e, err := execution.New(cfg, &plainKV{})
		if err != nil {
			t.Fatal(err)
		}
		e.Execute(&consensus.Exec{N: 1})
		e.Execute(&consensus.Exec{N: 2}) // The history has room only for this one.

		var w writeSearches
		search := func(op string, from uint64) {
			w.advance(e, &writeSearch{WriteSearch: execution.NewWriteSearch(nil, feed.Position{Batch: from}, 2), op: op})
		}
		search("gap", 1)
		if w.find([]byte("gap")) != nil {
			t.Error("a gap is kept, although it may be refilled")
		}

		for i := range maxKeptSearches + 1 {
			search(strconv.Itoa(i), 2)
		}
		if w.find([]byte("0")) != nil || w.find([]byte("1")) == nil {
			t.Errorf("%d searches are kept, want the last %d", len(w.kept), maxKeptSearches)
		}

		time.Sleep(keepSearchesFor + time.Second)
		if w.find([]byte("1")) != nil {
			t.Error("an old page is still used")
		}
	})
}
