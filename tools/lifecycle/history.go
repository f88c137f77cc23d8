//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
)

// checkHistory checks that a new follower can confirm every request that was ever answered. The load must be paused.
func (r *run) checkHistory(ctx context.Context, s *step) error {
	if s.after.released || r.released {
		return nil // The old release does not fill gaps.
	}
	out, err := r.insist(ctx, r.pbft(s.after, r.file(s.checkFile), "dump", "--json")...)
	if err != nil {
		return err
	}
	return r.ledger.checkLog(out)
}

// checkLog compares the lines of "pbft dump --json" with the answered requests.
func (l *ledger) checkLog(lines string) error {
	type entry struct {
		Client, Op, Result string
		NoResult           bool `json:"no_result"`
	}
	listed := make(map[entry]int)
	for line := range strings.Lines(lines) {
		var e entry
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			return fmt.Errorf("the log has the line %q: %w", line, err)
		}
		listed[e]++
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, requests := range l.answered {
		for _, q := range requests {
			times := listed[entry{Client: q.Client, Op: q.Op, Result: q.Result}]
			if q.early {
				times += listed[entry{Client: q.Client, Op: q.Op, NoResult: true}]
			}
			if times != 1 {
				return fmt.Errorf("a new follower finds the answered request %q with the result %q %d times, want once",
					q.Op, q.Result, times)
			}
		}
	}
	return nil
}

// markEarly notes that the requests so far were executed by an old release, which may not have recorded their results.
func (l *ledger) markEarly() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, requests := range l.answered {
		for _, q := range requests {
			q.early = true
		}
	}
}
