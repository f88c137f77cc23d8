//go:build (amd64 || arm64) && !race

package command

import (
	"bytes"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// hugeHeap is the number of bytes of heap that may use huge pages. Only address space is reserved for it, not memory.
const hugeHeap = 1 << 30

// adviseHugePages requests huge pages for the heap, on systems that provide them only on request. The state's tables
// are accessed at random, so with small pages nearly every access misses the TLB.
//
// Go has no API for this. Instead, the function allocates a slice, calls madvise on its address range without touching
// it, and frees it; the heap then grows into that range. This file is not built with the race detector, which would
// touch the memory.
func adviseHugePages() {
	if thpDisabled(os.Getenv("GODEBUG")) {
		return
	}
	mode, err := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	if err != nil || !bytes.Contains(mode, []byte("[madvise]")) || !mayMap(hugeHeap) {
		return
	}
	b := make([]byte, hugeHeap)
	_ = unix.Madvise(b, unix.MADV_HUGEPAGE) // If this fails, small pages still work.
	runtime.KeepAlive(b)
	runtime.GC() // Otherwise the next collection would not start until the heap was twice the size of the slice.
}

// thpDisabled reports whether GODEBUG disables transparent huge pages. If the setting is repeated, the last value wins.
func thpDisabled(godebug string) (disabled bool) {
	for setting := range strings.SplitSeq(godebug, ",") {
		if value, ok := strings.CutPrefix(strings.TrimSpace(setting), "disablethp="); ok {
			disabled = value == "1"
		}
	}
	return disabled
}

// mayMap reports whether the process can reserve size bytes of address space. It is checked first because the Go
// runtime aborts the program if an allocation fails.
func mayMap(size int) bool {
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	return err == nil && unix.Munmap(b) == nil
}
