//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	normal         = "REPLICA_STATUS_NORMAL"
	changing       = "REPLICA_STATUS_CHANGING"
	startTimeout   = 15 * time.Second
	catchUpTimeout = 20 * time.Second
	statusTimeout  = time.Second
	pollEvery      = 200 * time.Millisecond
)

// replicaStatus is the part of GET /v1/status that is used here.
type replicaStatus struct {
	View         uint64    `json:"view"`
	Primary      int       `json:"primary"`
	Status       string    `json:"status"`
	Reason       string    `json:"status_reason"`
	LastExecuted uint64    `json:"last_executed"`
	Requests     uint64    `json:"executed_requests"`
	Saved        uint64    `json:"saved"`
	Turns        histogram `json:"turns"`
	Peers        []struct {
		Connected bool `json:"connected"`
	} `json:"peers"`

	err error // err is set if the replica did not answer. All other fields are then zero.
}

func (s *replicaStatus) connected() (n int) {
	for _, p := range s.Peers {
		if p.Connected {
			n++
		}
	}
	return n
}

// statusClient does not reuse connections, because a request on an old connection to a disconnected replica would
// block.
var statusClient = &http.Client{Timeout: statusTimeout, Transport: &http.Transport{DisableKeepAlives: true}}

func (c *cluster) status(ctx context.Context, i int) (s replicaStatus) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.addrs[i]+"/v1/status", nil)
	if err != nil {
		return replicaStatus{err: err}
	}
	resp, err := statusClient.Do(r)
	if err != nil {
		return replicaStatus{err: err}
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&s); err != nil {
		return replicaStatus{err: fmt.Errorf("status: %w", err)}
	}
	return s
}

// statuses returns the status of all replicas.
func (c *cluster) statuses(ctx context.Context) (all []replicaStatus) {
	for i := range c.procs {
		all = append(all, c.status(ctx, i))
	}
	return all
}

// primary returns the primary of the highest view.
func (c *cluster) primary(ctx context.Context) (int, error) {
	all := slices.DeleteFunc(c.statuses(ctx), func(s replicaStatus) bool { return s.err != nil })
	if len(all) == 0 {
		return 0, errors.New("no replica reports its status")
	}
	return slices.MaxFunc(all, func(a, b replicaStatus) int { return cmp.Compare(a.View, b.View) }).Primary, nil
}

// ended returns an error if replica i is no longer running.
func (c *cluster) ended(i int) error {
	if c.procs[i].Running() {
		return nil
	}
	return fmt.Errorf("replica %d exited unexpectedly: %v; its log: %s", i, c.procs[i].Cmd.ProcessState, c.lastLogLine(i))
}

// waitUntilReady waits until every replica is voting and is connected to all its peers.
func (c *cluster) waitUntilReady(ctx context.Context) error {
	return waitUntil(ctx, startTimeout, func() (missing string, err error) {
		for i, s := range c.statuses(ctx) {
			if err := c.ended(i); err != nil {
				return "", err
			}
			if s.Status != normal || s.connected() < len(c.procs)-1 {
				missing = fmt.Sprintf("replica %d is %s with %d peers (%v)", i, s.Status, s.connected(), s.err)
			}
		}
		return missing, nil
	})
}

// waitForCatchUp waits until replica i has executed everything that the others had executed at the previous poll.
func (c *cluster) waitForCatchUp(ctx context.Context, i int, began time.Time) error {
	before := ^uint64(0) // before is the others' last executed batch at the previous poll.
	var own, first uint64
	err := waitUntil(ctx, catchUpTimeout, func() (string, error) {
		var others uint64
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
		first, before = cmp.Or(first, own), others
		return fmt.Sprintf("replica %d executed batches %d to %d, but the others are at %d", i, first, own, others), nil
	})
	c.result.caughtUp = max(c.result.caughtUp, time.Since(began))
	return err
}

// waitForReplica waits until a restarted replica votes and has caught up.
func (c *cluster) waitForReplica(ctx context.Context, i int) error {
	began := time.Now()
	if err := waitUntil(ctx, catchUpTimeout, func() (string, error) {
		if err := c.ended(i); err != nil {
			return "", err
		}
		s := c.status(ctx, i)
		if s.Status == normal {
			return "", nil
		}
		return fmt.Sprintf("replica %d should have the normal status, but has %s %s (%v)", i, s.Status, s.Reason, s.err), nil
	}); err != nil {
		return err
	}
	return c.waitForCatchUp(ctx, i, began)
}

// waitForAgreement waits until all running replicas have executed the same batches.
func (c *cluster) waitForAgreement(ctx context.Context) error {
	var previous string
	return waitUntil(ctx, catchUpTimeout, func() (string, error) {
		var lines []string
		var last *replicaStatus
		same, ahead := true, false
		for _, i := range c.included() {
			s := c.status(ctx, i)
			if s.err != nil {
				same = false
				lines = append(lines, fmt.Sprintf("replica %d: %v", i, s.err))
				continue
			}
			c.result.view = max(c.result.view, s.View)
			lines = append(lines, strings.TrimSpace(fmt.Sprintf("replica %d executed %d in view %d, %s %s",
				i, s.LastExecuted, s.View, s.Status, s.Reason)))
			// One replica may have left the common view on its own. Until the others follow, it executes batches but does not
			// vote.
			if s.Status == changing && !ahead && (last == nil || s.LastExecuted == last.LastExecuted) {
				ahead = true
				continue
			}
			same = same && s.Status == normal &&
				(last == nil || s.LastExecuted == last.LastExecuted && s.View == last.View)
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

// highestView returns the highest view of the correct replicas.
func (c *cluster) highestView(ctx context.Context) (view uint64) {
	for _, i := range c.included() {
		view = max(view, c.status(ctx, i).View)
	}
	return view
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
