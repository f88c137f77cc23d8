package command

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// etcdStore is the store of the application etcd.
type etcdStore struct{ storeAccess }

// execute returns the response to an operation.
func (s etcdStore) execute(ctx context.Context, o *op.Op) (*op.Response, error) {
	for {
		encoded, err := s.result(ctx, o.Encode())
		if err != nil {
			return nil, err
		}
		r, err := op.DecodeResult(encoded)
		if err != nil {
			return nil, err
		}

		switch {
		case r.Error == op.OK:
			return &r.Response, nil
		case r.Error == op.ErrAgain && !s.o.numberGiven && s.o.key == "":
			// The batch had no time left, so nothing has changed. A number or a key would only bring the same result again.
		default:
			return nil, coded{error: r.Error, code: exitApplication}
		}
	}
}

// scan passes the pairs of a range to each, a page at a time. All pages are as of one revision.
func (s etcdStore) scan(ctx context.Context, q op.Request, each func([]op.Pair) error) error {
	for page := (&op.Op{Kind: op.KindRequest, Request: q}); page != nil; {
		r, err := s.execute(ctx, page)
		if err != nil {
			return err
		}
		if err := each(r.Pairs); err != nil {
			return err
		}
		page = r.NextPage(&page.Request)
	}
	return nil
}

func (s etcdStore) get(ctx context.Context, key string) (value []byte, found bool, err error) {
	err = s.scan(ctx, op.Request{Kind: op.Range, Span: op.Span{Key: []byte(key)}}, func(pairs []op.Pair) error {
		if len(pairs) > 0 {
			value = pairs[0].Value
			found = true
		}
		return nil
	})
	return value, found, err
}

func (s etcdStore) put(ctx context.Context, key string, value []byte, ttl time.Duration) error {
	if ttl != 0 {
		return cli.Misused(errors.New(`--ttl needs the application kv; with etcd, use "etcdctl put --lease"`))
	}

	q := op.Request{Kind: op.Put, Span: op.Span{Key: []byte(key)}, Value: value}
	_, err := s.execute(ctx, &op.Op{Kind: op.KindRequest, Request: q})
	return err
}

func (s etcdStore) delete(ctx context.Context, key string, isPrefix bool) (int64, error) {
	q := op.Request{Kind: op.Delete, Span: op.Span{Key: []byte(key)}}
	if isPrefix {
		q.Span = prefixSpan(key)
	}

	r, err := s.execute(ctx, &op.Op{Kind: op.KindRequest, Request: q})
	if err != nil {
		return 0, err
	}
	return r.Deleted, nil
}

func (s etcdStore) list(ctx context.Context, q selection, each func([]pbftkv.Entry) error) error {
	span := prefixSpan(q.prefix)
	if q.after != "" && q.after >= q.prefix {
		span.Key = []byte(q.after + "\x00")
	}

	request := op.Request{Kind: op.Range, Span: span, KeysOnly: !q.values, Limit: int64(q.limit)}
	return s.scan(ctx, request, func(pairs []op.Pair) error {
		page := make([]pbftkv.Entry, len(pairs))
		for i := range pairs {
			page[i] = pbftkv.Entry{Key: string(pairs[i].Key), Value: pairs[i].Value}
		}
		return each(page)
	})
}

// prefixSpan returns the keys that begin with prefix. In etcd's notation, a zero byte stands for a missing bound.
func prefixSpan(prefix string) op.Span {
	span := op.Span{Key: []byte(prefix), End: statemachine.PrefixEnd([]byte(prefix))}
	if prefix == "" {
		span.Key = []byte{0}
	}
	if span.End == nil {
		span.End = []byte{0}
	}
	return span
}

// etcdFailure returns the error in the result of a raw operation, or nil if there is none or the cluster does not run
// etcd.
func (c *cluster) etcdFailure(result []byte) error {
	if c.cfg == nil || c.cfg.StateMachine != "etcd" {
		return nil
	}
	if r, err := op.DecodeResult(result); err == nil && r.Error != op.OK {
		return coded{
			error: fmt.Errorf("the application etcd has ignored the operation: %w", r.Error),
			code:  exitApplication,
		}
	}
	return nil
}
