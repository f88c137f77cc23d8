//go:build unix

package platform

import "testing"

func TestThePeakMemoryIsKnownWithoutProc(t *testing.T) {
	const size = 32 << 20
	memory := make([]byte, size)
	for i := 0; i < size; i += 1 << 10 {
		memory[i] = 1
	}

	// The bounds are wide, but exclude a figure in the wrong unit.
	if peak := basicUsage().Peak; peak < size/2 || peak >= size<<10 {
		t.Errorf("the peak is %d bytes after %d bytes were used", peak, size)
	}
}
