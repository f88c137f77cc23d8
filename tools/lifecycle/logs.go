//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

var (
	// alarming matches the output that no process may print.
	alarming = regexp.MustCompile(`(?m)^.*(diverged|split at|replica halts|the core failed|equivocation of|` +
		`contradicted what was agreed|is damaged|panic|fatal error|DATA RACE).*$`)
	warning = regexp.MustCompile(`(?m)^.* level=(WARN|ERROR) .*$`)
	// lossWarning matches the warnings of a replica that lacks its data.
	lossWarning = regexp.MustCompile(`msg="this replica (will rejoin|has no data|lacks its data|is not taking part yet)`)
	// timeoutWarning matches the warnings that a timer raises. They are right after a replica was killed or suspended,
	// and whenever the machine is too slow, so they are only counted. The tests of server/replica show, on a fake clock,
	// that planned operations do not cause them.
	timeoutWarning = regexp.MustCompile(`stalled behind|no_progress|new_view_late|too_slow|starved|=gone|: gone"|` +
		`clock skew|not ready|took over as primary in time|were cut off|too few copies|lasted=`)
)

// A logFile is the log of the successive processes on a host, or of a client or the proxy.
type logFile struct {
	checked int  // checked is the number of bytes that have been checked.
	quiet   bool // quiet is set for a replica, which must not log unexpected warnings.
	mayLose bool // mayLose is set while its current process may still warn, once, that it lacks its data.
}

// checkLog returns an error with the first alarming line of a log.
func checkLog(name string, text []byte) error {
	if line := alarming.Find(text); line != nil {
		return fmt.Errorf("%s: %s", name, line)
	}
	return nil
}

// logOf returns the log with the given name, which checkLogs reads from then on.
func (r *run) logOf(name string) *logFile {
	name += ".log"
	if r.logs[name] == nil {
		r.logs[name] = &logFile{}
	}
	return r.logs[name]
}

// checkLogs checks what the watched processes have logged since the last call.
func (r *run) checkLogs() error {
	for name, l := range r.logs {
		text, err := os.ReadFile(filepath.Join(r.dir, name))
		if err != nil {
			return err
		}
		text = text[l.checked : bytes.LastIndexByte(text, '\n')+1]
		if err := checkLog(name, text); err != nil {
			return err
		}
		for _, line := range warning.FindAllString(string(text), -1) {
			switch timeout := timeoutWarning.FindString(line); {
			case !l.quiet:
			case l.mayLose && lossWarning.MatchString(line):
				l.mayLose = false
			case r.hasTerms && strings.Contains(line, "passed_over") && strings.Contains(line, " level=WARN "):
				r.observed["warning passed_over"]++ // A primary without the setting overstays the others' term.
			case timeout != "" && strings.Contains(line, " level=WARN "):
				r.logf("%s: %s", name, line)
				r.observed["warning "+strings.Trim(timeout, `=: "`)]++
			default:
				return fmt.Errorf("%s has an unexpected warning: %s", name, line)
			}
		}
		l.checked += len(text)
	}
	return nil
}

// expectLoss lets replicas that have just been started warn once that they lack their data.
func (r *run) expectLoss(m *model, indexes ...int) {
	for _, i := range indexes {
		r.logOf(hostName(m.members[i].host)).mayLose = true
	}
}

// awaitLossWarning waits until the step's target has given the warning that expectLoss allows.
func (r *run) awaitLossWarning(ctx context.Context, s *step) error {
	l := r.logOf(hostName(s.after.members[s.target].host))
	return cluster.Poll(ctx, pollInterval, r.patience, func() (string, error) {
		if err := r.checkLogs(); err != nil || !l.mayLose {
			return "", err
		}
		return fmt.Sprintf("replica %d has not warned of its lost disk", s.target), nil
	})
}
