package command

import (
	"io"
	"os"
	"os/signal"
	"runtime/pprof"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/internal/base/platform"
)

// handOverTime bounds how long a primary takes to hand over its view. A second signal does not end the process until
// this much time has passed since the first.
const handOverTime = time.Second

// catchSignals returns a channel with the signals that a running replica handles. Other commands keep the default
// behaviour.
//
// SIGPIPE and SIGTTOU, which result from writing to a closed log or from writing to a terminal in the background, are
// ignored: the line may be lost, but the replica continues. SIGTSTP and SIGCONT suspend and resume the process as
// usual.
func catchSignals() <-chan os.Signal {
	signal.Ignore(syscall.SIGPIPE, sigTTOU)
	c := make(chan os.Signal, 8)
	signal.Notify(c, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, sigUSR1, sigUSR2)
	if !signal.Ignored(syscall.SIGHUP) { // Under nohup, SIGHUP must stay ignored.
		signal.Notify(c, syscall.SIGHUP)
	}
	return c
}

// watchSignals handles signals until the process is done. The first terminating signal stops the replicas gracefully. A
// second one exits immediately, except that it gives the primary time to hand over its view, because process managers
// often send the same signal twice.
func (l *process) watchSignals(signals <-chan os.Signal) {
	terminal := platform.HasTerminal()
	var stopping time.Time    // when the first terminating signal arrived, or zero
	var exit <-chan time.Time // nil until a second terminating signal arrives
	for {
		select {
		case s := <-signals:
			terminating := l.handle(s, terminal)
			switch {
			case !terminating:
			case stopping.IsZero():
				stopping = time.Now()
				l.logs.process.Info("stopping", "signal", s.String())
				l.stop()
			case exit == nil:
				exit = time.After(time.Until(stopping.Add(handOverTime)))
			}
		case <-exit:
			l.exit(exitInterrupted)
			return
		case <-l.done:
			return
		}
	}
}

// handle acts on a signal, and reports whether it is one that ends the process. terminal says whether the process was
// started from a terminal.
func (l *process) handle(s os.Signal, terminal bool) bool {
	switch s {
	case syscall.SIGHUP:
		if terminal && !platform.HasTerminal() {
			return true
		}
		go l.logs.reopen() // The disk may block, so do not wait for it.
		return false
	case sigUSR1:
		go l.logs.reopen()
		return false
	case sigUSR2, syscall.SIGQUIT:
		go writeStacks(l.logs.out)
	}
	return s != sigUSR2
}

// writeStacks writes the stacks of all goroutines.
func writeStacks(w io.Writer) {
	_ = pprof.Lookup("goroutine").WriteTo(w, 2) // There is nowhere to report an error.
}
