package replica

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/replay"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// lines counts log lines by their message.
type lines map[string]int

func (l lines) Enabled(context.Context, slog.Level) bool { return true }
func (l lines) WithAttrs([]slog.Attr) slog.Handler       { return l }
func (l lines) WithGroup(string) slog.Handler            { return l }
func (l lines) Handle(_ context.Context, r slog.Record) error {
	l[r.Message]++
	return nil
}

// low returns a replica for tests of low disk space, which has normal status and a stub disk. It also returns the
// counts of the replica's log lines.
func low(t *testing.T) (*Replica, lines) {
	r, l := started(t), lines{}
	r.disk, r.log = &disk{r: r, dir: "/data/0"}, slog.New(l)
	return r, l
}

// TestRequestsAreRefusedWhileTheDiskIsLow also checks that the reason says what to do, that requests are accepted again
// once there is room, and that those admitted earlier are still relayed.
func TestRequestsAreRefusedWhileTheDiskIsLow(t *testing.T) {
	r, told := low(t)
	submit := func() consensus.Reason { return served{r}.Submit(request.GroupView{}, consensus.Source{}, nil) }
	const mib = 1 << 20
	for i, step := range []struct {
		free    uint64
		refused bool
	}{{128 * mib, false}, {128*mib - 1, true}, {90 * mib, true}, {143 * mib, true}, {144 * mib, false},
		{130 * mib, false}, {5 * mib, true}} {
		r.updateSpace(storage.Space{Free: step.free, Required: 128 * mib})
		err := r.checkSpace()
		if (err != nil) != step.refused || (submit() == consensus.NotReady) != step.refused {
			t.Errorf("step %d: wrong admission decision with %d MiB free; checkSpace returned %v", i, step.free/mib, err)
		}
	}
	err := r.checkSpace()
	for _, want := range []string{"replica 0", "/data/0", "5 MiB free", "needs 128 MiB", "free some space there"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the error %q does not contain %q", err, want)
		}
	}
	if told["requests are refused"] != 2 || told["the disk has room again, so requests are accepted"] != 1 {
		t.Errorf("the log line counts are %v, want two refusals and one recovery", told)
	}
	before := r.inbox.waiting()
	served{r}.RelayAll(request.GroupView{})
	if r.inbox.waiting() == before {
		t.Error("the replica did not pass on what it had admitted earlier")
	}
}

func TestALowDiskAdvisesASmallerHistoryOnlyIfThatLosesNoEntriesUnasked(t *testing.T) {
	for _, test := range []struct {
		app, entries string
		advised      bool
	}{{"kv", config.KeepEntries, true}, {"log", config.KeepEntries, false}, {"log", config.DeleteOldest, true}} {
		r, _ := low(t)
		r.config().StateMachine = test.app
		r.config().LogEntries = test.entries

		r.updateSpace(storage.Space{Free: 1, Required: 2})
		if err := r.checkSpace(); strings.Contains(err.Error(), "smaller history_keep") != test.advised {
			t.Errorf("with the application %s and log_entries: %s, the reason is %q", test.app, test.entries, err)
		}
	}
}

