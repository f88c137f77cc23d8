package demo

import "syscall"

// childAttributes shields a replica from the terminal's signals, and has the kernel kill the replica if the demo is
// killed before it can clean up.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
