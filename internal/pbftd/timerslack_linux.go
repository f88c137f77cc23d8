package pbftd

import (
	"os"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Timer slack is how long the kernel may delay a thread's timer, to combine it with another one.
const (
	kernelSlack = 50 * time.Microsecond
	timerSlack  = time.Millisecond // the resolution of Go's timers in an idle process
)

// raiseTimerSlack keeps the runtime's monitor thread from waking every 20 us, unless the operator has chosen
// a slack. Later threads inherit it. It reports whether it succeeded.
func raiseTimerSlack() bool {
	if now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err != nil || now != int(kernelSlack) {
		return false
	}
	if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0); errno == 0 {
		return true
	}
	// That call is not available with cgo. This way needs CAP_SYS_NICE.
	threads, err := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		if os.WriteFile("/proc/"+t.Name()+"/timerslack_ns", []byte(strconv.Itoa(int(timerSlack))), 0) != nil {
			return false
		}
	}
	return err == nil
}
