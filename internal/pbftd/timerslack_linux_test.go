package pbftd

import (
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestTimerSlackIsRaisedUnlessTheOperatorChoseOne(t *testing.T) {
	runtime.LockOSThread() // the slack is a thread's
	defer runtime.UnlockOSThread()
	from := func(slack time.Duration) (time.Duration, bool) {
		if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0); err != nil {
			t.Fatal(err)
		}
		raised := raiseTimerSlack()
		now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
		if err != nil {
			t.Fatal(err)
		}
		return time.Duration(now), raised
	}
	if got, raised := from(time.Microsecond); raised || got != time.Microsecond {
		t.Errorf("the operator's 1us became %v, raised: %v", got, raised)
	}
	got, raised := from(kernelSlack)
	if (raised || maySetOtherThreads(t)) && (!raised || got != timerSlack) {
		t.Errorf("the default became %v, raised: %v, want %v", got, raised, timerSlack)
	}
}

// maySetOtherThreads reports whether the program is built without cgo, or has CAP_SYS_NICE.
func maySetOtherThreads(t *testing.T) bool {
	t.Helper()
	var caps [2]unix.CapUserData
	if err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0]); err != nil {
		t.Fatal(err)
	}
	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_GETPID, 0, 0, 0)
	return errno == 0 || caps[0].Effective&(1<<unix.CAP_SYS_NICE) != 0
}
