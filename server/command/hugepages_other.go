//go:build !linux || !(amd64 || arm64) || race

package command

func adviseHugePages() {}
