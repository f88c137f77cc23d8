//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// This file holds the application's feeds and mirrors. They are never started afresh by the test: whatever happens to
// their processes or to the cluster, they continue from their last resume or mark.

// mirrored is the prefix of the keys that the mirrors copy. It leaves out those that the commands write.
const mirrored = libraryClient + "/"

// A follower is a feed or a mirror. Its methods are safe for concurrent use.
type follower interface {
	// resume returns the operation that continues from what the follower has stored.
	resume() cluster.Operation
	handle(cluster.Item)
	// ended returns an error unless the follower may go on after this outcome.
	ended(cluster.Operation) error
	// compare returns an error if the follower has shown something untrue. Otherwise it describes what the follower has
	// yet to show, or returns "" if it has caught up.
	compare(*history) (missing string, err error)
}

func (c *caller) followers() map[string]follower {
	all := map[string]follower{"the feed of " + c.name: c.feed}
	if c.mirror != nil {
		all["the mirror of "+c.name] = c.mirror
	}
	return all
}

func (r *run) startFollowers(ctx context.Context, c *caller) {
	c.feed = &feed{}
	if r.ledger.hasState() {
		c.mirror = &mirror{}
	}

	for name, f := range c.followers() {
		r.background.Go(func() { r.abort(r.keepFollowing(ctx, c, name, f)) })
	}
}

// keepFollowing runs a follower until it fails, or ctx ends.
func (r *run) keepFollowing(ctx context.Context, c *caller, name string, f follower) error {
	var reported string
	for {
		op := f.resume()
		op.Client = c.id()
		outcome, broken := c.Follow(op, f.handle)
		if broken == nil {
			if outcome.Error != reported {
				r.logf("%s has ended: %s", name, outcome.Error)
				reported = outcome.Error
			}
			if err := f.ended(outcome); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}

		if err := cluster.Sleep(ctx, retryPause); err != nil {
			return err
		}
	}
}

// checkFollowers waits until all feeds and mirrors have caught up with a history, and reports all that differ from it.
func (r *run) checkFollowers(ctx context.Context, h *history) error {
	var problems []error
	deadline := time.Now().Add(r.patience)
	for _, c := range r.callers {
		for name, f := range c.followers() {
			left := max(0, time.Until(deadline).Round(time.Second))
			if err := cluster.Poll(ctx, pollInterval, left, func() (string, error) { return f.compare(h) }); err != nil {
				problems = append(problems, fmt.Errorf("%s: %w", name, err))
			}
		}
	}
	return errors.Join(problems...)
}

// A feed keeps the log's entries, as an application keeps what it has derived from them.
type feed struct {
	mu      sync.Mutex
	entries []cluster.Item
	last    string // last is the resume of the last item.

	mayEnd bool // mayEnd is set from a rewrite of the history until the feed has caught up with the new one.
	behind bool // behind is set from such a rewrite until the feed shows that it has reached the new cluster.
}

func (f *feed) resume() cluster.Operation {
	f.mu.Lock()
	defer f.mu.Unlock()
	return cluster.Operation{Action: cluster.Log, From: f.last}
}

func (f *feed) handle(item cluster.Item) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.last = item.Resume
	f.behind = false
	if item.Type != "gap" {
		f.entries = append(f.entries, item)
	}
}

// ended rebuilds everything if the feed has said that its history is gone.
func (f *feed) ended(outcome cluster.Operation) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	switch {
	case outcome.OtherHistory && f.mayEnd:
		f.entries = nil
		f.last = ""
		f.behind = false
	case outcome.OtherHistory:
		return fmt.Errorf("it has ended although the cluster has kept its history: %s", outcome.Error)
	case outcome.Failed:
		return fmt.Errorf("it has failed for good: %s", outcome.Error)
	}
	return nil
}

// expectRewrite tells the feed that the next cluster may lack or change entries that it has shown.
func (f *feed) expectRewrite() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mayEnd = true
	f.behind = true
}

// compare allows no gap to hide an entry, because the replicas keep the whole history throughout a run.
func (f *feed) compare(h *history) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.behind {
		return "it has neither ended nor shown a new entry since the history was rewritten", nil
	}
	for i, got := range f.entries {
		if i == len(h.entries) {
			return "", fmt.Errorf("it has shown %s, after the end of the log", describeEntry(got))
		}
		if !h.matches(i, got) {
			return "", fmt.Errorf("it has shown %s and has gone on, but the log has %s",
				describeEntry(got), describeEntry(h.entries[i]))
		}
	}
	if shown := len(f.entries); shown < len(h.entries) {
		return "it has not shown " + describeEntry(h.entries[shown]), nil
	}

	f.mayEnd = false
	return "", nil
}

// A snapshot is a mirror's copy at one of its synced items.
type snapshot struct {
	batch   uint64
	mark    string
	entries map[string]string
}

// A mirror keeps a copy of the mirrored entries, as an application keeps them in a database.
type mirror struct {
	mu        sync.Mutex
	open      map[string]string // open is the copy with the items since the last synced.
	committed snapshot
	unchecked []snapshot
	checked   uint64 // checked is the batch of the last snapshot that was compared with the current history.

	mayReset bool  // mayReset is set from a seal or a restore until the mirror has caught up.
	misreset error // misreset describes a reset for which the cluster has given no cause.
}

// resume undoes the items since the last synced.
func (m *mirror) resume() cluster.Operation {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.open = map[string]string{}
	maps.Copy(m.open, m.committed.entries)
	return cluster.Operation{Action: cluster.Mirror, Op: mirrored, From: m.committed.mark}
}

func (m *mirror) handle(item cluster.Item) {
	m.mu.Lock()
	defer m.mu.Unlock()

	switch item.Type {
	case "reset":
		clear(m.open)
		// A replica has only the changes of the batches that it has executed, so "trimmed" can follow any lost disk.
		if strings.HasPrefix(item.Reason, "other_") && !m.mayReset {
			m.misreset = fmt.Errorf("it was reset for the reason %s, without a seal or a restore", item.Reason)
		}
	case "put":
		m.open[item.Key] = item.Value
	case "delete":
		delete(m.open, item.Key)
	case "synced":
		m.committed = snapshot{batch: item.Batch, mark: item.Mark, entries: maps.Clone(m.open)}
		m.unchecked = append(m.unchecked, m.committed)
	}
}

func (m *mirror) ended(outcome cluster.Operation) error {
	if outcome.Failed {
		return fmt.Errorf("it has failed for good: %s", outcome.Error)
	}
	return nil
}

// expectReset tells the mirror that the cluster is about to be sealed or restored.
func (m *mirror) expectReset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mayReset = true
	m.checked = 0
}

func (m *mirror) compare(h *history) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.misreset != nil {
		return "", m.misreset
	}
	for _, s := range m.unchecked {
		if diff := differences(s.entries, h.stateAfter(s.batch)); diff != "" {
			return "", fmt.Errorf("it is synced at batch %d, but %s", s.batch, diff)
		}
		m.checked = s.batch
	}
	m.unchecked = nil

	if last := h.lastChange(); m.checked < last {
		return fmt.Sprintf("it has not been synced at batch %d or later", last), nil
	}
	m.mayReset = false
	return "", nil
}
