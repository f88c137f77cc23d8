package pbftkv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// LockOptions adjust a lock. The zero value has the defaults.
type LockOptions struct {
	// TTL is how long the lock outlasts a holder that has crashed. With the usual settings, the default is 35
	// seconds, and the minimum is 19.5.
	//
	// A faulty primary can make the key expire early by a margin of 2 × max_drift + view_change_timeout + 250 ms, which
	// the holder subtracts. The default is 22.75 seconds more than the margin, and the minimum 7.25 seconds more. The
	// two settings are those that [pbftclient.FromConfig] was given, and otherwise their defaults; see docs/kv.md#locks.
	TTL time.Duration

	// Counter is the key that counts the fencing numbers. The default is the lock's key followed by "/fence".
	Counter string
}

const (
	// The safe time is what the margin leaves of the time to live. A renewal has two thirds of it, and even the shortest
	// must leave room for a change of primary.
	defaultSafeTime = 22750 * time.Millisecond
	minSafeTime     = 7250 * time.Millisecond

	// These stand in for the settings if the client was not given a configuration.
	defaultMaxDrift          = 5 * time.Second
	defaultViewChangeTimeout = 2 * time.Second

	// releaseGrace is how long a caller whose context has ended still waits for a release.
	releaseGrace = 2 * time.Second
)

// lockTerms describe a lock, and send the operations of the recipe in docs/kv.md#locks.
type lockTerms struct {
	store   *Store
	client  privateapi.Locking
	line    *line
	key     string
	counter string
	ttl     time.Duration
	safe    time.Duration // safe is how long the key certainly lasts after a write was first sent.
}

// lockTerms applies the defaults to the options, and checks them.
func (s *Store) lockTerms(key string, o LockOptions) (lockTerms, error) {
	t := lockTerms{store: s, client: locking(s.client), key: key, counter: cmp.Or(o.Counter, key+"/fence")}
	margin := cmp.Or(t.client.ExpiryMargin, kvop.ExpiryMargin(defaultMaxDrift, defaultViewChangeTimeout))
	t.ttl = cmp.Or(o.TTL, margin+defaultSafeTime)
	t.safe = t.ttl - margin

	switch {
	case s.idempotencyKey != nil: // Two callers with one idempotency key would both be told that they have the lock.
		return t, invalid("a lock takes no idempotency key: use the Store from New, not the one from Once")
	case key == "" || len(key) > kvop.MaxExpiringKey:
		return t, invalid("the key of a lock must have 1 to %d bytes, got %d", kvop.MaxExpiringKey, len(key))
	case t.counter == key || len(t.counter) > kvop.MaxKey:
		return t, invalid("the counter of a lock must be another key of at most %d bytes", kvop.MaxKey)
	case t.ttl < margin+minSafeTime:
		return t, invalid("a lock's time to live must be at least %v, got %v: a faulty primary can shorten it by %v, "+
			"which is 2 * max_drift + view_change_timeout + 250 ms", margin+minSafeTime, t.ttl, margin)
	case t.ttl > kvop.MaxTTL:
		return t, invalid("a lock's time to live must be at most 100 years, got %v", t.ttl)
	}

	t.line = s.line(key)
	return t, nil
}

// locking returns what a lock needs from a client. One that is not ours, and embeds none of ours, has nothing to say.
func locking(c Client) privateapi.Locking {
	switch c := c.(type) {
	case private.Embedder[privateapi.Client]:
		return private.Of(c).Locking()
	case private.Embedder[privateapi.Session]:
		return private.Of(c).Locking()
	}
	return privateapi.Locking{
		Warn:    func(string) {},
		Trouble: func(time.Duration) string { return "the client gives no reason" },
	}
}

// holder reads the token of the current holder, which is nil if the lock is free. Every cluster that can have a lock
// answers this read, and no other does.
func (t *lockTerms) holder(ctx context.Context) ([]byte, error) {
	r, err := t.store.Atomic(ctx, nil, Get{Key: t.key})
	switch refused, isRefused := errors.AsType[*ApplicationError](err); {
	case needsLaterRules(err, Get{Key: t.key}):
		return nil, invalid("a lock needs rules_version %d or later: see docs/upgrade.md", rules.KVAtomicSince)
	case isRefused && !kvop.IsBatchFull([]byte(refused.Result)), errors.Is(err, pbftclient.ErrNotARead):
		return nil, invalid("%s", needsKV)
	case err != nil:
		return nil, err
	}

	if len(r.Values) == 0 {
		return nil, pbftclient.ErrResultGone
	}
	return r.Values[0], nil
}

