package replica

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// An empty data directory looks the same on a cluster's first day as after a lost disk. The right to found a cluster
// with keys is therefore a mark inside the directory, which is lost with the data, and removed once the replica has
// taken part (docs/founding.md). A sealed, restored or imported state needs no mark, because its log begins with the
// record of having joined. Any other replica without data only joins, unless it gets an order (serve_found.go).
//
// "pbftd init" for this machine, "pbftd etcd" and the demo write the marks themselves. Replicas without keys, or with
// durability: memory, need no mark, so they begin again whenever a quorum has lost its data, unless their file says
// cluster_state: existing.

// founder holds what a replica knows about its right to found the cluster.
type founder struct {
	marked bool // marked is set if the replica started with the mark, or with Options.Found.

	joined   atomic.Uint64 // joined is the first batch of log records that shows the replica taking part, or 0.
	unmarked sync.Once

	mu      sync.Mutex
	orders  map[string]bool // orders holds the administrators' keys, so the file bounds it. mu guards it.
	ordered chan struct{}   // ordered is closed once an order has led to the mark.
}

// mayFound reports whether this replica, if it has no data, may take that for its cluster's first day.
func (r *Replica) mayFound() bool {
	needsMark := r.file.Keyed() && r.file.Durability == config.Disk
	return founding.CheckFile(r.file) == nil && (r.founder.marked || !needsMark)
}

// findMark looks for the founding mark.
func (r *Replica) findMark() error {
	if r.dir == "" || !r.file.Keyed() {
		return nil
	}

	key := r.file.Nodes[r.o.Index].Key
	if err := r.fetchMark(key); err != nil {
		return err
	}
	r.founder.marked = r.o.Found || storage.IsFounder(r.dir, key)
	return nil
}

// fetchMark moves the mark that "pbftd init" has left beside the configuration, if the data is kept elsewhere.
func (r *Replica) fetchMark(key string) error {
	beside := founding.MarkedDir(r.file.File, r.o.Index)
	if r.file.File == "" || !founding.IsLocal(r.file) || !storage.IsFounder(beside, key) || isSameFile(beside, r.dir) {
		return nil
	}

	// In this order, a crash cannot lose the mark.
	markedBefore := storage.IsFounder(r.dir, key)
	if err := storage.MarkFounder(r.dir, key); err != nil {
		return fmt.Errorf("data directory %s: %w", r.dir, err)
	}

	// A mark that stayed behind would found the cluster again after each loss of the data, so it does not count.
	if err := storage.UnmarkFounder(beside); err != nil && !markedBefore {
		r.log.Info("ignoring the founding mark beside the configuration, which cannot be removed", "err", err)
		return storage.UnmarkFounder(r.dir)
	}

	_ = os.Remove(beside) // These fail unless the directories are empty.
	_ = os.Remove(filepath.Dir(beside))
	return nil
}

func isSameFile(a, b string) bool {
	first, _ := os.Stat(a)
	second, _ := os.Stat(b)
	return os.SameFile(first, second)
}

// waitsAlone reports whether this is the only replica of a cluster that has yet to be founded. Its log would not show
// that it has joined, so its directory must stay empty for as long as it waits.
func (r *Replica) waitsAlone() bool {
	return len(r.cfg.Nodes) == 1 && r.dir != "" && r.cfg.Epoch == 0 && !r.mayFound() && !storage.HasData(r.dir)
}

// checkAnyData returns an error if this process runs all replicas of a cluster that cannot be founded from its file,
// and none of them has data. They would wait for each other forever.
func (r *Replica) checkAnyData() error {
	runsAll := max(r.o.ReplicasInProcess, 1) >= r.file.NumReplicas()
	if !runsAll || r.file.Epoch > 0 {
		return nil // After a seal, requireFirstState has better advice.
	}
	if r.dir == "" {
		return founding.CheckChoices(r.file)
	}

	refusal := founding.CheckFile(r.file)
	if refusal == nil {
		return nil
	}
	for i := range r.file.Nodes {
		if storage.HasData(filepath.Join(r.dir, "..", strconv.Itoa(i))) {
			return nil
		}
	}
	return fmt.Errorf("replica %d has no data in %s, but %w", r.o.Index, r.dir, refusal)
}

// announceWaiting tells the operator why a replica that has just started without data does not take part.
func (r *Replica) announceWaiting() {
	if !founding.IsFirstFile(r.file) || (r.dir != "" && storage.HasAside(r.dir)) {
		return
	}

	if err := founding.CheckChoices(r.file); err != nil {
		r.events.lostData("this replica has no data, and will only join a running cluster", "reason", err)
		return
	}
	r.events.lostData("this replica has no data, and waits to join its cluster; if that has never run, found it with "+
		"\"pbft found\", and otherwise check that the right disk is mounted", "dir", r.dir)
}

// noteRecords looks for the first sign that the replica takes part. Only the event loop calls it.
func (f *founder) noteRecords(k consensus.PersistID, records []consensus.Record) {
	showsJoining := func(rec consensus.Record) bool {
		return rec.Kind == consensus.RecJoined || rec.Kind == consensus.RecAccept ||
			(rec.Kind == consensus.RecEpoch && rec.Selected)
	}
	if f.joined.Load() == 0 && slices.ContainsFunc(records, showsJoining) {
		f.joined.Store(uint64(k))
	}
}

// noteDurable removes the mark after the log shows that the replica has joined, so that an interrupted founding can
// continue, and before the core hears of it, so that the mark cannot outlast a log with votes.
func (r *Replica) noteDurable(k consensus.PersistID) {
	if joined := r.founder.joined.Load(); joined == 0 || uint64(k) < joined {
		return
	}

	r.founder.unmarked.Do(func() {
		if err := storage.UnmarkFounder(r.dir); err != nil {
			r.diskFailed(err)
		}
	})
}

// dropSpentMark removes the mark at the start, if the log, which stands at the given position, has taken its place.
func (r *Replica) dropSpentMark(at consensus.Position) error {
	if at.Joined || at.Lost || len(r.cfg.Nodes) == 1 {
		return storage.UnmarkFounder(r.dir)
	}
	return nil
}
