//go:build !quick

package liar_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
)

const (
	lockKey = "lock"
	// lockTTL outlasts a trial, so no machine is slow enough to lose a lock.
	lockTTL = 3 * time.Hour

	// refusedOp adds to a text, which kv refuses.
	refusedOp = `{"op":"atomic","steps":[{"op":"put","key":"text","value":"x"},{"op":"add","key":"text","amount":1}]}`

	// groupSize is the number of calls that a caller makes at once. It exceeds the number of groups or questions that
	// can be under way, so that some calls must share one.
	groupSize = 8
)

// storeKeys lists the keys that are read. They are few, so that gets repeat them. The first is never written.
var storeKeys = []string{"absent", "a", "b", "c"}

// A store is a client of kv, as its users call it.
type store interface {
	// add returns the sum. The idempotency key may be empty.
	add(ctx context.Context, key string, amount int64, idempotencyKey string) (int64, error)
	// get returns "" if the key is absent.
	get(ctx context.Context, key string) (string, error)
	// history returns the changes of a key as describeChange does, and "gap" and "end" for those items.
	history(ctx context.Context, key string) ([]string, error)
	// lock takes lockKey.
	lock(ctx context.Context) (token string, fence int64, unlock func() error, _ error)
	// isRefused sends refusedOp, and reports whether that has ended with the application's error.
	isRefused(ctx context.Context) (bool, error)
}

// A storeProgram uses a client's store in place of its calls for the register.
type storeProgram struct {
	program
	x     *trial
	reads atomic.Uint64
}

func (*storeProgram) feeds() []string { return nil }

func (p *storeProgram) use(ctx context.Context, _ int, random *rand.Rand) error {
	var calls []func() error
	for range []int{1, 1, 2, groupSize}[random.IntN(4)] {
		written := storeKeys[1+random.IntN(len(storeKeys)-1)]
		read := storeKeys[random.IntN(len(storeKeys))]
		twice := random.IntN(4) == 0
		calls = append(calls, func() error { return p.add(ctx, written, twice) }, func() error { return p.get(ctx, read) })
	}

	switch random.IntN(6) {
	case 0:
		calls = append(calls, func() error { return p.holdLock(ctx) })
	case 1:
		calls = append(calls, func() error { return p.beRefused(ctx) })
	case 2, 3, 4:
		key := storeKeys[random.IntN(len(storeKeys))]
		calls = append(calls, func() error { return p.history(ctx, key) })
	}

	errs := make([]error, len(calls))
	var calling sync.WaitGroup
	for i, call := range calls {
		calling.Go(func() { errs[i] = call() })
	}
	calling.Wait()
	return errors.Join(errs...)
}

func (p *storeProgram) read(ctx context.Context) error {
	return p.get(ctx, storeKeys[p.x.random("key", p.reads.Add(1)).IntN(len(storeKeys))])
}

// add makes an addition. If it is to be sent twice, it has an idempotency key.
func (p *storeProgram) add(ctx context.Context, key string, twice bool) error {
	amount := p.x.writes.Add(1) // This identifies the write in the log.
	idempotencyKeys := []string{""}
	if twice {
		name := fmt.Sprint("write ", amount)
		idempotencyKeys = []string{name, name}
	}

	for _, name := range idempotencyKeys {
		sum, err := p.store().add(ctx, key, amount, name)
		if err != nil {
			return fmt.Errorf("adding %d to %s: %w", amount, key, err)
		}
		p.x.books.noteSum(key, amount, sum)
	}
	return nil
}

func (p *storeProgram) get(ctx context.Context, key string) error {
	least := p.x.books.floor(key)
	text, err := p.store().get(ctx, key)
	if err != nil {
		return fmt.Errorf("getting %s: %w", key, err)
	}

	value, _ := strconv.ParseInt(text, 10, 64)
	if (value == 0 && text != "") || value < least {
		return falsehood("a get of %s has returned %.80q, want at least %d", key, text, least)
	}
	p.x.books.noteValue(key, value)
	return nil
}

// holdLock makes an addition while it holds the lock.
func (p *storeProgram) holdLock(ctx context.Context) error {
	token, fence, unlock, err := p.store().lock(ctx)
	if err != nil {
		return fmt.Errorf("taking the lock: %w", err)
	}

	err = p.x.books.hold(token, fence, func() error { return p.add(ctx, storeKeys[1], false) })
	if err != nil {
		return err
	}
	if err := unlock(); err != nil {
		return fmt.Errorf("releasing the lock: %w", err)
	}
	return nil
}

func (p *storeProgram) beRefused(ctx context.Context) error {
	refused, err := p.store().isRefused(ctx)
	switch {
	case refused:
		return nil
	case err != nil:
		return fmt.Errorf("a write that kv refuses: %w", err)
	}
	return falsehood("a write that kv refuses has succeeded")
}

// A goStore is the store of the Go client.
type goStore struct {
	*pbftkv.Store
	client *pbftclient.Client
}

func (p *goProgram) store() store { return goStore{Store: pbftkv.New(p.c), client: p.c} }

func (s goStore) add(ctx context.Context, key string, amount int64, idempotencyKey string) (int64, error) {
	if idempotencyKey != "" {
		return s.Once(idempotencyKey).Add(ctx, key, amount)
	}
	return s.Add(ctx, key, amount)
}

func (s goStore) get(ctx context.Context, key string) (string, error) {
	value, _, err := s.Get(ctx, key)
	return string(value), err
}

func (s goStore) lock(ctx context.Context) (token string, fence int64, unlock func() error, _ error) {
	l, err := s.Lock(ctx, lockKey, pbftkv.LockOptions{TTL: lockTTL})
	if err != nil {
		return "", 0, nil, err
	}
	return l.Token(), l.Fence(), func() error { return l.Unlock(ctx) }, nil
}

func (s goStore) isRefused(ctx context.Context) (bool, error) {
	_, err := s.Atomic(ctx, nil, pbftkv.Put{Key: "text", Value: []byte("x")}, pbftkv.Add{Key: "text", Amount: 1})
	_, refused := errors.AsType[*pbftkv.ApplicationError](err)
	return refused, err
}
