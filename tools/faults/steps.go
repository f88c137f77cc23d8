//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/process"
)

// action is one step of a case. It injects a fault into replica i, removes the fault, or waits.
type action func(ctx context.Context, c *cluster, i int) error

// inject performs the steps of the case. It stops early if a step finds that it cannot run on this machine.
func (c *cluster) inject(ctx context.Context) error {
	if len(c.f.steps) == 0 {
		return nil
	}
	first, err := c.primary(ctx)
	if err != nil {
		return err
	}
	if c.f.mounts {
		first = mountedReplica
	}
	count := 1
	if c.f.inTurn {
		count = len(c.procs)
	}
	for n := range count {
		i := (first + c.f.place + n) % len(c.procs)
		if !c.bench.Running() {
			return fmt.Errorf("the load ended before replica %d was due to fail: give a longer --duration", i)
		}
		for _, do := range c.f.steps {
			if err := do(ctx, c, i); err != nil || c.result.skipped != "" {
				return err
			}
		}
	}
	return nil
}

// rest returns an action that waits for the given share of a fault's usual duration, which is a third of --duration.
func rest(share float64) action {
	return func(ctx context.Context, c *cluster, _ int) error {
		return process.Sleep(ctx, time.Duration(share*float64(c.o.duration/3)))
	}
}

// send returns an action that sends a signal. The signal must not end the process.
func send(s syscall.Signal) action {
	return func(_ context.Context, c *cluster, i int) error { return c.procs[i].Signal(s) }
}

func catchUp(ctx context.Context, c *cluster, i int) error {
	return c.waitForCatchUp(ctx, i, time.Now())
}

func kill(_ context.Context, c *cluster, i int) error {
	if err := c.ended(i); err != nil {
		return err
	}
	c.kill(i)
	return nil
}

// terminate stops a replica gracefully.
func terminate(ctx context.Context, c *cluster, i int) error {
	c.excluded[i] = true
	err := c.procs[i].Signal(syscall.SIGTERM)
	if err == nil {
		err = c.procs[i].Wait(ctx, stopTimeout)
	}
	if err != nil {
		return fmt.Errorf("replica %d after SIGTERM: %w; its log: %s", i, err, c.lastLogLine(i))
	}
	return nil
}

// restart starts a replica again with its data directory, and waits until it has caught up.
func restart(ctx context.Context, c *cluster, i int) error {
	if err := c.start(i); err != nil {
		return err
	}
	return c.waitForReplica(ctx, i)
}

// restartAndRejoin restarts a replica that has lost votes, and waits until it votes again.
func restartAndRejoin(ctx context.Context, c *cluster, i int) error {
	c.forgot[i] = true
	return restart(ctx, c, i)
}

func removeData(_ context.Context, c *cluster, i int) error { return os.RemoveAll(c.dataOf(i)) }

// copyData saves a copy of a replica's data directory. The copy will lack any votes that the replica casts later.
func copyData(_ context.Context, c *cluster, i int) error {
	return os.CopyFS(c.oldData(), os.DirFS(c.dataOf(i)))
}

func restoreCopy(_ context.Context, c *cluster, i int) error {
	return os.Rename(c.oldData(), c.dataOf(i))
}

func (c *cluster) oldData() string { return filepath.Join(c.data(), "old") }

// damageLog corrupts one byte in the middle of a replica's log. The replica must report the damage, and then rejoin
// without its data.
func damageLog(ctx context.Context, c *cluster, i int) error {
	if err := c.check(ctx, i); err != nil {
		return fmt.Errorf("check the data of replica %d after it was killed: %w", i, err)
	}
	name, at, err := middleOfLog(c.dataOf(i))
	if err != nil {
		return err
	}
	if err := invert(name, at); err != nil {
		return err
	}
	found := c.check(ctx, i)
	if found == nil {
		return fmt.Errorf("pbftd check found nothing wrong after byte %d of %s was changed", at, name)
	}
	if err := checkDamageReport(found.Error(), name, at); err != nil {
		return fmt.Errorf("pbftd check: %w", err)
	}
	if err := restartAndRejoin(ctx, c, i); err != nil {
		return err
	}
	if err := checkDamageReport(c.newLog(i), name, at); err != nil {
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
	file, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	var b [1]byte
	if _, err = file.ReadAt(b[:], at); err == nil {
		b[0] = ^b[0]
		_, err = file.WriteAt(b[:], at)
	}
	return errors.Join(err, file.Close())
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
