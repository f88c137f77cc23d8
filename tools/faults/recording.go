//go:build linux

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// recorderProgram is the name of the program that records every operation. Its source is in the recorder directory.
const recorderProgram = "recorder"

// recorderSources lists the recorder's source files, relative to the root of the repository.
var recorderSources = []string{"tools/faults/recorder/main.go", "tools/faults/recorder/load.go"}

// operation records one operation as a client of the recorder saw it. Times are in nanoseconds since 1970.
type operation struct {
	Client string `json:"client"`
	Number uint64 `json:"number"`
	Op     string `json:"op"`
	Call   int64  `json:"call"`
	Return int64  `json:"return"`
	Known  bool   `json:"known"`  // Known is set if the operation was executed. Otherwise it may or may not have been.
	Read   bool   `json:"read"`   // Read is set if it was not ordered, so that it has no number and is in no dump.
	Gone   bool   `json:"gone"`   // Gone is set if it was executed but its result is no longer kept.
	Result string `json:"result"` // Result is valid only if Known is set.
	Error  string `json:"error"`  // Error says why the outcome is not known.
	Unsent bool   `json:"unsent"` // Unsent is set if it was never sent, and so will never be executed.
	Failed bool   `json:"failed"` // Failed is set if it should have been answered but was not.
}

// id returns the operation's ID in the format that dumps use.
func (o *operation) id() string { return fmt.Sprintf("%q, %d", o.Client, o.Number) }

// recording is a run of the recorder.
type recording struct {
	*program
	out string
}

const (
	recorderClients = 16
	// answerTimeout is the time after which an operation counts as failed.
	answerTimeout = 30 * time.Second
)

// startRecording starts the recorder with these flags.
func (c *cluster) startRecording(flags []string) (*recording, error) {
	out := filepath.Join(c.dir, "recorded.jsonl")
	flags = append(flags, args("-clients %d -timeout %v", recorderClients, answerTimeout)...)
	p, err := c.run(recorderProgram, append(flags, "-c", c.config(), "-o", out)...)
	return &recording{p, out}, err
}

// stop lets the clients finish their current operations and returns all records.
func (r *recording) stop(ctx context.Context) ([]operation, error) {
	_ = r.Signal(syscall.SIGTERM) // It may already have exited.
	return r.result(ctx, answerTimeout+10*time.Second)
}

// result waits for the recorder to exit and returns the operations that it recorded.
func (r *recording) result(ctx context.Context, limit time.Duration) ([]operation, error) {
	if err := r.end(ctx, limit); err != nil {
		return nil, err
	}
	return readRecording(r.out)
}

func readRecording(name string) ([]operation, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	var ops []operation
	for dec := json.NewDecoder(bufio.NewReader(file)); dec.More(); {
		var o operation
		if err := dec.Decode(&o); err != nil {
			return nil, fmt.Errorf("%s, operation %d: %w", name, len(ops), err)
		}
		ops = append(ops, o)
	}
	return ops, nil
}

// answers returns the times at which ordered operations were acknowledged, in order.
func answers(ops []operation) (at []int64) {
	for i := range ops {
		if ops[i].Known && !ops[i].Read {
			at = append(at, ops[i].Return)
		}
	}
	slices.Sort(at)
	return at
}

// longestGap returns the longest interval between from and to that contains none of the sorted times in at.
func longestGap(at []int64, from, to int64) (longest time.Duration) {
	last := from
	for _, t := range at {
		if t > from && t < to {
			longest, last = max(longest, time.Duration(t-last)), t
		}
	}
	return max(longest, time.Duration(to-last))
}

// longestWait returns the longest time between two replies to the same client.
func longestWait(ops []operation) (longest time.Duration) {
	byClient := map[string][]operation{}
	for _, o := range ops {
		byClient[o.Client] = append(byClient[o.Client], o)
	}
	for _, own := range byClient {
		at, begin := answers(own), own[0].Call
		for _, o := range own {
			begin = min(begin, o.Call)
		}
		for _, t := range at {
			longest, begin = max(longest, time.Duration(t-begin)), t
		}
	}
	return longest
}

// failures reports the operations that should have been answered but were not.
func failures(ops []operation) (problems []string) {
	var failed findings
	for i := range ops {
		if ops[i].Failed {
			failed.add("[%s] %s: %s", ops[i].id(), ops[i].Op, ops[i].Error)
		}
	}
	return failed.appendTo(nil, "operations failed")
}
