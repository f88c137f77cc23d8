//go:build linux

package main

import (
	"context"
	"errors"
	"slices"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// dialEtcd returns a caller that uses etcd's Go client.
func (l *targetLoad) dialEtcd(ctx context.Context) (caller, error) {
	client, err := connect(l.Certificate, l.Endpoint)
	if err != nil {
		return nil, err
	}

	put := func(ctx context.Context, key, value string) error {
		_, err := client.Put(ctx, key, value)
		return err
	}
	get := func(ctx context.Context, key, _ string) error {
		r, err := client.Get(ctx, key) // Reads are linearizable by default.
		if err == nil && len(r.Kvs) == 0 {
			return errNoValue
		}
		return err
	}

	putAll := func(ctx context.Context, first, value string) error {
		var steps []clientv3.Op
		for _, key := range l.keysFrom(first) {
			steps = append(steps, clientv3.OpPut(key, value))
		}
		_, err := client.Txn(ctx).Then(steps...).Commit()
		return err
	}
	list := func(ctx context.Context, key, _ string) error {
		r, err := client.Get(ctx, l.prefixOf(key), clientv3.WithPrefix())
		if err != nil {
			return err
		}
		return l.checkEntries(len(r.Kvs))
	}

	history := func(ctx context.Context, key, _ string) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		r := <-client.Watch(ctx, key, clientv3.WithRev(1))
		if len(r.Events) == 0 {
			return errors.Join(errNoValue, r.Err())
		}
		return l.checkValue(string(r.Events[0].Kv.Value))
	}

	switch {
	case l.History:
		return history, nil
	case l.Steps > 0:
		return putAll, nil
	case l.Entries > 0:
		return list, nil
	case l.Reads:
		return get, nil
	case l.Counter:
		return func(ctx context.Context, _, _ string) error { return increment(ctx, client) }, nil
	case l.Watched:
		return l.watched(ctx, put)
	}
	return put, nil
}

// increment adds 1 to the counter. An attempt that loses gets the current value with its answer, which saves a read.
func increment(ctx context.Context, client *clientv3.Client) error {
	current, err := client.Get(ctx, counterKey)
	if err != nil {
		return err
	}

	for found := current.Kvs; ; {
		var count, revision int64
		if len(found) > 0 {
			count, _ = strconv.ParseInt(string(found[0].Value), 10, 64) // Only this function writes the key.
			revision = found[0].ModRevision
		}

		r, err := client.Txn(ctx).
			If(clientv3.Compare(clientv3.ModRevision(counterKey), "=", revision)).
			Then(clientv3.OpPut(counterKey, strconv.FormatInt(count+1, 10))).
			Else(clientv3.OpGet(counterKey)).
			Commit()
		if err != nil || r.Succeeded {
			return err
		}
		found = r.Responses[0].GetResponseRange().Kvs
	}
}

// watched watches all keys on a separate connection. The caller that it returns is done as soon as the event of its put
// has arrived, even before the reply.
func (t *target) watched(ctx context.Context, put caller) (caller, error) {
	client, err := connect(t.Certificate, t.Endpoint)
	if err != nil {
		return nil, err
	}
	events := client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	created := <-events

	return func(ctx context.Context, key, value string) error {
		failed := make(chan error, 1)
		go func() {
			if err := put(ctx, key, value); err != nil {
				failed <- err
			}
		}()

		for {
			select {
			case err := <-failed:
				return err
			case r, open := <-events:
				if !open || r.Canceled {
					return errors.Join(errors.New("the watch has ended"), r.Err())
				}
				if slices.ContainsFunc(r.Events, func(e *clientv3.Event) bool { return string(e.Kv.Key) == key }) {
					return nil
				}
			}
		}
	}, created.Err()
}
