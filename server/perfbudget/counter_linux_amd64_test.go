package perfbudget

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"syscall"
	"unsafe"
)

// perfEventAttr mirrors the first version of the kernel's struct perf_event_attr.
type perfEventAttr struct {
	kind, size                           uint32
	config                               uint64
	samplePeriod, sampleType, readFormat uint64
	flags                                uint64
	wakeup, breakpoint                   uint32
	config1                              uint64
}

// These values come from linux/perf_event.h.
const (
	perfHardware      = 0
	perfInstructions  = 1
	perfPinned        = 1 << 2 // A pinned counter fails rather than share the hardware with other counters.
	perfExcludeKernel = 1 << 5
	perfExcludeHV     = 1 << 6
	perfCloseOnExec   = 1 << 3
)

// counter counts the user-space instructions of one thread.
type counter struct{ file *os.File }

// openInstructions starts counting the instructions of the calling thread. If it fails, the error explains why this
// machine cannot check the instruction budgets.
func openInstructions() (*counter, error) {
	if cpu, err := os.ReadFile("/proc/cpuinfo"); err != nil || !bytes.Contains(cpu, []byte("sha_ni")) {
		return nil, errors.New("the budgets of instructions are those of processors with SHA instructions, " +
			"which /proc/cpuinfo does not show here")
	}
	attr := perfEventAttr{
		kind: perfHardware, config: perfInstructions, flags: perfPinned | perfExcludeKernel | perfExcludeHV,
	}
	attr.size = uint32(unsafe.Sizeof(attr))
	const thisThread, anyCPU, noGroup = 0, ^uintptr(0), ^uintptr(0)
	fd, _, errno := syscall.Syscall6(syscall.SYS_PERF_EVENT_OPEN,
		uintptr(unsafe.Pointer(&attr)), thisThread, anyCPU, noGroup, perfCloseOnExec, 0)
	if errno != 0 {
		return nil, fmt.Errorf("instructions cannot be counted here: perf_event_open: "+
			"%w (a virtual machine without counters, or kernel.perf_event_paranoid above 2)", errno)
	}
	return &counter{os.NewFile(fd, "perf event")}, nil
}

func (c *counter) close() { _ = c.file.Close() }

// read returns the current count.
func (c *counter) read() (uint64, error) {
	var b [8]byte
	if _, err := c.file.Read(b[:]); err != nil {
		return 0, fmt.Errorf("read the instruction counter: %w (the end of file: it had no room on the processor)", err)
	}
	return binary.NativeEndian.Uint64(b[:]), nil
}
