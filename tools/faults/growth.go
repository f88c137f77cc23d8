//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	boundedKeys   = 10_000
	boundedFlight = 1000 // This many requests are in flight.
	boundedKeep   = 256  // This many MiB of history are kept on disk.
	// boundedDisk is the maximum size of a data directory, in bytes. It allows for two copies of the history, which exist
	// while it is being rewritten, and for the log with its spare segments.
	boundedDisk = (2*boundedKeep + 512) << 20
	// boundedMemory is the largest factor by which resident memory may grow in the second half of the run.
	boundedMemory = 1.2
	boundedLimit  = time.Hour
)

// testBounds orders a very large number of requests on the same keys, and checks that the replicas' disk and memory
// usage stay bounded.
func testBounds(ctx context.Context, c *trial) error {
	load := fmt.Sprintf("--workload kv-put --prefix k --overwrite --keys %d --outstanding %d", boundedKeys, boundedFlight)
	if err := c.startBench(boundedLimit, 0, load); err != nil {
		return err
	}
	began := time.Now()
	var points [][]usage
	for _, percent := range []uint64{10, 50, 100} {
		if err := c.waitForRequests(ctx, c.o.requests*percent/100); err != nil {
			return err
		}
		used, err := c.usages()
		if err != nil {
			return err
		}
		points = append(points, used)
	}
	took := time.Since(began)
	c.bench.Kill()
	r := c.result
	r.note = fmt.Sprintf("%d requests at %.0f/s; MiB on disk and in memory at 10, 50, 100 %%:",
		c.o.requests, float64(c.o.requests)/took.Seconds())
	for i := range c.Procs {
		first := points[0][i]
		half := points[1][i]
		end := points[2][i]
		r.note += fmt.Sprintf(" [%d: disk %d %d %d, memory %d %d %d]", i,
			first.disk>>20, half.disk>>20, end.disk>>20, first.memory>>20, half.memory>>20, end.memory>>20)
		if float64(end.memory) > boundedMemory*float64(half.memory) {
			r.fail("replica %d uses %d MiB of memory at the end and used %d halfway, but may grow only by a factor of %v",
				i, end.memory>>20, half.memory>>20, boundedMemory)
		}
		if most := max(first.disk, half.disk, end.disk); most > boundedDisk {
			r.fail("replica %d uses %d MiB of disk space, which exceeds the limit of %d", i, most>>20, int64(boundedDisk)>>20)
		}
	}
	return c.waitForAgreement(ctx)
}

// waitForRequests waits until every replica has executed n requests.
func (c *trial) waitForRequests(ctx context.Context, n uint64) error {
	return cluster.Poll(ctx, pollEvery, boundedLimit, func() (string, error) {
		least := n
		busy := error(nil)
		for i, s := range c.statuses(ctx) {
			if err := c.Procs[i].Check(); err != nil {
				return "", err
			}
			least = min(least, s.Requests)
			busy = errors.Join(busy, s.err)
		}
		if least == n {
			return "", nil
		}

		missing := fmt.Sprintf("%d of %d requests were executed (%v)", least, n, busy)
		if !c.bench.Running() {
			return "", errors.New("the load has ended: " + missing)
		}
		return missing, nil
	})
}

// usage is a replica's resource usage.
type usage struct {
	replica           int
	cpu               time.Duration // cpu is the CPU time of its current process.
	memory, disk, log int64         // These are in bytes. The log file includes the output of its earlier processes.
}

// usages returns the resource usage of all correct, running replicas.
func (c *trial) usages() (all []usage, err error) {
	for _, i := range c.included() {
		u := usage{replica: i, log: c.Procs[i].LogSize()}
		if u.cpu, u.memory, err = cluster.Usage(c.Procs[i].Cmd.Process.Pid); err != nil {
			return nil, fmt.Errorf("replica %d: %w", i, err)
		}
		if u.disk, err = diskUsage(c.Data(i)); err != nil {
			return nil, err
		}
		all = append(all, u)
	}
	return all, nil
}

// diskUsage returns the disk space used by the files below dir, in bytes.
func diskUsage(dir string) (sum int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = d.Info()
		}
		if err == nil {
			sum += info.Sys().(*syscall.Stat_t).Blocks * 512
		} else if !errors.Is(err, fs.ErrNotExist) { // A file may have been deleted in the meantime.
			return err
		}
		return nil
	})
	return sum, err
}
