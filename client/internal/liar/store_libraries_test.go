//go:build linux && !quick

package liar_test

import (
	"context"
	"strconv"
	"strings"
)

// A libraryStore is the store of the library for Python or TypeScript.
type libraryStore struct{ *loader }

func (p *libraryProgram) store() store { return libraryStore{p.loader} }

func (s libraryStore) add(ctx context.Context, key string, amount int64, idempotencyKey string) (int64, error) {
	r, err := s.do(ctx, operation{Action: "add", Op: key, Number: uint64(amount), Key: idempotencyKey}, nil)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(r.Result, 10, 64)
}

func (s libraryStore) get(ctx context.Context, key string) (string, error) {
	r, err := s.do(ctx, operation{Action: "get", Op: key}, nil)
	return r.Result, err
}

func (s libraryStore) history(ctx context.Context, key string) ([]string, error) {
	r, err := s.do(ctx, operation{Action: "history", Op: key}, nil)
	return strings.Split(r.Result, "\n"), err
}

func (s libraryStore) lock(ctx context.Context) (token string, fence int64, unlock func() error, _ error) {
	r, err := s.do(ctx, operation{Action: "lock", Op: lockKey, Number: uint64(lockTTL.Seconds())}, nil)
	unlock = func() error {
		_, err := s.do(ctx, operation{Action: "unlock", Op: r.Result}, nil)
		return err
	}
	return r.Result, int64(r.Number), unlock, err
}

func (s libraryStore) isRefused(ctx context.Context) (bool, error) {
	r, err := s.do(ctx, operation{Action: "check", Op: refusedOp}, nil)
	return strings.HasPrefix(r.Error, "ApplicationError:"), err
}
