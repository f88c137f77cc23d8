//go:build ignore

// Command recorder generates the load for the cases that check every single operation. Its clients use the client
// library to work on a few keys of the key-value store, each with one operation in flight. It writes each operation,
// with its result and times, as a line of JSON (see the type operation). With -load, it instead stores many keys
// concurrently and records nothing.
//
// The recorder imports the client library from the main module, so a build constraint excludes it from the tools
// module. To build it, pass the names of its files to go build in the root of the repository.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
)

var (
	file    = flag.String("c", "pbft.yaml", "configuration `FILE`")
	out     = flag.String("o", "", "write the recorded history to `FILE`")
	seed    = flag.Uint64("seed", 1, "random seed for the operations and pauses")
	clients = flag.Int("clients", 16, "number of clients")
	keys    = flag.Int("keys", 4, "number of keys")
	ops     = flag.Int64("ops", 2000, "total number of operations; SIGTERM ends the run earlier")
	think   = flag.Duration("think", 10*time.Millisecond, "mean pause of a client between two operations")
	timeout = flag.Duration("timeout", 30*time.Second, "time after which an unanswered operation counts as failed")
	hasty   = flag.Float64("hasty", 0, "fraction of the operations that are abandoned early, whatever their outcome")
	keyFile = flag.String("key", "", "`FILE` with the clients' private key")
	toLoad  = flag.Int("load", 0, "store this many keys, with the names that pbft bench uses, and exit")
	size    = flag.Int("size", 100, "size of each put with -load, in bytes")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "recorder:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	c, err := config.Load(*file)
	if err != nil {
		return err
	}
	if *toLoad > 0 {
		return load(ctx, c)
	}
	to, err := os.Create(*out)
	if err != nil {
		return err
	}
	r := &recorder{began: time.Now(), w: bufio.NewWriter(to)}
	all := make([]*client, *clients)
	for i := range all {
		if all[i], err = r.client(c, i); err != nil {
			return err
		}
	}
	var wg sync.WaitGroup
	for _, k := range all {
		wg.Go(func() { k.run(ctx) })
	}
	wg.Wait()
	for _, k := range all {
		_ = k.c.Close()
	}
	return errors.Join(r.w.Flush(), to.Close())
}

// operation records one operation as its client saw it. Times are in nanoseconds since 1970, and come from a monotonic
// clock.
type operation struct {
	Client string `json:"client"`
	Number uint64 `json:"number"`
	Op     string `json:"op"`
	Call   int64  `json:"call"`
	Return int64  `json:"return"`           // Return is when the client got an answer or gave up.
	Known  bool   `json:"known"`            // Known is set if the operation is known to have been executed.
	Read   bool   `json:"read,omitempty"`   // Read is set if it was answered without being ordered.
	Gone   bool   `json:"gone,omitempty"`   // Gone is set if it was executed but its result is no longer kept.
	Result string `json:"result,omitempty"` // Result is valid only if Known is set.
	Error  string `json:"error,omitempty"`  // Error says why the outcome is not known.
	Unsent bool   `json:"unsent,omitempty"` // Unsent is set if it was never sent, and so will never be executed.
	Failed bool   `json:"failed,omitempty"` // Failed is set if it got no answer and was not abandoned on purpose.
}

// recorder collects the operations of all clients.
type recorder struct {
	began time.Time
	asked atomic.Int64 // asked counts the operations that have been started.

	mu sync.Mutex
	w  *bufio.Writer
}

func (r *recorder) now() int64 { return r.began.UnixNano() + int64(time.Since(r.began)) }

func (r *recorder) note(op *operation) {
	b, _ := json.Marshal(op) // Marshalling these fields cannot fail.
	r.mu.Lock()
	defer r.mu.Unlock()
	_, _ = r.w.Write(append(b, '\n')) // Flush will return any error.
}

