//go:build !linux

package demo

import "syscall"

// childAttributes leaves a replica in the demo's process group. These systems cannot tie a child's life to its
// parent's, so closing the terminal must reach the replicas even if the demo has been killed.
func childAttributes() *syscall.SysProcAttr { return nil }
