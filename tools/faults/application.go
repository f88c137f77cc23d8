//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// connectApplication returns writers and readers that use the cluster as the manual teaches: through the Go client and
// through a proxy, with an idempotency key for every write. A bare case has none.
func (c *trial) connectApplication(ctx context.Context) (callers []*caller, err error) {
	if c.f.bare {
		return nil, nil
	}

	for _, kind := range []callerKind{goWriter, proxyWriter} {
		send, err := kind.connect(ctx, c)
		if err != nil {
			return nil, err
		}

		id := c.Client + "/" + kind.name
		reader := callerKind{name: kind.name + "-reader", reads: true}
		callers = append(callers,
			&caller{callerKind: kind, id: id, send: repeating(send)},
			&caller{callerKind: reader, id: id, send: send})
	}
	return callers, nil
}

// startCallers keeps the callers busy until stop is called, which returns their operations.
func startCallers(ctx context.Context, callers []*caller) (stop func() []operation) {
	var stopped atomic.Bool
	done := make(chan [][]operation)
	go func() { done <- runCallers(ctx, callers, 0, func() bool { return !stopped.Load() }) }()

	return func() []operation {
		stopped.Store(true)
		return slices.Concat(<-done...)
	}
}

// repeating returns a sender that names each write, and repeats the call until it gets an answer. It gives up on a call
// sooner than most pauses end, so that several attempts of one write are under way when the cluster recovers.
func repeating(send sender) sender {
	const patience = attemptTimeout / 4

	return func(ctx context.Context, backup int, op operation) (string, error) {
		op.Key = op.Op
		op.Timeout = patience
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()

		for {
			attempt, end := context.WithTimeout(ctx, op.Timeout)
			result, err := send(attempt, backup, op)
			again := transient(attempt, err) && !errors.Is(err, errRefused)
			end()

			if err == nil || !again {
				return result, err
			}
			if cluster.Sleep(ctx, retryAfter) != nil {
				return "", fmt.Errorf("not answered within %v; the last error was: %w", probeTimeout, err)
			}
			op.Timeout *= 2 // A slow host must not make every attempt time out.
		}
	}
}
