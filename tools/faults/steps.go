//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// action is one step of a case. It injects a fault into replica i, removes the fault, or waits.
type action func(ctx context.Context, c *trial, i int) error

// inject performs the steps of the case. It stops early if a step finds that it cannot run on this machine.
func (c *trial) inject(ctx context.Context) error {
	if len(c.f.steps) == 0 {
		return nil
	}
	s := c.ahead(ctx)
	if s.err != nil {
		return s.err
	}
	first := s.Primary
	if c.f.mounts {
		first = mountedReplica
	}
	count := 1
	if c.f.inTurn {
		count = len(c.Procs)
	}
	for n := range count {
		i := (first + c.f.place + n) % len(c.Procs)
		if !c.bench.Running() {
			return fmt.Errorf("the load ended before replica %d was due to fail: give a longer --duration", i)
		}
		if err := c.apply(ctx, i, c.f.steps...); err != nil || c.result.skipped != "" {
			return err
		}
	}
	return nil
}

// apply applies steps to replica i, until one of them fails or finds that it cannot run on this machine.
func (c *trial) apply(ctx context.Context, i int, steps ...action) error {
	for _, do := range steps {
		if err := do(ctx, c, i); err != nil || c.result.skipped != "" {
			return err
		}
	}
	return nil
}

// rest returns an action that waits for the given share of a fault's usual duration, which is a third of --duration.
func rest(share float64) action {
	return func(ctx context.Context, c *trial, _ int) error {
		return cluster.Sleep(ctx, time.Duration(share*float64(c.o.duration/3)))
	}
}

// send returns an action that sends a signal. The signal must not end the process.
func send(s syscall.Signal) action {
	return func(_ context.Context, c *trial, i int) error { return c.Procs[i].Signal(s) }
}

// cut returns an action that disconnects a replica from all other hosts, or reconnects it.
func cut(off bool) action {
	return func(_ context.Context, c *trial, i int) error {
		c.SetCut(i, off)
		return nil
	}
}

func catchUp(ctx context.Context, c *trial, i int) error {
	return c.waitForCatchUp(ctx, i, time.Now())
}

func kill(_ context.Context, c *trial, i int) error {
	defer c.kill(i)
	return c.Procs[i].Check() // The replica must not have ended by itself.
}

// terminate stops a replica gracefully.
func terminate(ctx context.Context, c *trial, i int) error {
	c.stopped[i] = true
	if err := c.Procs[i].Check(); err != nil {
		return err
	}

	if err := c.Procs[i].Signal(syscall.SIGTERM); err != nil {
		return err
	}
	return c.Procs[i].Wait(ctx, stopTimeout)
}

// restart starts a replica again with its data directory, and waits until it has caught up.
func restart(ctx context.Context, c *trial, i int) error {
	began := time.Now()
	if err := c.apply(ctx, i, start, awaitVote); err != nil {
		return err
	}
	return c.waitForCatchUp(ctx, i, began)
}

// start starts a replica with whatever data it has.
func start(_ context.Context, c *trial, i int) error {
	c.stopped[i] = false
	return c.StartReplica(i)
}

// restartInMemory restarts a replica without a disk, which does not get its history back.
func restartInMemory(ctx context.Context, c *trial, i int) error {
	c.forgot[i] = true
	return restart(ctx, c, i)
}

func removeData(_ context.Context, c *trial, i int) error { return os.RemoveAll(c.Data(i)) }

// copyData saves a copy of a replica's data directory. The copy will lack any votes that the replica casts later.
func copyData(_ context.Context, c *trial, i int) error {
	return os.CopyFS(c.oldData(), os.DirFS(c.Data(i)))
}

func restoreCopy(_ context.Context, c *trial, i int) error {
	return os.Rename(c.oldData(), c.Data(i))
}

func (c *trial) oldData() string { return c.Path("data", "old") }

// damageLog corrupts one byte in the middle of a replica's log. The replica must report the damage, and then rejoin
// without its data.
func damageLog(ctx context.Context, c *trial, i int) error {
	name, at, err := middleOfLog(c.Data(i))
	if err != nil {
		return err
	}
	if err := invert(name, at); err != nil {
		return err
	}
	found := checkData(ctx, c, i)
	if found == nil {
		return fmt.Errorf("pbftd check found nothing wrong after byte %d of %s was changed", at, name)
	}
	if err := checkDamageReport(found.Error(), name, at); err != nil {
		return fmt.Errorf("pbftd check: %w", err)
	}
	if err := restart(ctx, c, i); err != nil {
		return err
	}
	if err := checkDamageReport(c.Procs[i].Log(), name, at); err != nil {
		return fmt.Errorf("replica %d: %w", i, err)
	}
	return nil
}

// middleOfLog returns the position of a byte in the middle of the written part of the
// latest log segment.
func middleOfLog(dir string) (name string, at int64, err error) {
	all, err := filepath.Glob(filepath.Join(dir, "log", "*.log"))
	if err != nil {
		return "", 0, err
	}
	if len(all) == 0 {
		return "", 0, fmt.Errorf("no log in %s", dir)
	}
	name = slices.Max(all)
	b, err := os.ReadFile(name)
	if err != nil {
		return "", 0, err
	}
	end := len(strings.TrimRight(string(b), "\x00"))
	if end < 100_000 {
		return "", 0, fmt.Errorf("%s has only %d bytes, which is too few to damage in the middle", name, end)
	}
	return name, int64(end / 2), nil
}

// invert flips every bit of the byte at the given offset in a file.
func invert(name string, at int64) error {
	b, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	b[at] = ^b[at]
	return os.WriteFile(name, b, 0o600)
}

// damageDistance bounds the distance in bytes between the reported offset and the damaged byte. The two differ because
// the report names the start of the record.
const damageDistance = 2 << 20

var offsets = regexp.MustCompile(`\d+`)

// checkDamageReport checks that the text names the file and an offset near the damage.
func checkDamageReport(text, name string, at int64) error {
	_, after, found := strings.Cut(text, filepath.Base(name))
	if !found {
		return fmt.Errorf("the report does not name the file %s: %s", filepath.Base(name), strings.TrimSpace(text))
	}
	for _, word := range offsets.FindAllString(after, 3) {
		if n, err := strconv.ParseInt(word, 10, 64); err == nil && n <= at && at-n < damageDistance {
			return nil
		}
	}
	return fmt.Errorf("the report names no offset shortly before the damaged byte %d: %s", at, strings.TrimSpace(text))
}
