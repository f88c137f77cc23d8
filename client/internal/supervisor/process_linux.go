package supervisor

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// executable returns a path to this program that stays valid if an upgrade replaces its file.
func executable() (string, error) { return "/proc/self/exe", nil }

// adoptOrphans makes this process the parent of all the command's orphans, so that even a daemon remains its
// descendant. It reports whether descendants can then find them all.
func adoptOrphans() bool {
	return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil && procHasOurIDs()
}

// procHasOurIDs is false in a container that has kept its host's /proc, where the same ids mean other processes.
func procHasOurIDs() bool {
	self, err := os.Readlink("/proc/self")
	return err == nil && self == strconv.Itoa(os.Getpid())
}

// commandAttributes ensures that at least the command's first process does not outlive a supervisor that is killed.
func commandAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// descendants returns the descendants of this process, with parents before their children.
func descendants() (found []process) {
	if !procHasOurIDs() {
		return nil
	}

	children := map[int][]process{}
	entries, _ := os.ReadDir("/proc") // Whatever could be read is better than nothing.
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if p, parent, err := readStat(pid); err == nil {
			children[parent] = append(children[parent], p)
		}
	}

	for queue := []int{os.Getpid()}; len(queue) > 0; queue = queue[1:] {
		for _, child := range children[queue[0]] {
			queue = append(queue, child.pid)
			found = append(found, child)
		}
		delete(children, queue[0]) // Process ids that were reused during the scan could form a cycle.
	}
	return found
}

func readStat(pid int) (p process, parent int, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return process{}, 0, err
	}

	// The fields follow the program's name, which is in brackets and may contain anything.
	p.pid = pid
	_, err = fmt.Sscan(string(stat[bytes.LastIndexByte(stat, ')')+1:]), &p.state, &parent, &p.group, &p.session)
	return p, parent, err
}
