package replica

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/storage/state"
	"github.com/pbft-go/pbft/server/statemachine"
)

// saves is a data directory whose state was saved after batches 4 and 8.
type saves struct {
	cfg *config.Config
	dir string
	end map[uint64]int // end is the length of the database's manifest after each save.

	// tables holds the database's other files after each save, because the next one may make them obsolete.
	tables map[uint64]map[string][]byte
}

const lastSave = 8

// kept describes the contents of a directory's log.
type kept struct {
	batches bool   // batches is true if the log has all batches, and false if it has none.
	untold  bool   // untold is true if the log does not record saves, as in earlier versions.
	behind  uint64 // behind, if not 0, is a later stable checkpoint whose state is being fetched.
}

// batchOf returns batch n, with one request.
func batchOf(t *testing.T, cluster crypto.ClusterID, n uint64, checkpoint bool) *consensus.Exec {
	t.Helper()
	g := request.Group{Client: "me", Session: 1, Requests: []request.Request{
		{Number: n, Kind: request.KindOperation, Op: fmt.Append(nil, "op ", n), ClientTime: request.NoClientTime},
	}}
	v, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	b := message.NewBatch(cluster, message.Header{N: n, WallUS: int64(n)}, []request.GroupView{v})
	return &consensus.Exec{N: n, TimeUS: int64(n), Digest: b.Digest, Batch: b, Checkpoint: checkpoint}
}

// settle lets an engine finish its pending checkpoints and saves.
func settle(t *testing.T, e *execution.Engine) {
	t.Helper()
	for e.HasWork() {
		e.Advance()
		if p := e.TakeSave(); p != nil {
			if err := p.Commit(); err != nil {
				t.Fatal(err)
			}
			e.Saved(p)
		}
	}
}

// noApplication is an application whose operations have no effect and empty results.
type noApplication struct{}

func (noApplication) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for range b.Ops {
		r.Add(nil)
	}
}

func makeSaves(t *testing.T, k kept) saves {
	t.Helper()
	s := saves{end: map[uint64]int{}, tables: map[uint64]map[string][]byte{}}
	var err error
	root := t.TempDir()
	if s.cfg, err = config.Parse("test", []byte("nodes: [{host: a, port: 1}, {host: b, port: 1}, "+
		"{host: c, port: 1}, {host: d, port: 1}]\ndata_dir: "+root+"\n")); err != nil {
		t.Fatal(err)
	}
	s.dir = s.cfg.ReplicaDir(0)
	store, err := storage.Open(storage.Options{
		Dir: s.dir, Identity: *setup.Identity(s.cfg.ClusterID, 0, s.cfg), Limits: setup.Limits(s.cfg),
		Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	log, err := store.Replay(func(*consensus.Record) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	w := storage.NewWriter(log, 0, consensus.Position{}, storage.WriterOptions{
		Durable: func(consensus.PersistID) {}, Failed: func(err error) { t.Error(err) }, Synced: func(time.Duration) {},
	})
	c := setup.Engine(s.cfg, 0)
	c.SaveBytes = 1
	e, _, err := execution.Open(c, noApplication{}, store.State)
	if err != nil {
		t.Fatal(err)
	}
	s.remember(t, 0)
	records := []consensus.Record{{Kind: consensus.RecJoined}}
	for n := uint64(1); n <= lastSave; n++ {
		x := batchOf(t, s.cfg.ClusterID, n, n%4 == 0)
		if k.batches {
			records = append(records, consensus.Record{Kind: consensus.RecBody, N: n, Digest: x.Digest, Batch: x.Batch},
				consensus.Record{Kind: consensus.RecCommitted, N: n, Digest: x.Digest})
		}
		e.Execute(x)
		if n%4 > 0 {
			continue
		}
		settle(t, e)
		if e.SavedN() != n {
			t.Fatalf("the state on disk is at batch %d, want %d", e.SavedN(), n)
		}
		s.remember(t, n)
		if !k.untold {
			w.Saved(n)
		}
	}
	proof := max(lastSave, k.behind)
	certificate := new(message.Certificate)
	digest := message.CheckpointDigest(s.cfg.ClusterID, e.CheckpointState(lastSave))
	for i := range 3 {
		vote, err := setup.CheckVote(s.cfg, setup.SignVote(s.cfg, i, nil, proof, digest))
		if err != nil {
			t.Fatal(err)
		}
		certificate.Votes = append(certificate.Votes, vote)
	}
	records = append(records, consensus.Record{Kind: consensus.RecStable, N: proof, Certificate: certificate})
	w.Persist(1, records)
	w.Close()
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	return s
}

// remember notes what the database consists of after batch n. It starts again if a compaction gets in between.
func (s *saves) remember(t *testing.T, n uint64) {
	t.Helper()
	for s.tables[n] == nil || s.end[n] != len(s.manifest(t)) {
		s.end[n] = len(s.manifest(t))
		s.tables[n] = map[string][]byte{}

		names, _ := filepath.Glob(filepath.Join(s.dir, "state", "*.sst"))
		for _, name := range names {
			if b, err := os.ReadFile(name); err == nil { // An obsolete file may just have been deleted.
				s.tables[n][name] = b
			}
		}
	}
}

func (s *saves) manifestName(t *testing.T) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(s.dir, "state", "MANIFEST-*"))
	if err != nil || len(names) == 0 {
		t.Fatal(names, err)
	}
	return slices.Max(names)
}

// manifest returns the contents of the database's manifest, without its zero padding.
func (s *saves) manifest(t *testing.T) []byte {
	t.Helper()
	b, err := os.ReadFile(s.manifestName(t))
	if err != nil {
		t.Fatal(err)
	}
	return bytes.TrimRight(b, "\x00")
}

// The database silently skips the damaged end of its manifest and opens with an older state, which the replica must
// notice.
func TestAStateThatLostItsLastSavesIsFound(t *testing.T) {
	if testing.Short() {
		t.Skip("slow under the race detector, and it runs no replica")
	}
	t.Parallel()
	for name, tt := range map[string]struct {
		kept  kept
		back  uint64 // the last save that survives the damage
		says  string // what Check prints if it succeeds
		lacks bool   // the log does not connect to the surviving state
	}{
		"nothing is lost":           {kept{}, 8, "low watermark 8", false},
		"the last save is lost":     {kept{}, 4, "", true},
		"all saves are lost":        {kept{}, 0, "", true},
		"the log has the batches":   {kept{batches: true}, 4, "lost the state that was saved after batch 8", false},
		"the log records no saves":  {kept{untold: true}, 4, "low watermark 8", false},
		"another state is fetched":  {kept{behind: 40}, 8, "low watermark 40", false},
		"a save is lost in a fetch": {kept{behind: 40}, 4, "", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := makeSaves(t, tt.kept)
			if tt.back < lastSave {
				s.undo(t, tt.back)
			}
			var out strings.Builder
			err := Check(s.dir, &out)
			if !strings.Contains(out.String(), fmt.Sprintf("state: after batch %d,", tt.back)) ||
				!strings.Contains(out.String(), tt.says) {
				t.Errorf("Check printed the wrong state or position:\n%s", &out)
			}
			s.judge(t, "check", err, tt.lacks, tt.back)

			r := unopenedReplica(t, s.cfg)
			_, err = r.openData(s.dir, noApplication{})
			r.disk.close()
			s.judge(t, "start", err, tt.lacks, tt.back)
		})
	}
}

