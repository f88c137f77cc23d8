//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

type operation = cluster.Operation

// idOf returns what identifies an operation in a dump. That is its client and number, unless it has an idempotency key.
// Any of its attempts may then have been executed, so its text, which is unique, identifies it.
func idOf(o operation) string {
	if o.Key != "" {
		return strconv.Quote(o.Op)
	}
	return fmt.Sprintf("%q, %d", o.Client, o.Number)
}

const (
	recordingClients = 16
	// The first of those clients rely on numbers. The others name their writes.
	numberingClients = 4
	// answerTimeout is the time after which an operation counts as failed.
	answerTimeout = 30 * time.Second
)

// A workload describes the load of the cases that check every single operation. Its clients use the client library to
// work on a few keys of the key-value store, each with its own connections and one operation in flight.
type workload struct {
	seed  uint64
	ops   int64 // ops is the total number of operations. Zero means that the load runs until it is stopped.
	keys  int
	think time.Duration // think is the mean pause of a client between two operations.
	hasty float64       // hasty is the fraction of the calls that are abandoned early, whatever their outcome.
}

// A recording is a run of a workload.
type recording struct {
	workload
	loader  *cluster.Loader
	left    atomic.Int64 // left is the number of operations that may still be started.
	clients sync.WaitGroup
	records [recordingClients][]operation
}

func (c *trial) startLoader() (*cluster.Loader, error) {
	return c.StartLoader(c.Programs["loader"], c.Path("pbft.yaml"), c.Path(c.Client+".pem"))
}

func (c *trial) startRecording(w workload) (r *recording, err error) {
	r = &recording{workload: w}
	if r.loader, err = c.startLoader(); err != nil {
		return nil, err
	}
	r.left.Store(cmp.Or(w.ops, math.MaxInt64))
	for i := range recordingClients {
		r.clients.Go(func() { r.runClient(i, fmt.Sprintf("%s/%d", c.Client, i)) })
	}
	return r, nil
}

func (r *recording) runClient(index int, id string) {
	random := rand.New(rand.NewPCG(r.seed, uint64(index)))
	seen := make([]value, r.keys) // seen holds the last value that the client saw for each key.
	for r.left.Add(-1) >= 0 {
		key := random.IntN(r.keys)
		giveUp := random.Float64() < r.hasty
		// Each value is written only once, so a value identifies the operation that wrote it.
		fresh := fmt.Sprintf("%d.%d.%d", index, r.seed%1_000_000_000_000, len(r.records[index]))
		op := operation{Connection: index, Client: id, Op: draw(random, key, seen[key], fresh), Timeout: answerTimeout}
		switch {
		case index < numberingClients:
			op.Read = strings.HasPrefix(op.Op, "get") && random.IntN(2) == 0
			op.Try = true
		case strings.HasPrefix(op.Op, "get"):
			op.Read = true
			giveUp = false
		case strings.HasSuffix(op.Op, " "+fresh): // The text of a delete is not unique, so the ledger needs its number.
			op.Key = fresh
		}
		if giveUp {
			op.Timeout = 1 + time.Duration(random.ExpFloat64()*float64(5*time.Millisecond))
		}

		op, err := r.loader.Do(op)
		if err == nil && giveUp && op.Key != "" && !op.Failed {
			op, err = r.repeat(op)
			giveUp = false
		}
		if err != nil {
			return // result reports why the loader has ended.
		}

		op.Failed = op.Failed || (!op.Known && !giveUp)
		if op.Failed {
			r.left.Store(0)
		} else if op.Known && !op.Gone {
			seen[key] = valueAfter(op)
		}
		r.records[index] = append(r.records[index], op)
		time.Sleep(time.Duration(min(random.ExpFloat64(), 10) * float64(r.think)))
	}
}

// repeat makes a call with an idempotency key again, from another instance of the library, as a caller would after a
// crash. The outcome covers both calls.
func (r *recording) repeat(first operation) (operation, error) {
	second, err := r.loader.Do(operation{
		Connection: recordingClients, Client: first.Client + "-again", Key: first.Key, Op: first.Op, Timeout: answerTimeout,
	})
	second.Client = first.Client
	second.Call = first.Call

	if first.Known && second.Known && first.Result != second.Result {
		second.Failed = true
		second.Error = fmt.Sprintf("the result was %q, but that of the repeat is %q", first.Result, second.Result)
	}
	return second, err
}

func keyName(i int) string { return mirrored + strconv.Itoa(i) }

// draw returns a random operation on a key. A compare-and-swap expects the value that the client saw last.
func draw(random *rand.Rand, key int, seen value, fresh string) string {
	switch x := random.IntN(100); {
	case x < 35:
		return fmt.Sprintf("put %s %s", keyName(key), fresh)
	case x < 70 && seen != "":
		return fmt.Sprintf("cas %s %s %s", keyName(key), seen, fresh)
	case x < 95:
		return "get " + keyName(key)
	}
	return "delete " + keyName(key)
}

// valueAfter returns the value that the result of an operation implies for its key.
func valueAfter(op operation) value {
	switch {
	case op.Result == notFound || strings.HasPrefix(op.Op, "delete"):
		return ""
	case op.Result == "OK":
		return value(op.Op[strings.LastIndexByte(op.Op, ' ')+1:])
	}
	return value(strings.TrimPrefix(op.Result, "MISMATCH "))
}

// stop lets the clients finish their current operations and returns all records.
func (r *recording) stop(ctx context.Context) ([]operation, error) {
	r.left.Store(0)
	ctx, cancel := context.WithTimeout(ctx, answerTimeout+10*time.Second)
	defer cancel()
	return r.result(ctx)
}

// result waits for the clients to finish, or until ctx ends, and returns the operations that they recorded.
func (r *recording) result(ctx context.Context) ([]operation, error) {
	defer r.loader.Kill()
	defer context.AfterFunc(ctx, r.loader.Kill)()
	r.clients.Wait()
	return slices.Concat(r.records[:]...), cmp.Or(context.Cause(ctx), r.loader.Check())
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
			longest = max(longest, time.Duration(t-last))
			last = t
		}
	}
	return max(longest, time.Duration(to-last))
}

// longestWait returns the longest time between two replies to the same client. Each client's operations are in order.
func longestWait(ops []operation) (longest time.Duration) {
	waitingSince := map[string]int64{}
	for _, o := range ops {
		since := cmp.Or(waitingSince[o.Client], o.Call)
		if o.Known {
			longest = max(longest, time.Duration(o.Return-since))
			since = o.Return
		}
		waitingSince[o.Client] = since
	}
	return longest
}

// failures reports the operations that should have been answered but were not.
func failures(ops []operation) (problems []string) {
	var failed findings
	for i := range ops {
		if ops[i].Failed {
			failed.add("[%s] %s: %s", idOf(ops[i]), ops[i].Op, ops[i].Error)
		}
	}
	return failed.appendTo(nil, "operations failed")
}