// client is a recording client with its own connections.
type client struct {
	r      *recorder
	c      *pbftclient.Client
	random *rand.Rand
	seen   []string // seen holds the last value that the client saw for each key.
	count  int
}

func (r *recorder) client(c *config.Config, index int) (*client, error) {
	o := pbftclient.FromConfig(c)
	o.ClientID = fmt.Sprintf("recorder-%d", index) // The ID is the same in every run.
	if *keyFile != "" {
		var name string
		var err error
		if o.Key, name, err = pbftclient.ReadKey(*keyFile); err != nil {
			return nil, err
		}
		o.ClientID = fmt.Sprintf("%s/%d", name, index)
	}
	k := &client{r: r, random: rand.New(rand.NewPCG(*seed, uint64(index))), seen: make([]string, *keys)}
	var err error
	k.c, err = pbftclient.New(o)
	return k, err
}

func (k *client) run(ctx context.Context) {
	for ctx.Err() == nil && k.r.asked.Add(1) <= *ops {
		key := k.random.IntN(*keys)
		op := &operation{Client: k.c.ID(), Op: k.draw(key)}
		k.order(op)
		k.learn(key, op)
		k.r.note(op)
		if op.Failed {
			k.r.asked.Store(*ops) // This stops all clients.
		}
		pause := time.Duration(min(k.random.ExpFloat64(), 10) * float64(*think))
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// draw returns a random operation on the key. Each value is written only once, so a value identifies the operation that
// wrote it.
func (k *client) draw(key int) string {
	k.count++
	value := fmt.Sprintf("%s.%d.%d", strings.TrimLeft(k.c.ID(), "recorder-admin/"), *seed%1_000_000, k.count)
	switch x := k.random.IntN(100); {
	case x < 35:
		return fmt.Sprintf("put key%d %s", key, value)
	case x < 60:
		return fmt.Sprintf("get key%d", key)
	case x < 95 && k.seen[key] != "":
		return fmt.Sprintf("cas key%d %s %s", key, k.seen[key], value)
	case x < 95:
		return fmt.Sprintf("get key%d", key)
	default:
		return fmt.Sprintf("delete key%d", key)
	}
}

// learn records the current value of a key, for the next cas.
func (k *client) learn(key int, op *operation) {
	if !op.Known || op.Gone {
		return
	}
	words := strings.Fields(op.Op)
	switch {
	case words[0] == "put", words[0] == "cas" && op.Result == "OK":
		k.seen[key] = words[len(words)-1]
	case words[0] == "cas":
		k.seen[key], _ = strings.CutPrefix(op.Result, "MISMATCH ")
	case words[0] == "get":
		k.seen[key] = op.Result
	}
	if op.Result == "NOT_FOUND" || words[0] == "delete" {
		k.seen[key] = ""
	}
}

// order submits an operation and records its outcome.
func (k *client) order(op *operation) {
	limit, giveUp := *timeout, k.random.Float64() < *hasty
	if giveUp {
		limit = time.Duration(k.random.ExpFloat64() * float64(5*time.Millisecond))
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	op.Call = k.r.now()
	if strings.HasPrefix(op.Op, "get") && k.random.IntN(2) == 0 {
		if result, ok, _ := k.c.TryRead(ctx, []byte(op.Op)); ok {
			op.Return, op.Known, op.Read, op.Result = k.r.now(), true, true, string(result.Value)
			return
		}
	}
	result, err := k.c.Submit(ctx, []byte(op.Op))
	op.Return = k.r.now()
	var unknown *pbftclient.UnknownError
	switch {
	case err == nil:
		op.Known, op.Number, op.Gone, op.Result = true, result.Number, result.Gone, string(result.Value)
		return
	case errors.As(err, &unknown):
		op.Number = unknown.Number
	case errors.Is(err, pbftclient.ErrNotSent):
		op.Unsent = true
	default: // This should not happen, because these clients break no rules.
		giveUp = false
	}
	op.Error, op.Failed = err.Error(), !giveUp
}
