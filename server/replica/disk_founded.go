package replica

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/platform"
	permission "github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/storage"
	"github.com/pbft-go/pbft/server/storage/file"
)

// An empty data directory looks the same on a cluster's first day as after a lost disk. A replica therefore leaves a
// founding record outside that directory when it first takes part (docs/founding.md). Its name says that the replica
// has run, and its text may say on which disk (disk_mount.go).
//
// A host that is rebuilt loses the record too, so the configuration of a new cluster also limits the founding by date.

const foundingText = "This replica has taken part in its cluster. If it loses its data, this file keeps it from\n" +
	"founding the cluster a second time. Delete it only in order to start over; see docs/founding.md.\n"

// founding tracks the writing of the founding record.
type founding struct {
	joined atomic.Uint64 // joined is the first batch of log records that shows the replica taking part, or 0.
	over   atomic.Bool   // over is set once the replica has taken part.
	once   sync.Once
}

// foundingPaths returns the places for the founding record, best first. There are none for a replica that an embedding
// program runs without a configuration file or a key file.
func (r *Replica) foundingPaths() (paths []string) {
	name := fmt.Sprintf("founded-%x-%d", r.cluster[:8], r.o.Index)
	for _, beside := range []string{r.o.Config.File, r.o.KeyFile} {
		if info, err := os.Stat(beside); err == nil && info.Mode().IsRegular() {
			paths = append(paths, filepath.Join(filepath.Dir(beside), name))
		}
	}
	if r.o.Config.File == "" && r.o.KeyFile == "" {
		return nil
	}

	if state := os.Getenv("XDG_STATE_HOME"); state != "" {
		paths = append(paths, filepath.Join(state, "pbft", name))
	} else if home, err := os.UserHomeDir(); err == nil {
		paths = append(paths, filepath.Join(home, ".local", "state", "pbft", name))
	}

	return append(slices.Compact(paths), filepath.Join(r.dir, "..", "..", name))
}

