package state

import (
	"context"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// Deleted keys take up disk space until a compaction rewrites their files. A nearly full disk has no room for a
// compaction, so files that contain only deleted keys are removed directly.

// deleteFiles removes the files, or parts of files, in the key ranges that a save has deleted, and finally enables
// compactions.
//
// Each removal costs a sync, and a save may delete thousands of small ranges, so those are left to be compacted. The
// start of a table is always removed, because a save has only one such range, and no later key will overlap it.
func (d *DB) deleteFiles(ranges []pebble.KeyRange) error {
	for _, r := range ranges {
		size, err := d.pebble.EstimateDiskUsage(r.Start, r.End)
		if err == nil && (isTableStart(r.Start) || size >= uint64(d.sizes.file/32)) {
			err = d.pebble.Excise(context.Background(), r)
		}
		if err != nil {
			return err
		}
	}

	d.scheduler.begin()
	return nil
}

// scheduler allows one compaction at a time, and none until the first save after Open, because that save may be
// what frees space on a full disk. It implements pebble.CompactionScheduler and pebble.CompactionGrantHandle.
type scheduler struct {
	db pebble.DBForCompaction

	mu sync.Mutex
	// idle is signalled when granting becomes false.
	idle     sync.Cond
	begun    bool
	ended    bool
	granting bool
	running  int
}

func newScheduler() *scheduler {
	c := &scheduler{}
	c.idle.L = &c.mu
	return c
}

// begin allows compactions from now on.
func (c *scheduler) begin() {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !c.begun {
		c.begun = true
		c.grant()
	}
}

// grant starts a waiting compaction, if there is one. The caller must hold c.mu. grant releases it while
// calling Pebble, because Pebble calls the other methods with its own locks held.
func (c *scheduler) grant() {
	for c.granting {
		c.idle.Wait()
	}
	if !c.begun || c.ended || c.running > 0 {
		return
	}

	c.granting = true
	c.mu.Unlock()
	waits, _ := c.db.GetWaitingCompaction()
	started := waits && c.db.Schedule(c)
	c.mu.Lock()

	if started {
		// If the compaction has already finished, Done has taken the count below 0, and this restores it.
		c.running++
	}
	c.granting = false
	c.idle.Broadcast()
}

func (c *scheduler) Register(_ int, db pebble.DBForCompaction) { c.db = db }

func (c *scheduler) Unregister() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.ended = true

	// A grant that has released the lock may still be calling the database, which is about to close.
	for c.granting {
		c.idle.Wait()
	}
}

func (c *scheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !c.begun || c.ended || c.running > 0 {
		return false, nil
	}
	c.running++
	return true, c
}

func (c *scheduler) Done() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running--
	c.grant()
}

// The remaining methods have nothing to do, because the limit never changes.
func (c *scheduler) UpdateGetAllowedWithoutPermission()                {}
func (c *scheduler) Started()                                          {}
func (c *scheduler) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (c *scheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// FreeSpace returns the number of bytes that are available to this user on the file system, and its total size.
// Space that is temporarily held by a compaction or by a deleted file counts as free.
func (d *DB) FreeSpace() (free, total uint64, err error) {
	u, err := d.fs.GetDiskUsage(d.o.Dir)
	if err != nil {
		return 0, 0, fmt.Errorf("state: free space in %s: %w", d.o.Dir, err)
	}

	m := d.metrics()
	temporary := m.Table.Local.ObsoleteSize + m.Table.Local.ZombieSize + uint64(max(m.Compact.InProgressBytes, 0))
	return u.AvailBytes + temporary, u.TotalBytes, nil
}

// DiskUsage returns how many bytes the database uses on disk.
func (d *DB) DiskUsage() uint64 { return d.metrics().DiskSpaceUsage() }

// metrics returns Pebble's metrics. After a fatal error they are all zero, because the lock that Pebble needs
// to collect them is then held forever.
func (d *DB) metrics() *pebble.Metrics {
	var m *pebble.Metrics
	err := d.guard(func() error {
		m = d.pebble.Metrics()
		return nil
	})
	if err != nil {
		return &pebble.Metrics{}
	}
	return m
}
