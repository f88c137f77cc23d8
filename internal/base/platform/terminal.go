package platform

import "os"

// HasTerminal reports whether the process has a controlling terminal. If SIGHUP was caused by closing the terminal, the
// process no longer has one by the time the signal arrives.
func HasTerminal() bool {
	f, err := os.Open("/dev/tty")
	return err == nil && f.Close() == nil
}
