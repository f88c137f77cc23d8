package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// kvStore is the store of the application kv. It leaves the operations to package pbftkv, whose client it is.
type kvStore struct{ storeAccess }

// Submit implements pbftkv.Client. It sends an operation as the command's flags say: as a read or as a write, and with
// the command's idempotency key if it has one.
func (s kvStore) Submit(ctx context.Context, op []byte) (pbftclient.Result, error) {
	if err := s.checkRules(ctx, op); err != nil {
		return pbftclient.Result{}, err
	}

	value, err := s.result(ctx, op)
	return pbftclient.Result{Value: value}, err
}

// SubmitOnce implements pbftkv.Client, but only a store from pbftkv.Store.Once would call it. The commands make none,
// because Submit already sends their idempotency key. It fails, since a write under another key could be repeated.
func (kvStore) SubmitOnce(_ context.Context, key string, _ []byte) (pbftclient.Result, error) {
	return pbftclient.Result{}, fmt.Errorf("cannot write under the idempotency key %q: only the flags can set one", key)
}

// Read implements pbftkv.Client. The commands that read have set the flags accordingly.
func (s kvStore) Read(ctx context.Context, op []byte) (pbftclient.Result, error) {
	return s.Submit(ctx, op)
}

// checkRules returns an error unless the cluster understands an operation, whose refusal would use up its idempotency
// key.
func (s kvStore) checkRules(ctx context.Context, op []byte) error {
	if !kvop.IsJSON(op) {
		return nil
	}

	what, version := requirement(op)
	ctx, cancel := s.c.withTimeout(ctx, s.o.timeout)
	defer cancel()
	switch reached, err := s.c.hasRules(ctx, version); {
	case err != nil:
		return fmt.Errorf("asking for the cluster's version of the rules: %w", err)
	case !reached:
		return cli.Misused(fmt.Errorf("%s needs rules_version %d or later: see docs/upgrade.md", what, version))
	}
	return nil
}

// requirement returns the version of the rules that an operation in the JSON form needs, and what the user has asked
// for that needs it.
func requirement(op []byte) (what string, version uint64) {
	switch o, _ := kvop.Parse(op); { // Package pbftkv sends nothing that it cannot parse.
	case o.FromFloor:
		return "add with --from-floor", rules.KVFloorSince
	case o.Verb == kvop.Add && o.TTL > 0:
		return "add with --ttl", rules.KVExpiringCountersSince
	case o.Verb == kvop.Add:
		return "add", rules.KVAtomicSince
	case o.TTL > 0:
		return "--ttl", rules.KVAtomicSince
	case o.Values:
		return "--values", rules.KVAtomicSince
	case o.Limit > 0:
		return "--limit", rules.KVJSONSince
	case o.Verb == kvop.List:
		return "a key that contains a space", rules.KVJSONSince
	default:
		return fmt.Sprintf("the key %q contains a space, which", o.Key), rules.KVJSONSince
	}
}

// hasRules reports whether the cluster has reached a version of the rules.
func (c *cluster) hasRules(ctx context.Context, version uint64) (bool, error) {
	if c.key == nil {
		versionOf := (*pbftv1.GetStatusResponse).GetRulesVersion
		status, err := clusterview.AskAgreedOn(ctx, &c.View, clusterview.GetStatus, versionOf)
		return status.GetRulesVersion() >= version, err
	}

	// Versions only rise, so the cluster need not be asked unless the file has an earlier one.
	if c.cfg.RulesVersion < version {
		if err := c.confirm(ctx); err != nil {
			return false, err
		}
	}
	return c.cfg.RulesVersion >= version, nil
}

// withExitCode gives an error of the application its exit code.
func withExitCode(err error) error {
	if _, refused := errors.AsType[*pbftkv.ApplicationError](err); refused {
		return coded{error: err, code: exitApplication}
	}
	return err
}

func (s kvStore) get(ctx context.Context, key string) ([]byte, bool, error) {
	// The proof of a plain get is easier to understand, so prefer it if it is unambiguous.
	if s.o.proofFile != "" && !strings.Contains(key, " ") {
		value, err := s.result(ctx, []byte("get "+key))
		if err != nil {
			return nil, false, err
		}
		if string(value) != string(kvop.NotFound) && !idempotency.IsError(value) {
			return value, true, nil
		}
	}

	value, found, err := pbftkv.New(s).Get(ctx, key)
	return value, found, withExitCode(err)
}

func (s kvStore) put(ctx context.Context, key string, value []byte, ttl time.Duration) error {
	if ttl == 0 {
		return withExitCode(pbftkv.New(s).Put(ctx, key, value))
	}
	return withExitCode(pbftkv.New(s).PutFor(ctx, key, value, ttl))
}

func (s kvStore) delete(ctx context.Context, key string, isPrefix bool) (int64, error) {
	if isPrefix {
		return 0, cli.Misused(fmt.Errorf(`--prefix needs the application etcd, because kv deletes one key at a time; `+
			`"%s" shows the keys`, s.p.line("list", "--", key)))
	}

	existed, err := pbftkv.New(s).Delete(ctx, key)
	if !existed {
		return 0, withExitCode(err)
	}
	return 1, nil
}

func (s kvStore) list(ctx context.Context, q selection, each func([]pbftkv.Entry) error) (err error) {
	if s.o.opened, err = s.c.session(""); err != nil {
		return err
	}
	return s.listPages(ctx, q, each, func(ctx context.Context, o pbftkv.PageOptions) ([]pbftkv.Entry, bool, error) {
		return pbftkv.New(s).Page(ctx, q.prefix, o)
	})
}

// listPages implements entryReader.list for entries that can be mirrored. The session must have been opened.
func (a storeAccess) listPages(
	ctx context.Context, q selection, each func([]pbftkv.Entry) error,
	readPage func(context.Context, pbftkv.PageOptions) ([]pbftkv.Entry, bool, error),
) error {
	list := mirror.List[pbftkv.Entry]{
		Prefix: q.prefix, After: q.after, Limit: q.limit, Values: q.values, Mirrored: true,
		Source: impatientSource{Source: private.Of(a.o.opened).Client().MirrorSource(), patience: a.o.timeout},
	}
	list.Page = func(ctx context.Context, after string, limit int) ([]pbftkv.Entry, bool, error) {
		return readPage(ctx, pbftkv.PageOptions{After: after, Limit: min(limit, kvop.MaxListed), Values: q.values})
	}

	all, err := list.Read(ctx)
	switch {
	case errors.Is(err, mirror.ErrNoMoment):
		return fmt.Errorf("%w\nto list one page at a time, use --limit %d and --after", err, kvop.MaxListed)
	case err != nil:
		return withExitCode(err)
	}

	for page := range slices.Chunk(all, kvop.MaxListed) {
		if err := each(page); err != nil {
			return err
		}
	}
	return nil
}
