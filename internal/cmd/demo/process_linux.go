package demo

import "syscall"

// childAttributes keeps the terminal's signals away from a replica, and has the kernel kill it if the demo is killed
// before it can clean up.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
