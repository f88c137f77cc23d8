//go:build !linux

package platform

func onMemoryFileSystem(string) bool { return false }