func TestOnlyAdministrationIsAcceptedWhileTheDiskIsLow(t *testing.T) {
	r, _ := low(t)
	r.updateSpace(storage.Space{Free: 1, Required: 2})

	revocation := request.Request{Number: 1, Kind: request.KindConfig, Op: (&request.Grant{Name: "eve"}).AppendOp(nil)}
	operation := request.Request{Number: 2, Kind: request.KindOperation}
	for want, requests := range map[consensus.Reason][]request.Request{
		consensus.OK:       {revocation},
		consensus.NotReady: {revocation, operation},
	} {
		g, err := request.ParseGroup((&request.Group{Client: request.AdminClient, Requests: requests}).Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		if got := (served{r}).Submit(g, consensus.Source{}, nil); got != want {
			t.Errorf("a group of %d requests got %v, want %v", g.Count, got, want)
		}
	}
}

func TestAReplicaWithRoomRefusesOnlyWritesWhileThoseWithRoomAreNoQuorum(t *testing.T) {
	for _, refuses := range []bool{false, true} {
		r, _ := low(t)
		r.publish(time.Now(), &consensus.Info{Status: message.Normal, Members: []int{0, 1, 2, 3}, WritesRefused: refuses})

		for kind, op := range map[request.Kind][]byte{
			request.KindOperation: nil, request.KindRead: nil, request.KindConfig: (&request.Grant{Name: "eve"}).AppendOp(nil),
		} {
			group := request.Group{Client: request.AdminClient, Requests: []request.Request{{Number: 1, Kind: kind, Op: op}}}
			g, err := request.ParseGroup(group.Append(nil))
			if err != nil {
				t.Fatal(err)
			}

			got := served{r}.Submit(g, consensus.Source{}, nil)
			if want := refuses && kind == request.KindOperation; (got != consensus.OK) != want {
				t.Errorf("with writes refused: %t, a request of kind %v got %v", refuses, kind, got)
			}
		}
	}
}

// A primary whose disk is low gives up its view if, and only if, requests from the other replicas keep arriving.
func TestAPrimaryWithLowDiskSpaceGivesUpItsView(t *testing.T) {
	for name, tt := range map[string]struct {
		free  uint64
		view  uint64
		looks string // one character per check; c means that a batch was committed since the previous one
		want  bool
		pause bool // pause is set if all replicas refuse writes.
	}{
		"a primary that is low on space":             {free: 1, looks: "cccccc", want: true},
		"a nearly idle primary that is low on space": {free: 1, looks: "c---c--c--c", want: true},
		"a primary with enough space":                {free: 3, looks: "cccccccccccc"},
		"a backup that is low on space":              {free: 1, view: 1, looks: "cccccccccccc"},
		"all replicas are low on space":              {free: 1, looks: "ccccc----------"},
		"a batch now and then":                       {free: 1, looks: "c-----c-----c-----c-----c"},
		"votes while all refuse writes":              {free: 1, looks: "cccccccccccc", pause: true},
	} {
		r, _ := low(t)
		r.view.Store(tt.view)
		r.updateSpace(storage.Space{Free: tt.free, Required: 2})
		now, committed, yields := time.Now(), uint64(0), 0
		for _, look := range tt.looks {
			if look == 'c' {
				committed++
			}
			r.publish(now, &consensus.Info{
				Status: message.Normal, LastCommitted: committed, WritesRefused: tt.pause, Members: []int{0, 1, 2, 3},
			})
			if r.shouldStepDown(now) {
				yields++
			}
			now = now.Add(checkInterval)
		}
		if yields > 1 || (yields == 1) != tt.want {
			t.Errorf("%s: the replica stepped down %d times, which is not the expected number", name, yields)
		}
	}
}

func TestTheDiskReserveHasRoomForTheEffects(t *testing.T) {
	dir := t.TempDir()
	store, err := storage.Open(storage.Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = store.Close() }()
	if err := os.MkdirAll(filepath.Join(dir, "log"), 0o700); err != nil {
		t.Fatal(err)
	}
	d := &disk{past: past{app: replay.NewRecorder(apps.NewHost(kv.New(), nil), 0)}}
	data := make([]byte, 700<<10) // The file takes more than one write.
	d.past.app.Load([]storage.Effects{{N: 1, Data: data}, {N: 2, Data: data}, {N: 3, Data: data}}, 0)
	if err := store.WriteEffects(d.past.app.Effects()); err != nil {
		t.Fatal(err)
	}
	if list, err := store.ReadEffects(); err != nil || len(list) != 3 {
		t.Fatalf("ReadEffects returned %d records and error %v, want 3 records", len(list), err)
	}
	info, err := os.Stat(filepath.Join(dir, "log", "effects"))
	if err != nil {
		t.Fatal(err)
	}
	e, err := execution.New(execution.Config{Params: message.Params{ClientWindow: 64, MaxClients: 1}}, kv.New())
	if err != nil {
		t.Fatal(err)
	}
	if got := d.bytesToWrite(e); int64(got) != info.Size() {
		t.Errorf("%d bytes are reserved for a file of %d", got, info.Size())
	}
}
