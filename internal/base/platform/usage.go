package platform

import "time"

// Usage holds the resources that a process has used. A value that the system does not report is 0.
type Usage struct {
	User     time.Duration // User is the CPU time in user mode.
	System   time.Duration // System is the CPU time in the kernel.
	Resident uint64        // Resident is the resident memory in bytes. It is 0 on macOS.
	Peak     uint64        // Peak is the most memory that has been resident, in bytes.
}

// CPU returns the total CPU time.
func (u Usage) CPU() time.Duration { return u.User + u.System }
