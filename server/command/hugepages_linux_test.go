//go:build (amd64 || arm64) && !race && !quick

package command

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"unsafe"
)

func TestTheHeapUsesHugePages(t *testing.T) {
	mode, err := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	if err != nil || !bytes.Contains(mode, []byte("[madvise]")) {
		t.Skipf("the mode of transparent huge pages is %q (error: %v), but the test needs madvise", mode, err)
	}
	t.Setenv("GODEBUG", "") // TestMain has turned huge pages off.
	adviseHugePages()
	b := make([]byte, 128<<20) // too large for any free space below the advised range
	at := uintptr(unsafe.Pointer(unsafe.SliceData(b))) + uintptr(len(b))/2
	if flags := flagsOf(t, at); !strings.Contains(flags, " hg ") {
		t.Errorf("new memory of the heap has the flags %q, want hg among them", flags)
	}
	runtime.KeepAlive(b)
}

func TestGODEBUGKeepsTheHeapOutOfHugePages(t *testing.T) {
	for godebug, want := range map[string]bool{
		"": false, "disablethp=1": true, "disablethp=0": false, "gctrace=0,disablethp=1": true,
		"disablethp=1,disablethp=0": false, "madvdontneed=1": false,
	} {
		if got := thpDisabled(godebug); got != want {
			t.Errorf("GODEBUG=%s: %t, want %t", godebug, got, want)
		}
	}
}

// flagsOf returns the VmFlags of the mapping that contains the address at.
func flagsOf(t *testing.T, at uintptr) string {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	inside := false
	for line := range strings.Lines(string(maps)) {
		var from, to uintptr
		if n, _ := fmt.Sscanf(line, "%x-%x ", &from, &to); n == 2 {
			inside = from <= at && at < to
		}
		if flags, ok := strings.CutPrefix(line, "VmFlags:"); ok && inside {
			return flags
		}
	}
	t.Fatalf("no mapping holds %x", at)
	return ""
}
