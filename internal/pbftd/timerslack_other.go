//go:build !linux

package pbftd

func raiseTimerSlack() bool { return false }
