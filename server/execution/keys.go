package execution

import (
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/replica/keytable"
	"github.com/pbft-go/pbft/server/execution/merkle"
)

// This file connects the engine to the table of idempotency keys, which package keytable implements.

// keyMarks implements keytable.Marks.
type keyMarks struct{ *merkle.Store }

func (m keyMarks) DeleteMark(key []byte) { merkle.DeleteMark(m.Store, key) }

// loadKeys rebuilds the table after the store's content has been replaced.
func (e *Engine) loadKeys() { e.keys = keytable.Load(keyMarks{e.store}, e.cfg.Limits.Signed) }

func (e *Engine) keyLimits() rules.KeyLimits {
	retention := time.Duration(e.cfg.IdempotencySeconds) * time.Second
	return rules.KeyLimits{Retention: retention, Memory: e.cfg.IdempotencyMemory}
}

// admitKey gives item the verdict on an attempt whose number is unused, and reports whether to execute it.
func (e *Engine) admitKey(item *batchRequest, group *request.GroupView, req request.Request) bool {
	attempt := keytable.Attempt{Request: &req, Client: item.client.Name()}
	if e.cfg.Limits.Signed {
		attempt.Signer = group.Signer()
	}
	item.verdict = e.keys.Admit(attempt)

	// A stored record aliases the state, which the application is about to change.
	if first := item.verdict.First; first != nil {
		first.Result.Value = slices.Clone(first.Result.Value)
		first.Beginning = slices.Clone(first.Beginning)
	}
	return item.verdict.Code == 0
}

// storeVerdict completes the outcome of an attempt. An operation that was executed must have its result by now.
func (e *Engine) storeVerdict(item *batchRequest) {
	switch {
	case item.verdict.Code != 0:
		item.result.Value = item.verdict.Bytes()
		e.clients.StoreResult(item.client, item.result.Number, item.result.Value)
	case item.verdict.First != nil && e.cfg.RulesVersion >= idempotency.BeginningsSince:
		item.verdict.First.KeepWithBeginning(e.cfg.Cluster, item.result.Value)
	case item.verdict.First != nil:
		item.verdict.First.Keep(e.cfg.Cluster, item.result.Value)
	}
}

// FindKey answers a question about an idempotency key. It returns the key's encoded record, or nil if the key is
// unknown.
func FindKey(e *Engine, question []byte) []byte {
	if record := e.keys.Find(idempotency.ParseQuestion(question)); record != nil {
		return record.Bytes()
	}
	return nil
}
