//go:build !linux

package testdisk

// memoryDir returns "", because only Linux has a file system in memory at a known place.
func memoryDir() string { return "" }
