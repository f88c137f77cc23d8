package file

import "unsafe"

// Aligned returns a zeroed buffer of size bytes that is suitable for WriteSync: its address is a multiple of
// Block, and its capacity is rounded up to a multiple of Block. The buffer is always on the heap, because a
// stack may move while the device reads from it.
//
//go:noinline
func Aligned(size int) []byte {
	capacity := (size + Block - 1) / Block * Block
	if size == 0 {
		capacity = Block
	}
	b := make([]byte, capacity+Block)
	skip := 0
	if past := int(uintptr(unsafe.Pointer(unsafe.SliceData(b))) % Block); past != 0 {
		skip = Block - past
	}
	return b[skip : skip+size : skip+capacity]
}

// isAligned reports whether the address of b is a multiple of Block, as direct I/O requires.
func isAligned(b []byte) bool {
	return uintptr(unsafe.Pointer(unsafe.SliceData(b)))%Block == 0
}
