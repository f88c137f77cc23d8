//go:build unix

package file

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// lockEnv is the environment variable that tells a child process of these tests which file to lock.
const lockEnv = "FILE_TEST_LOCK"

func TestMain(m *testing.M) {
	if name := os.Getenv(lockEnv); name != "" {
		_, err := Lock(name)
		fmt.Println(err)
		_, _ = io.Copy(io.Discard, os.Stdin) // wait until the test closes the pipe
		os.Exit(0)                           // exiting releases the lock
	}
	os.Exit(m.Run())
}

// lockInChild tries to take a lock in a child process. It returns the child's process ID, the result of Lock as
// the child printed it, and a function that ends the child.
func lockInChild(t *testing.T, name string) (pid int, said string, end func()) {
	t.Helper()
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), lockEnv+"="+name)
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	said, err = bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return c.Process.Pid, strings.TrimSuffix(said, "\n"), func() {
		in.Close()
		if err := c.Wait(); err != nil {
			t.Error(err)
		}
	}
}

func TestALockHasOneHolder(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	held, err := Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf("process %d: stop that process, or name another directory", os.Getpid())
	if _, err := Lock(name); !errors.Is(err, ErrLocked) ||
		!strings.Contains(err.Error(), name+" is locked by this process, ") {
		t.Errorf("locking again in the same process: got %v, want ErrLocked", err)
	}
	_, said, end := lockInChild(t, name)
	end()
	if !strings.HasSuffix(said, want) {
		t.Errorf("locking in another process: got %s, want %s", said, want)
	}
	if err := held.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := Lock(name)
	if err != nil {
		t.Fatalf("after the lock was released: %v", err)
	}
	again.Close()
}

func TestALockEndsWithItsProcess(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	pid, said, end := lockInChild(t, name)
	if said != "<nil>" {
		t.Fatal(said)
	}
	_, err := Lock(name)
	if want := fmt.Sprintf("by process %d:", pid); !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), want) {
		t.Errorf("while the other process is running: got %v, want %q", err, want)
	}
	end()
	held, err := Lock(name)
	if err != nil {
		t.Fatalf("after the other process has exited: %v", err)
	}
	defer held.Close()
	if b, err := os.ReadFile(name); err != nil || string(b) != fmt.Sprintln(os.Getpid()) {
		t.Errorf("the lock file holds %q (error %v), want this process's ID", b, err)
	}
	if _, err := Lock(filepath.Join(name, "below")); err == nil {
		t.Error("a lock was acquired below a regular file")
	}
}

func TestManyReadersMayLockAnUnusedDirectory(t *testing.T) {
	name := filepath.Join(t.TempDir(), "LOCK")
	if l, err := LockReadOnly(name); err != nil || l.Close() != nil {
		t.Errorf("read-only lock on a missing file: %v", err)
	}
	if _, err := os.Stat(name); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a read-only lock created a file: %v", err)
	}
	user, err := Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := LockReadOnly(name); !errors.Is(err, ErrLocked) {
		t.Errorf("read-only lock while the file is in use: got %v, want ErrLocked", err)
	}
	if err := user.Close(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		l, err := LockReadOnly(name)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Close() }()
	}
	if _, err := Lock(name); !errors.Is(err, ErrLocked) {
		t.Errorf("Lock while a read-only lock is held: got %v, want ErrLocked", err)
	}
}
