package demo

import (
	"os"

	"golang.org/x/sys/windows"
)

// ntdll has the calls that suspend and resume a whole process. The documented API has them only for single threads.
var ntdll = windows.NewLazySystemDLL("ntdll.dll")

// suspend stops a process until resume is called. Both do nothing if the process has exited.
func suspend(p *os.Process) { callWith(p, "NtSuspendProcess") }

func resume(p *os.Process) { callWith(p, "NtResumeProcess") }

func callWith(p *os.Process, function string) {
	_ = p.WithHandle(func(handle uintptr) { _, _, _ = ntdll.NewProc(function).Call(handle) })
}