// take creates the key, and returns the fencing number. It returns a *ConditionError if the key exists.
func (t *lockTerms) take(ctx context.Context, token string) (fence int64, err error) {
	free := []Condition{Absent(t.key)}
	count := Add{Key: t.counter, Amount: 1, FromFloor: true}
	r, err := t.store.Atomic(ctx, free, t.put(token), count)

	// Only the cluster's answer shows that it has no floor, and only for now, because its rules may be raised at any time.
	if needsLaterRules(err, t.put(token), count) {
		count.FromFloor = false
		r, err = t.store.Atomic(ctx, free, t.put(token), count)
	}

	if err != nil {
		return 0, nameSteps(err)
	}
	return r.Int(1)
}

// needsLaterRules reports whether err shows that the cluster's rules are too old for an operation with these steps.
func needsLaterRules(err error, steps ...Step) bool {
	refused, ok := errors.AsType[*ApplicationError](err)
	if !ok {
		return false
	}

	sent := kvop.Op{Verb: kvop.Atomic}
	for _, step := range steps {
		sent.Steps = append(sent.Steps, step.op())
	}
	return kvop.NeedsLaterRules(sent.Encode(), []byte(refused.Result))
}

// nameSteps makes a refusal say which key it is about. The caller has never seen the steps of a lock's operations.
func nameSteps(err error) error {
	if refused, ok := errors.AsType[*ApplicationError](err); ok {
		named := strings.Replace(refused.Result, fmt.Sprintf(phrase.Step, 0), "ERROR the lock's key", 1)
		wording := private.Of(refused)
		wording.Shown = strings.Replace(named, fmt.Sprintf(phrase.Step, 1), "ERROR the counter", 1)
		private.Set(refused, wording)
	}
	return err
}

// renew restarts the key's time to live. It returns a *ConditionError if the key does not hold the token.
func (t *lockTerms) renew(ctx context.Context, token string) error {
	_, err := t.store.Atomic(privateapi.AsRenewal(ctx), []Condition{HasValue(t.key, []byte(token))}, t.put(token))
	return nameSteps(err)
}

func (t *lockTerms) put(token string) Put { return Put{Key: t.key, Value: []byte(token), TTL: t.ttl} }

// release deletes the key. It returns a *ConditionError if the key does not hold the token. Unlike a renewal, it waits
// behind the holder's other writes, which would otherwise run while the next holder has the lock.
//
// The end of ctx only limits the wait. The write goes on for as long as it could be of use, or until the client closes.
func (t *lockTerms) release(ctx context.Context, token string) error {
	done := make(chan error, 1)
	go func() { done <- t.deleteInTurn(context.WithoutCancel(ctx), token) }()

	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}

	select {
	case err := <-done:
		return err
	case <-time.After(releaseGrace):
		return fmt.Errorf("pbftkv: the cluster has not confirmed the release of %q, which expires within %v: %w",
			t.key, t.ttl, ctx.Err())
	}
}

// deleteInTurn sends the write of release, and gives up once the key must have expired. It renews the key meanwhile,
// because the writes that are ahead of this one may take longer than the time to live.
func (t *lockTerms) deleteInTurn(ctx context.Context, token string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	expiry := time.AfterFunc(t.ttl, cancel)
	defer expiry.Stop()

	go func() {
		for wait.Sleep(ctx, t.safe/3) {
			if t.renew(ctx, token) == nil {
				expiry.Reset(t.ttl)
			}
		}
	}()

	_, err := t.store.Atomic(ctx, []Condition{HasValue(t.key, []byte(token))}, Delete{Key: t.key})
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("pbftkv: releasing %q: %w: %w", t.key, context.DeadlineExceeded, err)
	}
	return nameSteps(err)
}
