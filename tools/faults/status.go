//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	catchUpTimeout = 20 * time.Second
	statusTimeout  = time.Second
	pollEvery      = 200 * time.Millisecond
)

// replicaStatus is the part of GET /v1/status that is used here.
type replicaStatus struct {
	cluster.Status
	Saved      uint64
	Turns      histogram
	PeakMemory int64 `json:"resident_peak_bytes"`

	err error // err is set if the replica did not answer.
}

func (c *trial) status(ctx context.Context, i int) (s replicaStatus) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s.err = c.Get(ctx, i, "/v1/status", &s)
	return s
}

// statuses returns the status of all replicas.
func (c *trial) statuses(ctx context.Context) (all []replicaStatus) {
	for i := range c.Procs {
		all = append(all, c.status(ctx, i))
	}
	return all
}

// ahead returns the status of the correct replica that is in the highest view.
func (c *trial) ahead(ctx context.Context) replicaStatus {
	highest := replicaStatus{err: errors.New("no replica reports its status")}
	for _, i := range c.included() {
		if s := c.status(ctx, i); s.err == nil && s.View >= highest.View {
			highest = s
		}
	}
	return highest
}

// waitForCatchUp waits until replica i has executed everything that the others had executed at the previous poll.
func (c *trial) waitForCatchUp(ctx context.Context, i int, began time.Time) error {
	before := math.MaxInt // before is the others' last executed batch at the previous poll.
	var own, first int
	err := cluster.Poll(ctx, pollEvery, catchUpTimeout, func() (string, error) {
		var others int
		for j, s := range c.statuses(ctx) {
			if j == i {
				own = max(own, s.LastExecuted)
			} else {
				others = max(others, s.LastExecuted)
			}
		}
		if own >= before {
			return "", nil
		}
		first = cmp.Or(first, own)
		before = others
		return fmt.Sprintf("replica %d executed batches %d to %d, but the others are at %d", i, first, own, others), nil
	})
	c.result.caughtUp = max(c.result.caughtUp, time.Since(began))
	return err
}

// awaitVote waits until replica i votes.
func awaitVote(ctx context.Context, c *trial, i int) error {
	return cluster.Poll(ctx, pollEvery, catchUpTimeout, func() (string, error) {
		if _, err := c.Votes(ctx, i); err != nil {
			return fmt.Sprintf("replica %d does not vote: %v", i, err), c.Procs[i].Check()
		}
		return "", nil
	})
}

// waitForHistory waits until no running replica has anything left to fetch from another one's history.
func (c *trial) waitForHistory(ctx context.Context) error {
	return cluster.Poll(ctx, pollEvery, refillLimit, func() (string, error) {
		var all []*cluster.Status
		for _, i := range c.included() {
			s := c.status(ctx, i)
			if s.err != nil {
				return s.err.Error(), c.Procs[i].Check()
			}
			all = append(all, &s.Status)
		}
		return cluster.Refilling(all), nil
	})
}

// waitForAgreement waits until all running replicas have executed the same batches.
func (c *trial) waitForAgreement(ctx context.Context) error {
	var previous string
	return cluster.Poll(ctx, pollEvery, catchUpTimeout, func() (string, error) {
		var lines []string
		var last *replicaStatus
		same := true
		ahead := false
		for _, i := range c.included() {
			s := c.status(ctx, i)
			if s.err != nil {
				same = false
				lines = append(lines, fmt.Sprintf("replica %d: %v", i, s.err))
				continue
			}
			c.result.view = max(c.result.view, s.View)
			lines = append(lines, strings.TrimSpace(fmt.Sprintf("replica %d executed %d in view %d, %s %s",
				i, s.LastExecuted, s.View, s.State, s.Reason)))
			// One replica may have left the common view on its own. Until the others follow, it executes batches but does not
			// vote.
			if s.State == cluster.Changing && !ahead && (last == nil || s.LastExecuted == last.LastExecuted) {
				ahead = true
				continue
			}
			same = same && s.State == cluster.Normal &&
				(last == nil || (s.LastExecuted == last.LastExecuted && s.View == last.View))
			last = &s
		}
		now := strings.Join(lines, "; ")
		if same && now == previous { // The same state twice in a row means that nothing is in flight.
			return "", nil
		}
		previous = now
		return "replicas still differ: " + now, nil
	})
}

// histogram counts durations since the replica started. Entry i of Counts covers durations up to shortestClass << i,
// and the last entry covers all longer ones.
type histogram struct {
	Counts    []uint64 `json:"counts"`
	LongestUS uint64   `json:"longest_us"`
}

const shortestClass = 16 * time.Microsecond

func (s *histogram) longest() time.Duration { return time.Duration(s.LongestUS) * time.Microsecond }

// since returns bounds on the longest duration that was recorded after the earlier snapshot, before. That duration is
// greater than low and at most high. If it is the longest ever recorded, it is known exactly, and low equals high.
func (s *histogram) since(before *histogram) (low, high time.Duration) {
	if s.LongestUS > before.LongestUS {
		return s.longest(), s.longest()
	}
	for i := len(s.Counts) - 1; i >= 0; i-- {
		if i >= len(before.Counts) || s.Counts[i] > before.Counts[i] {
			if i > 0 {
				low = shortestClass << (i - 1)
			}
			return low, min(shortestClass<<i, s.longest())
		}
	}
	return 0, 0
}
