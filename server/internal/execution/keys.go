package execution

import (
	"bytes"
	"slices"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution/keytable"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// This file connects the engine to the table of idempotency keys, which package keytable implements.

// loadKeys rebuilds the table after the store's content has been replaced.
func (e *Engine) loadKeys() {
	e.keyHost = &keyHost{Store: e.store, engine: e}
	e.keys = keytable.Load(e.keyHost)
}

// keyHost implements keytable.Host.
type keyHost struct {
	*merkle.Store
	engine *Engine

	// Reading the settings is expensive, and a full table asks about organisations for every attempt.
	settings      []byte
	organisations []string
	adminOwners   map[string]string // adminOwners holds the organisation of each administrator's scope.
}

func (h *keyHost) DeleteMark(key []byte) { merkle.DeleteMark(h.Store, key) }

func (h *keyHost) Settings() keytable.Settings {
	e := h.engine
	return keytable.Settings{KeyLimits: e.keyLimits(), Version: e.cfg.RulesVersion, Signed: e.cfg.Limits.Signed}
}

func (h *keyHost) Organisations() int {
	h.readOwners()
	return len(h.organisations)
}

func (h *keyHost) OrganisationOf(name string) string {
	h.readOwners()
	if request.NameOf(name) == request.AdminClient {
		return h.adminOwners[name]
	}

	if owner := h.engine.OrganisationOf(name); slices.Contains(h.organisations, owner) {
		return owner
	}
	return ""
}

func (h *keyHost) readOwners() {
	settings := h.engine.latestSettings()
	if bytes.Equal(settings, h.settings) {
		return
	}

	// The replicas that wait for their removal are listed like an organisation.
	owners := rules.OwnersOf(settings)
	h.settings = settings
	h.organisations = slices.DeleteFunc(owners.Names(), func(name string) bool { return name == rules.Leaving })

	h.adminOwners = map[string]string{}
	for _, key := range h.engine.latestParams().Admins {
		h.adminOwners[request.AdminID(key)] = owners[crypto.FormatPublicKey(key[:])]
	}
}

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
func (e *Engine) FindKey(question []byte) []byte {
	if record := e.keys.Find(idempotency.ParseQuestion(question)); record != nil {
		return record.Bytes()
	}
	return nil
}
