//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"os"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// mirrored is the prefix of the keys that the callers use. Those of pbft bench lie outside it.
const mirrored = "key"

// A store holds the mirrored entries.
type store struct {
	values map[string]value
	digest uint64 // digest combines the hashes of the entries, so that it is cheap to compare many states.
}

var storeSeed = maphash.MakeSeed()

func newStore() *store { return &store{values: map[string]value{}} }

// set stores a value, or removes the key if the value is empty.
func (s *store) set(key string, v value) {
	for _, each := range []value{s.values[key], v} {
		if each != "" {
			s.digest ^= maphash.String(storeSeed, key+" "+string(each))
		}
	}
	s.values[key] = v
}

// statesOf returns the digest of the mirrored entries before the first operation of a dump, and after each one.
func statesOf(dump []entry) []uint64 {
	s := newStore()
	states := []uint64{s.digest}
	for _, e := range dump {
		var op string
		if json.Unmarshal([]byte(e.op), &op) != nil || !strings.Contains(op, " "+mirrored) {
			continue
		}

		_, next := step(s.values[keyOf(op)], op)
		s.set(keyOf(op), next)
		states = append(states, s.digest)
	}
	return states
}

// A copyLog is what has happened to a mirror's copy.
type copyLog struct {
	synced []syncedCopy
	resets []string // resets holds the reason for each fresh copy.
}

// A syncedCopy is the copy at a moment when the mirror declared it exact.
type syncedCopy struct {
	batch  uint64
	digest uint64
}

// readCopyLog applies the lines of pbft mirror. It ignores a last line that is still being written.
func readCopyLog(text []byte) (log copyLog, err error) {
	s := newStore()
	for line := range bytes.Lines(text[:bytes.LastIndexByte(text, '\n')+1]) {
		var item struct {
			Type, Key, Reason string
			Value             value
			Batch             uint64
		}
		if err := json.Unmarshal(line, &item); err != nil {
			return log, fmt.Errorf("the mirror printed %q: %w", line, err)
		}

		switch item.Type {
		case "reset":
			s = newStore()
			log.resets = append(log.resets, item.Reason)
		case "put", "delete":
			s.set(item.Key, item.Value)
		case "synced":
			log.synced = append(log.synced, syncedCopy{batch: item.Batch, digest: s.digest})
		}
	}
	return log, nil
}

// check returns the problems of a mirror of a cluster that has kept its history, and has gone through the given states.
func (log copyLog) check(states []uint64) (problems []string) {
	if !slices.Equal(log.resets, []string{"new"}) {
		problems = append(problems, fmt.Sprintf("the mirror began afresh for the reasons %q, want only new", log.resets))
	}

	for _, synced := range log.synced {
		i := slices.Index(states, synced.digest)
		if i < 0 {
			return append(problems, fmt.Sprintf("the mirror's copy for batch %d is no state that the cluster has had "+
				"since the previous copy", synced.batch))
		}
		states = states[i:]
	}
	return problems
}

// startMirror starts a mirror that follows the cluster until the trial ends, and waits for its first copy.
func (c *trial) startMirror(ctx context.Context) error {
	out, err := os.Create(c.mirrorFile())
	if err != nil {
		return err
	}
	defer func() { _ = out.Close() }() // The process has its own copy of the descriptor.

	cmd := c.Command("pbft", "mirror", "--follow", mirrored)
	cmd.Stdout = out
	if c.mirror, err = c.Spawn(cluster.Clients, "mirror", cmd); err != nil {
		return err
	}

	_, err = c.awaitCopy(ctx, newStore().digest)
	return err
}

func (c *trial) mirrorFile() string { return c.Path("mirror.jsonl") }

// awaitCopy waits until the mirror's latest exact copy has the given digest.
func (c *trial) awaitCopy(ctx context.Context, digest uint64) (log copyLog, err error) {
	err = cluster.Poll(ctx, pollEvery, catchUpTimeout, func() (string, error) {
		text, err := os.ReadFile(c.mirrorFile())
		if err != nil {
			return "", err
		}
		if log, err = readCopyLog(text); err != nil {
			return "", err
		}

		if len(log.synced) == 0 {
			return "the mirror has no exact copy", c.mirror.Check()
		}
		if last := log.synced[len(log.synced)-1]; last.digest != digest {
			return fmt.Sprintf("the mirror's copy for batch %d differs from the cluster's state", last.batch), c.mirror.Check()
		}
		return "", nil
	})
	return log, err
}

// checkMirror checks that the mirror, if the case has one, reaches the state at the end of a complete dump, and that
// each of its exact copies on the way was a true state.
func (c *trial) checkMirror(ctx context.Context, dump []entry) {
	r := c.result
	if c.mirror == nil || len(dump) == 0 { // A missing dump is reported where it is taken.
		return
	}

	states := statesOf(dump)
	log, err := c.awaitCopy(ctx, states[len(states)-1])
	r.check(err)
	r.failures = append(r.failures, log.check(states)...)
}

// checkMirrorByReads checks that the mirror reaches the current values of a workload's keys. It needs no history.
func (c *trial) checkMirrorByReads(ctx context.Context, w workload) error {
	loader, err := c.startLoader()
	if err != nil {
		return err
	}

	s := newStore()
	for i := range w.keys {
		op, err := loader.Do(operation{Client: c.Client, Op: "get " + keyName(i), Read: true, Timeout: answerTimeout})
		if err != nil {
			return err
		}
		if !op.Known {
			return fmt.Errorf("%s: %s", op.Op, op.Error)
		}
		s.set(keyName(i), valueAfter(op))
	}

	_, err = c.awaitCopy(ctx, s.digest)
	return err
}
