package command

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// watchInterrupts returns a function that takes the exit code, and lets the process die of SIGINT if that signal has
// ended the command. A shell reports the same code either way, but only stops its script after a command that has died.
// It must be called before anything else handles the signal.
func watchInterrupts() (beforeExit func(code int)) {
	// Neither a process that began by ignoring the signal nor the first one in a container can die of it.
	if signal.Ignored(os.Interrupt) || os.Getpid() == 1 {
		return func(int) {}
	}

	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt)
	return func(code int) {
		if code != exitSignal+int(syscall.SIGINT) {
			return
		}
		signal.Stop(interrupts) // This waits for a signal that is on its way to the channel.
		if len(interrupts) == 0 {
			return
		}

		signal.Reset(os.Interrupt)
		if self, err := os.FindProcess(os.Getpid()); err == nil && self.Signal(os.Interrupt) == nil {
			time.Sleep(time.Second) // Another thread may get the signal, and this one must not exit first.
		}
	}
}
