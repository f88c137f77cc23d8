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

// adopt makes this process the parent of all the command's orphans, so that even a daemon remains its descendant. It
// returns the attributes of the command's process.
func adopt() *syscall.SysProcAttr {
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) // Without it, the group can still be stopped.
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// strays returns the descendants of this process that are not in the given group. Programs such as timeout and setsid
// start groups of their own.
func strays(group int) (pids []int) {
	type process struct{ pid, group int }
	children := map[int][]process{}

	entries, _ := os.ReadDir("/proc") // Whatever could be read is better than nothing.
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if parent, group, err := readStat(pid); err == nil {
			children[parent] = append(children[parent], process{pid: pid, group: group})
		}
	}

	for queue := []int{os.Getpid()}; len(queue) > 0; queue = queue[1:] {
		for _, child := range children[queue[0]] {
			queue = append(queue, child.pid)
			if child.group != group {
				pids = append(pids, child.pid)
			}
		}
		delete(children, queue[0]) // Process ids that were reused during the scan could form a cycle.
	}
	return pids
}

func readStat(pid int) (parent, group int, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, err
	}

	// The fields follow the program's name, which is in brackets and may contain anything.
	var state string
	_, err = fmt.Sscan(string(stat[bytes.LastIndexByte(stat, ')')+1:]), &state, &parent, &group)
	return parent, group, err
}
