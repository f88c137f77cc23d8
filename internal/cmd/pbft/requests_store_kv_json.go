package pbft

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/client/clusterview"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// needsJSON reports whether the text form of kv cannot express a key. The commands otherwise prefer that form, because
// every cluster has it, it has room for larger values, and a retry must match what an earlier release has sent.
func needsJSON(key string) bool { return strings.Contains(key, " ") }

// sendJSON returns the result of an operation in the JSON form.
func (s kvStore) sendJSON(ctx context.Context, op kvop.Op) (kvop.Result, error) {
	if err := s.checkRules(ctx, op.Key); err != nil {
		return kvop.Result{}, err
	}

	encoded, err := s.result(ctx, op.Encode())
	if err != nil {
		return kvop.Result{}, err
	}

	var result kvop.Result
	if json.Unmarshal(encoded, &result) != nil {
		return kvop.Result{}, kvFailure(encoded)
	}
	return result, nil
}

// checkRules returns an error unless the cluster understands the JSON form.
func (s kvStore) checkRules(ctx context.Context, key []byte) error {
	ctx, cancel := s.c.withTimeout(ctx, s.o.timeout)
	defer cancel()

	switch reached, err := s.c.hasRules(ctx, rules.KVJSONSince); {
	case err != nil:
		return fmt.Errorf("asking for the cluster's version of the rules: %w", err)
	case !reached:
		return cli.Misused(fmt.Errorf("the key %q contains a space, which needs rules_version %d or later: "+
			"see docs/upgrade.md", key, rules.KVJSONSince))
	}
	return nil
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

// listJSON is like list, but uses the JSON form, and begins after a given key.
func (s kvStore) listJSON(ctx context.Context, prefix, after string, each func([][]byte) error) error {
	op := kvop.Op{Verb: kvop.List, Key: []byte(prefix), After: []byte(after)}
	for {
		page, err := s.sendJSON(ctx, op)
		if err != nil {
			return err
		}

		keys := make([][]byte, len(page.Keys))
		for i, key := range page.Keys {
			keys[i] = key
			op.After = key
		}
		if err := each(keys); err != nil || !page.More {
			return err
		}
	}
}
