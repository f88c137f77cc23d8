package pbft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// These are the results of the kv state machine, or their prefixes.
const (
	kvOK       = "OK"
	kvMore     = "MORE"
	kvNotFound = "NOT_FOUND"
	kvMismatch = "MISMATCH "
	kvError    = "ERROR "
	kvTooMuch  = kvError + "the values of this batch have " // the only error that a get of a valid key can return
)

// isError reports whether an application's result is an error, which by convention starts with ERROR. A get needs
// special treatment, because its result is a stored value, which may itself start with ERROR.
func (c *cluster) isError(op, result []byte) bool {
	// A program may call an operation "get" too, but no call that succeeds has a result that looks like an error.
	if c.runsPrograms() {
		return bytes.HasPrefix(result, []byte("ERROR"))
	}

	if key, ok := bytes.CutPrefix(op, []byte("get ")); ok && len(key) > 0 && !bytes.Contains(key, []byte(" ")) {
		return bytes.HasPrefix(result, []byte(kvTooMuch))
	}
	return bytes.HasPrefix(result, []byte(kvError))
}

// kvStore is the store of the application kv.
type kvStore struct{ storeAccess }

// command returns the result of "VERB KEY", followed by any further arguments.
func (s kvStore) command(ctx context.Context, verb, key string, args ...string) ([]byte, error) {
	words := append([]string{verb, key}, args...)
	return s.result(ctx, []byte(strings.Join(words, " ")))
}

// kvFailure returns the error for a result that reports no success.
func kvFailure(result []byte) error {
	return coded{error: errors.New(escape.Printable(string(result))), code: exitApplication}
}

func (s kvStore) get(ctx context.Context, key string) ([]byte, bool, error) {
	if needsJSON(key) {
		r, err := s.sendJSON(ctx, kvop.Op{Verb: kvop.Get, Key: []byte(key)})
		return r.Value, r.Status == kvop.OK, err
	}

	// The proof of a plain get is easier to understand, so prefer it if it is unambiguous.
	if s.o.proofFile != "" {
		value, err := s.command(ctx, "get", key)
		if err != nil {
			return nil, false, err
		}
		if string(value) != kvNotFound && !bytes.HasPrefix(value, []byte(kvError)) {
			return value, true, nil
		}
	}

	// This changes nothing and, unlike a get, has results that cannot be confused with a value.
	result, err := s.command(ctx, "cas", key, kvNotFound, kvNotFound)
	if err != nil {
		return nil, false, err
	}
	if value, ok := bytes.CutPrefix(result, []byte(kvMismatch)); ok {
		return value, true, nil
	}

	switch string(result) {
	case kvOK:
		return []byte(kvNotFound), true, nil
	case kvNotFound:
		return nil, false, nil
	default:
		return nil, false, kvFailure(result)
	}
}

func (s kvStore) put(ctx context.Context, key string, value []byte) error {
	if needsJSON(key) {
		_, err := s.sendJSON(ctx, kvop.Op{Verb: kvop.Put, Key: []byte(key), Value: value})
		return err
	}

	result, err := s.command(ctx, "put", key, string(value))
	if err == nil && string(result) != kvOK {
		return kvFailure(result)
	}
	return err
}

func (s kvStore) delete(ctx context.Context, key string, isPrefix bool) (int64, error) {
	if isPrefix {
		return 0, cli.Misused(fmt.Errorf(`--prefix needs the application etcd, because kv deletes one key at a time; `+
			`"%s" shows the keys`, s.p.line("list", "--", key)))
	}

	if needsJSON(key) {
		r, err := s.sendJSON(ctx, kvop.Op{Verb: kvop.Delete, Key: []byte(key)})
		if err != nil || r.Status == kvop.NotFound {
			return 0, err
		}
		return 1, nil
	}

	switch result, err := s.command(ctx, "delete", key); {
	case err != nil:
		return 0, err
	case string(result) == kvOK:
		return 1, nil
	case string(result) == kvNotFound:
		return 0, nil
	default:
		return 0, kvFailure(result)
	}
}

func (s kvStore) list(ctx context.Context, prefix string, each func([][]byte) error) error {
	if needsJSON(prefix) {
		return s.listJSON(ctx, prefix, "", each)
	}

	for after := ""; ; {
		result, err := s.command(ctx, "list", prefix, after)
		if err != nil {
			return err
		}

		words := bytes.Split(result, []byte(" "))
		verdict := string(words[0])
		switch {
		case string(result) == kvop.ListNeedsJSON:
			return s.listJSON(ctx, prefix, after, each)
		case bytes.HasPrefix(result, []byte(kvTooMuch)):
			return kvFailure(result)
		case verdict != kvOK && verdict != kvMore:
			return fmt.Errorf("%w\nlist needs rules_version %d or later: see docs/upgrade.md",
				kvFailure(result), rules.RightsSince)
		}

		if err := each(words[1:]); err != nil || verdict == kvOK {
			return err
		}
		after = string(words[len(words)-1])
	}
}