// judge checks that err is nil or, if want is true, that it names the directory, both batch numbers and the remedy.
func (s *saves) judge(t *testing.T, who string, err error, want bool, back uint64) {
	t.Helper()
	switch {
	case !want && err != nil:
		t.Errorf("%s: %v", who, err)
	case want && err == nil:
		t.Errorf("%s succeeded, want an error about the lost save", who)
	case want:
		for _, part := range []string{s.dir, fmt.Sprintf("after batch %d was saved", lastSave),
			fmt.Sprintf("only reach batch %d", back), "replace the disk"} {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("%s: the error %v does not contain %q", who, err, part)
			}
		}
	}
}

// undo damages the manifest's first record after the save of batch n, and removes all later records. It puts back the
// files of that save, without which the database would notice the loss itself.
func (s *saves) undo(t *testing.T, n uint64) {
	t.Helper()
	b := s.manifest(t)[:s.end[n]+20]
	b[len(b)-1] ^= 1

	err := os.WriteFile(s.manifestName(t), b, 0o600)
	for name, table := range s.tables[n] {
		err = errors.Join(err, os.WriteFile(name, table, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// The checksums are valid, so this release may be at fault, and setting the data aside would then lose it on all
// replicas at once.
func TestAStateWithAWrongDigestIsNotSetAside(t *testing.T) {
	t.Parallel()
	s := makeSaves(t, kept{})
	s.change(t)
	r := unopenedReplica(t, s.cfg)
	_, err := r.buildDurable(noApplication{})
	r.disk.close()
	for _, part := range []string{s.dir, "damaged since it was saved", "go back to the previous release"} {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("start: the error %v does not contain %q", err, part)
		}
	}
	if _, err := os.Stat(s.manifestName(t)); err != nil {
		t.Errorf("the state was moved: %v", err)
	}
	if _, err := os.Stat(filepath.Join(s.dir, "damaged")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("data was set aside: %v", err)
	}
}

// change alters an entry of the saved state that a digest covers. It writes through the database, so the checksums stay
// valid.
func (s *saves) change(t *testing.T) {
	t.Helper()
	db, err := state.Open(state.Options{Dir: filepath.Join(s.dir, "state")})
	if err != nil {
		t.Fatal(err)
	}
	save, err := db.NewSave()
	if err != nil {
		t.Fatal(err)
	}
	changed := 0
	if err := db.Scan([]byte{0}, []byte{255}, func(key, value []byte) error {
		if changed > 0 || bytes.Contains(execution.Expendable, key[:1]) {
			return nil
		}
		changed++
		value = bytes.Clone(value)
		value[len(value)-1] ^= 1
		return save.Put(bytes.Clone(key), value)
	}); err != nil || changed == 0 {
		t.Fatalf("changed %d entries with error %v, want one entry and no error", changed, err)
	}
	if err := errors.Join(save.Commit(), db.Close()); err != nil {
		t.Fatal(err)
	}
}

// unopenedReplica returns a replica that is ready to open its data directory, and has no ports.
func unopenedReplica(t *testing.T, c *config.Config) *Replica {
	t.Helper()
	r := &Replica{o: Options{Config: c}, file: c, cfg: c, keyring: keyring{cluster: c.ClusterID},
		log: slog.New(slog.DiscardHandler), timings: newTimings()}
	if err := r.awaitDisk(); err != nil {
		t.Fatal(err)
	}
	if _, err := r.resolveCluster(); err != nil {
		t.Fatal(err)
	}
	return r
}