// findFounding returns the path of the founding record, or "" if there is none.
func (r *Replica) findFounding() string {
	for _, path := range r.foundingPaths() {
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}

// recordFounding writes the founding record, and warns if the replica could found its cluster again all the same. A
// failure does not stop the replica, which may have nowhere to write but its data directory.
func (r *Replica) recordFounding() {
	r.disk.founding.over.Store(true)
	failed := r.placeFounding()

	switch {
	case failed != nil && permission.IsUnlimited(r.file):
		r.log.Warn("cannot keep a founding record away from the data, so this replica could found its cluster again "+
			"after losing its disk; add \"cluster_state: existing\" to its configuration (docs/founding.md)", "err", failed)
	case r.hasFile() && foundsAtAnyDate(r.file):
		r.log.Warn("the configuration permits founding the cluster at any date, so rebuilt hosts could begin a second "+
			"history; run \"pbft member list --write\" beside it, which adds \"cluster_state: existing\"",
			"file", r.file.File)
	}
}

// foundsAtAnyDate reports whether an operator must be warned of a file's permission. Clusters without keys are for
// trials, and are founded again on purpose.
func foundsAtAnyDate(c *config.Config) bool { return c.Keyed() && permission.IsUnlimited(c) }

// placeFounding writes the founding record to the best place that accepts it. It fails unless that is away from the
// data.
func (r *Replica) placeFounding() (failed error) {
	paths := r.foundingPaths()
	for i, path := range paths {
		if platform.InMemory(path) && !platform.InMemory(r.dir) {
			failed = errors.Join(failed, fmt.Errorf("%s would be in memory, and lost in a reboot", path))
			continue
		}

		err := r.writeFounding(path)
		if err == nil && i < len(paths)-1 { // The last place is probably on the same disk as the data.
			return nil
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// writeFounding creates a founding record, or renews its note about the disk.
func (r *Replica) writeFounding(path string) error {
	_, missing := os.Stat(path)
	if missing != nil {
		if err := file.OS().MkdirAll(filepath.Dir(path)); err != nil {
			return err
		}
	}

	text := r.foundingRecord(path)
	if old, _ := os.ReadFile(path); string(old) == text {
		return nil
	}
	if err := file.WriteFileAtomic(path, []byte(text)); missing != nil {
		return err
	}
	return nil // Even if the record is read-only, it prevents a second founding.
}

// noteRecords looks for the first sign that the replica takes part. Only the event loop calls it.
func (f *founding) noteRecords(k consensus.PersistID, records []consensus.Record) {
	showsJoining := func(rec consensus.Record) bool {
		return rec.Kind == consensus.RecJoined || rec.Kind == consensus.RecAccept ||
			(rec.Kind == consensus.RecEpoch && rec.Selected)
	}
	if f.joined.Load() == 0 && slices.ContainsFunc(records, showsJoining) {
		f.joined.Store(uint64(k))
	}
}

// noteDurable writes the founding record after the log shows that the replica has joined, so that an interrupted
// founding can continue, and before the core hears of it, so that no vote precedes the record.
func (d *disk) noteDurable(k consensus.PersistID) {
	if joined := d.founding.joined.Load(); joined != 0 && uint64(k) >= joined {
		d.founding.once.Do(d.r.recordFounding)
	}
}

// checkFounding compares the founding record with the data, whose log stands at the given position.
func (r *Replica) checkFounding(at consensus.Position) error {
	alone := r.cfg.NumReplicas() == 1
	tookPart := at.Joined || at.Lost || (alone && at.Highest > 0)
	if tookPart {
		r.disk.founding.once.Do(r.recordFounding) // The data may come from an earlier release or another host.
		return nil
	}

	record := r.findFounding()
	if record == "" {
		return r.checkPermission(alone)
	}

	// The replica has run, but its log does not show it, so the data is gone. Only peers can bring it back.
	if alone {
		return r.noDataError(record)
	}
	lost := r.lostDataError()
	r.core.LostData()
	r.startingReason = "it is waiting for peers that have kept their data: " + lost.Error()
	r.events.lostData("this replica will rejoin its cluster, but will not found it again",
		"reason", lost, "record", record)
	return nil
}

// isBarredFromFounding reports whether checkFounding would keep an empty replica from founding its cluster.
func (r *Replica) isBarredFromFounding() bool {
	return r.findFounding() != "" || r.permissionError() != nil
}

// checkPermission keeps an empty replica from founding its cluster unless its configuration permits that.
func (r *Replica) checkPermission(alone bool) error {
	refusal := r.permissionError()
	if refusal == nil || alone {
		return refusal
	}

	r.core.ForbidFounding()
	r.startingReason = "it is waiting for peers that have data: " + refusal.Error()
	r.events.lostData("this replica will join its cluster, but will not found it", "reason", refusal)
	return nil
}

// permissionError returns an error if the configuration does not permit founding the cluster. A replica without a disk
// starts afresh every time, so the date does not apply to it.
func (r *Replica) permissionError() error {
	if r.file.Durability == config.Memory {
		return permission.CheckRules(r.file)
	}
	return cmp.Or(r.lapsedError(), permission.CheckRules(r.file))
}

// runsAll reports whether this process runs all replicas of the cluster.
func (r *Replica) runsAll() bool { return max(r.o.ReplicasInProcess, 1) >= r.file.NumReplicas() }

// lapsedError returns an error if the last day on which the cluster may be founded is over, or has been lost.
func (r *Replica) lapsedError() error {
	var fate string
	switch lastDay := r.file.FoundUntil; {
	case permission.LacksPermission(r.file):
		fate = "is missing, perhaps because a tool has dropped the comments of its configuration"
	case lastDay.IsZero(), time.Now().Before(lastDay.AddDate(0, 0, 1)):
		return nil
	default:
		fate = "ended on " + lastDay.Format(time.DateOnly)
	}

	tomorrow := time.Now().UTC().AddDate(0, 0, 1)
	return fmt.Errorf("replica %d has no data in %s, and the permission to found its cluster %s. If the cluster has "+
		"never run, restart each replica with PBFT_FOUND_UNTIL=%s in its environment or, if it has no such variable or "+
		"flag yet, with the line '%s' appended to %s. If it has run, check that the disk is mounted, and see "+
		"docs/recovery.md if too many replicas have lost their data",
		r.o.Index, r.dir, fate, tomorrow.Format(time.DateOnly), config.FoundingMark(tomorrow),
		cmp.Or(r.file.File, "the configuration"))
}

// checkAnyData returns an error if this process runs all replicas of a cluster that they must not found, and none of
// them has data. They would wait for each other forever.
func (r *Replica) checkAnyData() error {
	refusal := cmp.Or(r.existingError(), r.permissionError())
	if record := r.findFounding(); record != "" {
		refusal = r.noDataError(record)
	}

	if refusal == nil || !r.runsAll() || r.file.Epoch > 0 {
		return nil // After a seal, requireFirstState has better advice.
	}

	for i := range r.file.Nodes {
		if agreed, err := storage.Agreed(filepath.Join(r.dir, "..", fmt.Sprint(i))); agreed != nil || err != nil {
			return err
		}
	}
	return refusal
}

// existingError returns an error if the configuration says that the cluster has run before.
func (r *Replica) existingError() error {
	if r.file.ClusterState != config.Existing {
		return nil
	}
	return fmt.Errorf("replica %d has no data in %s, but %s says \"cluster_state: existing\". If the cluster has never "+
		"run, remove that line. If it has, check that the disk is mounted, and see docs/recovery.md if the data is lost",
		r.o.Index, r.dir, cmp.Or(r.file.File, "the configuration"))
}

func (r *Replica) lostDataError() error {
	return fmt.Errorf("replica %d has run before, but its data is not in %s. Unless the disk was replaced, check that it "+
		"is mounted, and that the working directory and data_dir are right. If too many replicas have lost their data, "+
		"see docs/recovery.md", r.o.Index, r.dir)
}

// noDataError is the error if no replica has any data, which is how a discarded trial cluster looks.
func (r *Replica) noDataError(record string) error {
	how := "stop all replicas, and delete their data and the files " +
		filepath.Join(filepath.Dir(record), fmt.Sprintf("founded-%x-*", r.cluster[:8]))
	if r.file.Keyed() { // What the old keys sign for a second history would be evidence against their replicas.
		how = "create one with new keys in another directory (docs/founding.md)"
	}
	return fmt.Errorf("%w. If this is a different cluster, give it its own cluster_id. "+
		"To start over with an empty cluster, %s", r.lostDataError(), how)
}
