//go:build !linux

package demo

import "syscall"

// childAttributes leaves a replica in the demo's process group. These systems cannot kill a child when its parent dies,
// so the replicas must receive the terminal's signals. Closing the terminal then stops them even if the demo has been
// killed.
func childAttributes() *syscall.SysProcAttr { return nil }
