package pbftd

import (
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestTimerSlackIsRaisedUnlessTheOperatorChoseOne(t *testing.T) {
	runtime.LockOSThread() // the slack is a thread's
	defer runtime.UnlockOSThread()
	from := func(slack time.Duration) (time.Duration, bool) {
		if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0); err != nil {
			t.Skip("this kernel has no timer slack:", err)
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
	if got, raised := from(kernelSlack); !raised {
		t.Skip("needs CGO_ENABLED=0 or CAP_SYS_NICE")
	} else if got != timerSlack {
		t.Errorf("the default became %v, want %v", got, timerSlack)
	}
}
