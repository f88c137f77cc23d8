//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A history is the cluster's log, once it has been compared with the answers that the load has received. The feeds and
// the mirrors are measured against it.
type history struct {
	entries []cluster.Item
}

// checkHistory checks that a new follower can confirm every request that was ever answered, and that the running ones
// have seen the same. The load must be paused.
func (r *run) checkHistory(ctx context.Context, m *model, file int) error {
	out, err := r.insist(ctx, r.pbft(m, r.file(file), "dump", "--json")...)
	if err != nil {
		return err
	}

	if r.history, err = r.ledger.checkLog(out); err != nil {
		return err
	}
	return r.checkFollowers(ctx, r.history)
}

// checkLog compares the lines of "pbft dump --json" with the answered requests, and returns their entries.
func (l *ledger) checkLog(lines string) (*history, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	unlisted := map[string]*request{} // No two requests have the same operation.
	for _, q := range l.all() {
		unlisted[q.Op] = q
	}

	h := &history{}
	for line := range strings.Lines(lines) {
		var e cluster.Item
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			return nil, fmt.Errorf("the log has the line %q: %w", line, err)
		}
		if e.Op == "" {
			continue // This is a gap, which matters only if it hides a request.
		}

		h.entries = append(h.entries, e)
		if strings.HasPrefix(e.Op, "get ") {
			continue // Earlier rules and Go applications put some reads into the log.
		}

		q := unlisted[e.Op]
		switch {
		case q == nil:
			return nil, fmt.Errorf("the log has %s, which was executed before, or should have been lost", describeEntry(e))
		case q.Key == "" && e.Client != q.Client:
			return nil, fmt.Errorf("the log has %s from %s, but %s sent it", describeEntry(e), e.Client, q.Client)
		case e.Result != q.Result:
			return nil, fmt.Errorf("the log has %s, but the answer was %q", describeEntry(e), q.Result)
		}
		delete(unlisted, e.Op)
	}

	for _, q := range unlisted {
		return nil, fmt.Errorf("the log lacks %d answered requests, such as %q", len(unlisted), q.Op)
	}
	return h, nil
}

// matches reports whether a feed's item is the history's entry with the given index.
func (h *history) matches(i int, got cluster.Item) bool {
	want := h.entries[i]
	return got.Position == want.Position && got.Client == want.Client && got.Op == want.Op && got.Result == want.Result
}

// lastChange returns the last batch that has changed a mirrored entry. A mirror need not report any later one.
func (h *history) lastChange() uint64 {
	for _, e := range slices.Backward(h.entries) {
		if key, _ := effect(e.Op, e.Result); strings.HasPrefix(key, mirrored) && e.Result != notFound {
			return batchOf(e.Position)
		}
	}
	return 0
}

// stateAfter returns the mirrored entries after a batch.
func (h *history) stateAfter(batch uint64) map[string]string {
	state := map[string]string{}
	for _, e := range h.entries {
		if batchOf(e.Position) > batch {
			break
		}

		key, value := effect(e.Op, e.Result)
		switch {
		case !strings.HasPrefix(key, mirrored):
		case value == notFound:
			delete(state, key)
		default:
			state[key] = value
		}
	}
	return state
}

// effect returns the key that an operation of the load has written, and what a read of that key then returns. The key
// of a read is empty.
func effect(op, result string) (key, value string) {
	words := strings.Fields(op)
	switch words[0] {
	case "get":
		return "", ""
	case "delete":
		return words[1], notFound
	case "pay":
		return words[1], result
	}
	return words[1], words[len(words)-1] // The ledger has checked that every cas succeeds.
}

// batchOf returns the batch of a position such as "12.3".
func batchOf(position string) uint64 {
	text, _, _ := strings.Cut(position, ".")
	batch, _ := strconv.ParseUint(text, 10, 64) // An invalid position shows up as a difference.
	return batch
}

func describeEntry(e cluster.Item) string {
	return fmt.Sprintf("%q with the result %q at %s", e.Op, e.Result, e.Position)
}
