//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// mountedReplica is the replica that gets its own file system. It is the first primary.
const mountedReplica = 0

const (
	diskSize = 512 << 20 // diskSize is the size of that file system, in bytes.
	diskRoom = 40 << 20  // diskRoom is the free space that fillDisk leaves, in bytes.
	// diskFailureTimeout is how long a replica may keep running after its disk has failed.
	diskFailureTimeout = time.Minute
)

// cannotMount returns the reason why file systems cannot be mounted on this machine, or "" if they can.
func cannotMount() string {
	if os.Getuid() != 0 {
		return "skipped: only root may mount"
	}
	for _, program := range []string{"mkfs.ext4", "mount", "umount"} {
		if _, err := exec.LookPath(program); err != nil {
			return "skipped: " + err.Error()
		}
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		return "skipped: no loop devices: " + err.Error()
	}
	return ""
}

func (c *trial) image() string { return c.Path("data", "image") }

func (c *trial) ballast() string { return filepath.Join(c.Data(mountedReplica), "ballast") }

// withOwnDisk gives mountedReplica its own ext4 file system, backed by a file, and calls test. Only the goroutine that
// runs test and the processes that it starts see the mount, which disappears when they have ended.
func (c *trial) withOwnDisk(ctx context.Context, test func(context.Context) error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // The thread is never unlocked, so it ends with this goroutine.
		err := os.NewSyscallError("unshare", syscall.Unshare(syscall.CLONE_NEWNS))
		if err == nil {
			err = cluster.System(ctx, "sh", "-ec", `
				mount --make-rprivate /
				mkdir -m 700 -p "$1"
				truncate -s "$3" "$2"
				mkfs.ext4 -q -F -m 0 "$2"
				mount -o loop "$2" "$1"
				rmdir "$1/lost+found" # a new data directory must be empty
			`, "sh", c.Data(mountedReplica), c.image(), strconv.Itoa(diskSize))
		}
		if err == nil {
			err = test(ctx)
		}
		result <- err
	}()
	return <-result
}

func mountAgain(ctx context.Context, c *trial, i int) error {
	return cluster.System(ctx, "sh", "-ec", `umount "$1"; mount -o loop "$2" "$1"`, "sh", c.Data(i), c.image())
}

// fillDisk takes up all but diskRoom bytes of the file system, so that the load soon fills the rest.
func fillDisk(_ context.Context, c *trial, i int) error {
	var s syscall.Statfs_t
	if err := syscall.Statfs(c.Data(i), &s); err != nil {
		return err
	}
	size := int64(s.Bavail)*s.Bsize - diskRoom
	if size <= 0 {
		return fmt.Errorf("%s is almost full before the load: %d bytes are free", c.Data(i), size+diskRoom)
	}
	file, err := os.Create(c.ballast())
	if err != nil {
		return err
	}
	return errors.Join(syscall.Fallocate(int(file.Fd()), 0, 0, size), file.Close())
}

func freeDisk(_ context.Context, c *trial, _ int) error { return os.Remove(c.ballast()) }

// shutdown is the ioctl FS_IOC_SHUTDOWN from linux/fs.h, _IOR('X', 125, __u32). shutdownAtOnce is the flag that stops
// the file system without flushing anything.
const (
	shutdown       = 0x8004587d
	shutdownAtOnce = 2
)

// shutDownDisk makes all reads and writes of the disk fail, as if the device were gone.
func shutDownDisk(_ context.Context, c *trial, i int) error {
	dir, err := os.Open(c.Data(i))
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	err = unix.IoctlSetPointerInt(int(dir.Fd()), shutdown, shutdownAtOnce)
	if errors.Is(err, unix.ENOTTY) || errors.Is(err, unix.EOPNOTSUPP) {
		c.result.skipped = "skipped: this kernel's ext4 cannot be shut down: " + err.Error()
		return nil
	}
	return os.NewSyscallError("shut down the file system", err)
}

// endsWith returns an action that waits for a replica to exit because its disk has failed. One line of its log must
// give both the reason and the name of a file in the data directory.
func endsWith(reason string) action {
	return func(ctx context.Context, c *trial, i int) error {
		c.stopped[i] = true
		err := c.Procs[i].Wait(ctx, diskFailureTimeout)
		if c.Procs[i].Cmd.ProcessState.ExitCode() <= 0 {
			return errors.Join(fmt.Errorf("replica %d should exit with an error within %v", i, diskFailureTimeout), err)
		}
		log := c.Procs[i].Log()
		for line := range strings.Lines(log) {
			if strings.Contains(line, reason) && strings.Contains(line, c.Data(i)+"/") {
				return nil
			}
		}
		return fmt.Errorf("replica %d did not log %q about a file in %s: %s", i, reason, c.Data(i), cluster.Tail(log))
	}
}
