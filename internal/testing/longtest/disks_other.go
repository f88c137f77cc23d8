//go:build !linux

package longtest

// memoryDir returns "", because only Linux has a file system in memory at a known place.
func memoryDir() string { return "" }
