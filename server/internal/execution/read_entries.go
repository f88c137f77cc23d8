package execution

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

var errNoIndex = errors.New("the application has no index of its keys, so it cannot be mirrored or listed: " +
	"a Go application gets one with the method OrderedPrefixes (docs/application.md), etcd has watches instead, " +
	"and log has no entries")

// CheckChanges returns why the engine has no feed of changes, or nil.
func (e *Engine) CheckChanges() error {
	switch {
	case len(e.changes.prefixes) == 0:
		return errNoIndex
	case !e.changes.derived && e.cfg.RulesVersion < rules.ChangesSince:
		return fmt.Errorf("mirroring this application needs rules_version %d, but the cluster has %d: see docs/upgrade.md",
			rules.ChangesSince, e.cfg.RulesVersion)
	}
	return nil
}

// CheckMirror returns why the keys with a prefix cannot be mirrored, or nil.
func (e *Engine) CheckMirror(prefix string) error {
	if err := e.CheckChanges(); err != nil {
		return err
	}
	return e.CheckIndex(prefix)
}

// CheckIndex returns why the keys with a prefix cannot be listed, or nil.
func (e *Engine) CheckIndex(prefix string) error {
	indexed := e.changes.prefixes
	if len(indexed) == 0 {
		return errNoIndex
	}
	if !slices.ContainsFunc(indexed, func(p string) bool { return strings.HasPrefix(prefix, p) }) {
		return fmt.Errorf("the application indexes only the keys under %q, so %.80q cannot be mirrored: choose one of "+
			"those prefixes, or add it to the application's OrderedPrefixes", indexed, prefix)
	}
	return nil
}

// EntriesAt yields the entries with a prefix as they were after batch n, in ascending order from the key start. The
// prefix must have passed CheckIndex. The bytes are valid only until the engine is next used.
//
// It reports false if the engine cannot tell. It keeps what later batches overwrite only for a while after each call,
// so writers pay nothing while nobody copies, and a reader's first attempt may fail.
func (e *Engine) EntriesAt(n uint64, prefix string, start []byte) (iter.Seq2[[]byte, []byte], bool) {
	past := &e.changes.past
	if past.until == 0 {
		past.first = e.lastN
	}
	past.until = e.tick + pastTicks
	if n < past.first || n > e.lastN {
		return nil, false
	}

	earlier := past.versionsAt(n, []byte(prefix), start)
	return func(yield func(key, value []byte) bool) {
		// The keys that have been written since are merged into those that the store has now.
		written := slices.Sorted(maps.Keys(earlier))
		yieldWritten := func() bool {
			key := takeFirst(&written)
			return !earlier[key].exists || yield([]byte(key), earlier[key].value)
		}

		for key := range e.prefetched(e.store.KeysIn(start, statemachine.PrefixEnd([]byte(prefix)))) {
			for len(written) > 0 && written[0] <= string(key) {
				if !yieldWritten() {
					return
				}
			}
			if _, replaced := earlier[string(key)]; replaced {
				continue
			}
			if value, _ := e.store.Get(key); !yield(key, value) {
				return
			}
		}

		for len(written) > 0 {
			if !yieldWritten() {
				return
			}
		}
	}, true
}

// prefetched yields keys whose entries have been loaded into the processor's caches. Neighbouring keys lie in unrelated
// buckets, so looking them up one by one would mostly mean waiting for memory.
func (e *Engine) prefetched(keys iter.Seq[[]byte]) iter.Seq[[]byte] {
	const atOnce = 16
	return func(yield func([]byte) bool) {
		group := make([][]byte, 0, atOnce)
		flush := func() bool {
			e.store.Prefetch(group)
			for _, key := range group {
				if !yield(key) {
					return false
				}
			}
			group = group[:0]
			return true
		}

		for key := range keys {
			group = append(group, key)
			if len(group) == atOnce && !flush() {
				return
			}
		}
		flush()
	}
}

// versionsAt returns what the keys with a prefix, from start on, held after batch n, if they have been written since.
func (p *recentPast) versionsAt(n uint64, prefix, start []byte) map[string]version {
	versions := map[string]version{}
	for _, batch := range slices.Backward(p.batches) {
		if batch.n <= n {
			break
		}
		for _, written := range batch.notes {
			if key := batch.keyOf(written); bytes.HasPrefix(key, prefix) && bytes.Compare(key, start) >= 0 {
				versions[string(key)] = batch.versionOf(written)
			}
		}
	}
	return versions
}
