//go:build linux

package programs

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

const (
	diskBytes = 320 << 20
	// reserveBytes is the part of such a disk that a replica keeps free.
	reserveBytes = diskBytes / 4
)

func TestRunawayTimersNeitherFillSmallDisksNorPreventTheirReplacement(t *testing.T) {
	if !inMountNamespace(t) {
		return
	}

	c := prepareConsortium(t, "history_keep: all", "history_bytes: 8 MiB")
	c.mountDisks()
	c.open()

	t.Log("the timers run away, within their budget")
	began := time.Now()
	c.deploy(c.source("reports"))
	first := c.count()
	c.awaitWarning("timers_failing")
	c.awaitWarning("timers_always_due")
	for range 50 {
		c.count() // The clients' batches must not give the timers further turns.
	}

	// A budget holds 22 reports, and earns less than one per second. The clients' batches have a budget of their own.
	if got := c.ticks(); got > 60+int(time.Since(began).Seconds()) {
		t.Fatalf("the timers have emitted %d reports in %v", got, time.Since(began))
	}

	t.Log("the disks get low")
	c.fillDisks()
	c.awaitWarning("timers_suspended")
	c.awaitReplicas("refuse requests", "pbft_ready", 0)

	// A vote is ordered after any turn that was under way. The pause exceeds all the deadlines of the primary.
	c.decide(exitOK, "revoke", rogue)
	ticks := c.ticks()
	time.Sleep(12 * time.Second)
	c.decide(exitOK, "grant", "newcomer", "--key-file", "newcomer.pem")
	if got := c.ticks(); got != ticks {
		t.Fatalf("the timers have fired %d times while the disks were low", got-ticks)
	}

	t.Log("the administrators replace the program")
	c.deploy(c.source("tame"))
	for i := range c.Replicas {
		c.must(os.Remove(c.ballast(i)))
	}
	c.awaitReplicas("have used up the timers", "pbft_timers", 0)
	c.checkAgreement()
	c.checkSource(first)
	if got := c.run(exitOK, "pbft", "status"); got.contains("timers") {
		t.Fatalf("the status still reports the timers: %+v", got)
	}
}

// inMountNamespace reports whether the test has a mount namespace of its own. If not, it runs the test again in one.
func inMountNamespace(t *testing.T) bool {
	const marker = "PBFT_TEST_OWN_MOUNTS"
	if os.Getenv(marker) != "" {
		return true
	}
	if err := exec.Command("unshare", "-rm", "true").Run(); err != nil {
		t.Logf(`small disks need "unshare -rm", which failed: %v`, err)
		if os.Getenv("CI") == "true" {
			t.Fatal("in CI, a check that cannot run fails")
		}
		t.SkipNow()
	}

	cmd := exec.CommandContext(t.Context(), "unshare", "-rm", os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), marker+"=1")
	cmd.Stdout = t.Output()
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	return false
}

// mountDisks gives each replica a small disk, onto which it moves the founding mark.
func (c *consortium) mountDisks() {
	for i := range c.Replicas {
		initial := c.Data(i) + ".initial"
		c.must(os.Rename(c.Data(i), initial))
		c.must(os.Mkdir(c.Data(i), 0o700))
		c.must(syscall.Mount("none", c.Data(i), "tmpfs", 0, fmt.Sprintf("size=%d,mode=700", diskBytes)))
		c.must(os.CopyFS(c.Data(i), os.DirFS(initial)))
		c.t.Cleanup(func() {
			if p := c.Procs[i]; p != nil {
				p.Kill() // A replica would complain of the loss of its directory.
			}
			c.must(syscall.Unmount(c.Data(i), syscall.MNT_DETACH))
		})
	}
}

func (c *consortium) ballast(i int) string { return filepath.Join(c.Data(i), "ballast") }

// fillDisks stands in for the hour in which the timers would reach the reserve.
func (c *consortium) fillDisks() {
	for i := range c.Replicas {
		var disk syscall.Statfs_t
		c.must(syscall.Statfs(c.Data(i), &disk))

		file, err := os.Create(c.ballast(i))
		c.must(err)
		c.must(syscall.Fallocate(int(file.Fd()), 0, 0, int64(disk.Bavail)*disk.Bsize-reserveBytes*3/4))
		c.must(file.Close())
	}
}

// awaitWarning waits until the status reports a problem of the given kind, whether or not the cluster is healthy.
func (c *consortium) awaitWarning(kind string) {
	c.await(func() error {
		p, err := c.Run(c.t.Context(), "pbft", "status", "--json")
		if p == nil {
			return err
		}
		if got := (output{stdout: p.Stdout.String(), stderr: p.Stderr.String()}); !got.contains(kind) {
			return fmt.Errorf("the status lacks %s: %+v", kind, got)
		}
		return nil
	})
}

// awaitReplicas waits until a metric has the given value at every replica.
func (c *consortium) awaitReplicas(what, metric string, want float64) {
	for i := range c.Replicas {
		c.await(func() error {
			got, err := c.Metric(c.t.Context(), i, metric)
			if err == nil && got != want {
				return fmt.Errorf("replica %d should %s, but %s is %v", i, what, metric, got)
			}
			return err
		})
	}
}
