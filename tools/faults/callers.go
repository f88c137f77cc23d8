//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A callerKind is one way of using the cluster.
type callerKind struct {
	name    string
	reads   bool // reads gives the caller a key that may only read, so that it cannot have its reads ordered.
	noKeys  bool // noKeys is set if the caller needs a cluster without keys.
	connect func(ctx context.Context, c *trial) (sender, error)
}

// errRefused marks an error of the Go client that repeating the call would not cure.
var errRefused = errors.New("refused")

// A sender performs an operation with the key of its caller. If it talks to a single replica, that is the given backup.
type sender func(ctx context.Context, backup int, op operation) (result string, err error)

var (
	goWriter   = callerKind{name: "go", connect: connectGo}
	goReader   = callerKind{name: "go-reader", reads: true, connect: connectGo}
	jsonWriter = callerKind{name: "json", connect: connectSigned}
	jsonReader = callerKind{name: "json-reader", reads: true, connect: connectPlain}

	// These two write without a number. A signature covers the number, so with keys they need a proxy.
	proxyWriter   = callerKind{name: "proxy", connect: connectProxy}
	keylessWriter = callerKind{name: "keyless", noKeys: true, connect: connectPlain}

	allWriters = []callerKind{goWriter, jsonWriter, proxyWriter}
)

// usualKey returns the idempotency key of a caller's write. Every fourth write has none, and relies on its number.
func usualKey(op operation) string {
	if op.Number%4 == 0 {
		return ""
	}
	return op.Op
}

// A caller has one operation in flight. All callers share one key of the store, so that a stale read would show.
type caller struct {
	callerKind
	id    string // id is the client id.
	send  sender
	calls uint64
}

// connectCallers grants each caller a key of its own, and starts the processes that it needs.
func (c *trial) connectCallers(ctx context.Context, kinds []callerKind) (all []*caller, err error) {
	for _, kind := range kinds {
		rights := "read,submit"
		if kind.reads {
			rights = "read"
		}
		if err := c.Grant(ctx, kind.name, "--rights", rights); err != nil {
			return nil, err
		}
		if err := c.waitForAgreement(ctx); err != nil {
			return nil, err
		}

		send, err := kind.connect(ctx, c)
		if err != nil {
			return nil, err
		}
		all = append(all, &caller{callerKind: kind, id: kind.name, send: send})
	}
	return all, nil
}

// next performs the caller's next operation, and returns it with its outcome.
func (c *caller) next(ctx context.Context, backup int) operation {
	c.calls++
	op := operation{Client: c.id, Number: c.calls, Read: c.reads, Op: "get " + mirrored, Timeout: probeTimeout}
	if !c.reads {
		op.Op = fmt.Sprintf("put %s %s-%d", mirrored, c.name, c.calls)
		op.Key = usualKey(op)
	}

	op.Call = time.Now().UnixNano()
	result, err := c.send(ctx, backup, op)
	op.Return = time.Now().UnixNano()

	op.Result = result
	op.Known = err == nil
	op.Failed = err != nil
	op.Error = fmt.Sprint(err)
	return op
}

// runCallers returns the operations that each caller performs for as long as more returns true, and at least one.
func runCallers(ctx context.Context, callers []*caller, backup int, more func() bool) [][]operation {
	ops := make([][]operation, len(callers))
	var wg sync.WaitGroup
	for i, c := range callers {
		wg.Go(func() {
			for again := true; again; again = cluster.Sleep(ctx, thinkTime) == nil && more() {
				ops[i] = append(ops[i], c.next(ctx, backup))
			}
		})
	}

	wg.Wait()
	return ops
}

func connectGo(_ context.Context, c *trial) (sender, error) {
	loader, err := c.startLoader()
	if err != nil {
		return nil, err
	}

	return func(_ context.Context, _ int, op operation) (string, error) {
		op.Number = 0 // The library chooses it.
		op, err := loader.Do(op)
		switch {
		case err != nil || op.Known:
			return op.Result, err
		case op.Failed:
			return "", fmt.Errorf("%w: %s", errRefused, op.Error)
		}
		return "", errors.New(op.Error)
	}, nil
}

// connectSigned returns a sender that numbers and signs its writes, and never turns to another replica.
func connectSigned(_ context.Context, c *trial) (sender, error) {
	p, err := c.newProbe(0)
	if err != nil {
		return nil, err
	}
	p.sticky = true

	var s signer
	return func(ctx context.Context, backup int, op operation) (string, error) {
		s.replica = backup
		return p.submit(ctx, &s, op)
	}, nil
}

func connectPlain(_ context.Context, c *trial) (sender, error) {
	p, err := c.newProbe(0)
	if err != nil {
		return nil, err
	}

	return func(ctx context.Context, backup int, op operation) (string, error) {
		return c.postPlain(ctx, p.replicas[backup], op)
	}, nil
}

func connectProxy(ctx context.Context, c *trial) (sender, error) {
	// Without an emulator, the address must be one that is reserved for this cluster.
	proxy := cluster.Caller{From: cluster.Clients, Endpoint: c.Endpoint(c.Replicas)}
	if c.Emulated {
		proxy.Endpoint = fmt.Sprint("127.0.0.1:", cluster.Port)
	}

	serve := c.AsClient("serve", "--listen", proxy.Endpoint, "--allow-anonymous")
	if _, err := c.Spawn(cluster.Clients, "proxy", serve); err != nil {
		return nil, err
	}
	if err := c.Await(ctx, func() error { return c.Call(ctx, proxy, "/readyz", nil, new(string)) }); err != nil {
		return nil, err
	}

	return func(ctx context.Context, _ int, op operation) (string, error) { return c.postPlain(ctx, proxy, op) }, nil
}

// postPlain sends an operation as curl would: once, and without a client id, a number or a signature.
func (c *trial) postPlain(ctx context.Context, to cluster.Caller, op operation) (string, error) {
	path := "/v1/submit"
	if op.Read {
		path = "/v1/read"
	}
	fields := map[string]any{"op": []byte(op.Op)}
	if op.Key != "" {
		fields["idempotency_key"] = op.Key
	}
	body, _ := json.Marshal(fields) // Marshalling these values cannot fail.

	var answer struct {
		Status string
		Result []byte
	}
	err := c.Call(ctx, to, path, body, &answer)

	// An operation that the application has refused was executed, and has a result like any other.
	if failure, ok := errors.AsType[*cluster.HTTPError](err); ok {
		if json.Unmarshal(failure.Body, &answer) == nil && answer.Status == "REFUSED" {
			err = nil
		}
	}
	return string(answer.Result), err
}
